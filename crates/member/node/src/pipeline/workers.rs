//! A member's workers, and the order in which they stop, with threads or without.

use super::apply::ApplyEvent;
use super::commit::CommitTask;
use super::queues::Queues;

/// The workers of a member. Each is a thread in a real server.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Worker {
    /// Runs raft.
    Raft,
    /// Writes the WAL.
    Log,
    /// Applies committed entries.
    Apply,
    /// Writes the database file.
    Commit,
    /// Serves watches.
    Watch,
}

impl Worker {
    /// All workers.
    pub const ALL: [Self; 5] = [Self::Raft, Self::Log, Self::Apply, Self::Commit, Self::Watch];
}

/// Stops the workers gracefully. Ends the input of each in turn, and calls `finish`, which returns
/// once that worker is done.
pub(crate) fn stop_workers<E>(
    queues: &Queues,
    last_commit_task: CommitTask,
    mut finish: impl FnMut(Worker) -> Result<(), E>,
) -> Result<(), E> {
    queues.watch().close();
    finish(Worker::Watch)?;

    queues.raft().close();
    finish(Worker::Raft)?;

    // Apply sees that raft has stopped, and closes its own queue once everything is committed.
    queues.apply().push(ApplyEvent::Tick);
    finish(Worker::Apply)?;

    queues.commit().push(last_commit_task);
    queues.commit().close();
    finish(Worker::Commit)?;

    // The WAL is last, because each commit waits for it.
    queues.wal().close();
    finish(Worker::Log)
}
