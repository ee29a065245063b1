//! The commit thread's core: writes frozen buffers, compaction steps and defragmentations to the
//! database file one at a time, and saves snapshot files.
//!
//! It owns the file's writer and knows nothing of raft. Before the second half of a commit, the
//! driver waits until the WAL is durable up to the commit's index.
//!
//! Invariants: a result is returned only once it is durable; nothing runs after an error.

use backend::{CommitJob, Committer, Done, Error};
use mvcc::{Compaction, Step};
use proto::raftpb::Snapshot;
use snap::{Saved, Snapshots};
use startup::database::Loaded;
use types::Index;

use crate::snapshot::InstallJob;

/// Input to the commit thread.
pub enum CommitTask {
    /// Commit a frozen write buffer.
    Commit(CommitJob),
    /// Other work that needs the writer and runs in one piece, such as a compaction step or the
    /// last step of a defragmentation.
    Maintain(Maintenance),
    /// Replace the database file with a received one, after all earlier tasks.
    Install(InstallJob),
}

/// A maintenance step. It owns its inputs and needs only the committer.
pub type Maintenance =
    Box<dyn FnOnce(&mut Committer, InstallCount) -> Result<Finished, Error> + Send>;

/// How many received databases have been installed. Work started under an earlier count is
/// obsolete.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct InstallCount(pub u64);

impl InstallCount {
    /// The count after one more installation.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

/// The result of a task.
pub enum Finished {
    /// The file has a new committed state.
    Committed(Done),
    /// A compaction step has run.
    Compacted {
        /// The compaction in progress.
        compaction: Box<Compaction>,
        /// The outcome of the step.
        step: Box<Step>,
    },
    /// A received database has replaced the file.
    Installed(Box<Loaded>),
    /// A snapshot file is durable, or could not be written.
    SnapshotFile(Box<Snapshot>, Result<Saved, snap::Error>),
    /// A compaction step must be queued again later, because it could fill the disk now.
    Postponed(Box<CommitTask>),
    /// The task was abandoned, or changed nothing.
    Nothing,
}

/// The state of a task after [`CommitCore::begin`].
pub enum Begun {
    /// The task is complete.
    Finished(Finished),
    /// A commit is written except for its meta page, which must wait until the WAL is durable up to
    /// this index.
    Waiting(Index),
}

/// Builds the task for the next compaction step. `file` is the count of installations that the
/// compaction runs under, and the step is skipped if the file has been replaced since.
#[must_use]
pub fn compaction_task(
    mut compaction: Box<Compaction>,
    batch_records: usize,
    file: InstallCount,
) -> CommitTask {
    CommitTask::Maintain(Box::new(move |committer, installs| {
        if file != installs {
            return Ok(Finished::Nothing);
        }
        if committer.compaction_needs_held_pages()? {
            let again = compaction_task(compaction, batch_records, file);
            return Ok(Finished::Postponed(Box::new(again)));
        }
        let step = Box::new(compaction.step(committer, batch_records)?);
        Ok(Finished::Compacted { compaction, step })
    }))
}

/// Builds the task that writes the snapshot file of a committed state.
#[must_use]
pub fn save_snapshot_task(snapshot: Box<Snapshot>, snapshots: Snapshots) -> CommitTask {
    CommitTask::Maintain(Box::new(move |_, _| {
        let saved = snapshots.save(&snapshot);
        Ok(Finished::SnapshotFile(snapshot, saved))
    }))
}

/// The writer of the database file.
pub struct CommitCore {
    /// `None` only after a failed installation, which is fatal.
    committer: Option<Committer>,
    installs: InstallCount,
    /// The WAL will never reach the prepared commit's index, so no further task runs.
    given_up: bool,
}

impl CommitCore {
    /// Creates the core over an open file.
    #[must_use]
    pub const fn new(committer: Committer) -> Self {
        Self { committer: Some(committer), installs: InstallCount(0), given_up: false }
    }

    /// Runs a task, or the first half of a commit. After [`give_up`](Self::give_up), tasks are
    /// skipped.
    ///
    /// # Errors
    /// If the file cannot be written or installed. The error is fatal.
    ///
    /// # Panics
    /// If called after an error.
    pub fn begin(&mut self, task: CommitTask) -> Result<Begun, apply::Error> {
        let committer = self.committer.as_mut().expect("nothing is done after an error");
        if self.given_up {
            return Ok(Begun::Finished(Finished::Nothing));
        }

        match task {
            CommitTask::Commit(job) => {
                let index = job.position().index;
                committer.prepare(job)?;
                Ok(Begun::Waiting(index))
            }
            CommitTask::Maintain(step) => Ok(Begun::Finished(step(committer, self.installs)?)),
            CommitTask::Install(install) => {
                let generation = committer.state().generation().next();
                let replaced = committer.state().pages().clone();

                // The old writer goes first, so that a failed installation leaves none.
                self.committer = None;
                let (loaded, committer) = install(generation)?;
                replaced.retire_file();

                self.committer = Some(committer);
                self.installs = self.installs.next();
                Ok(Begun::Finished(Finished::Installed(Box::new(loaded))))
            }
        }
    }

    /// Runs the second half of a commit. The WAL must be durable up to the commit's index.
    ///
    /// # Errors
    /// If the file cannot be written. The error is fatal.
    ///
    /// # Panics
    /// If called after an error, or if no commit is prepared.
    pub fn finish(&mut self) -> Result<Finished, apply::Error> {
        let committer = self.committer.as_mut().expect("nothing is done after an error");
        Ok(committer.finish().map(Finished::Committed)?)
    }

    /// Abandons the prepared commit because the WAL will never reach its index.
    pub const fn give_up(&mut self) {
        self.given_up = true;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering};

    use backend::{Bucket, Position};

    use super::*;
    use backend_fixtures::empty_backend;

    #[test]
    fn no_task_runs_after_an_abandoned_commit() {
        let (mut backend, committer) = empty_backend();
        backend.put(Bucket::Alarm, &b"a"[..], &b""[..]);
        let mut commits = CommitCore::new(committer);
        let job = backend.freeze(Position { index: Index(9), ..Position::default() });
        let begun = commits.begin(CommitTask::Commit(job)).expect("no error");
        assert!(matches!(begun, Begun::Waiting(Index(9))));
        commits.give_up();
        let is_run = Arc::new(AtomicBool::new(false));
        let notes = Arc::clone(&is_run);
        let maintenance = CommitTask::Maintain(Box::new(move |_, _| {
            notes.store(true, Ordering::Relaxed);
            Ok(Finished::Nothing)
        }));
        let begun = commits.begin(maintenance);
        assert!(matches!(begun, Ok(Begun::Finished(Finished::Nothing))));
        assert!(!is_run.load(Ordering::Relaxed));
    }
}
