//! Drives the commit core, and orders each commit after the WAL sync that covers it.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use env::Monotonic;
use proto::raftpb::Snapshot;
use snap::Saved;
use types::Index;

use super::core::{Begun, CommitCore, CommitTask, Finished};
use crate::pipeline::apply::ApplyEvent;
use crate::pipeline::wal::WalTask;
use crate::pipeline::{Lifecycle, Owners, Queues};
use crate::state::Context;

/// The pause before a postponed compaction step is tried again.
const POSTPONE_INTERVAL: Duration = Duration::from_millis(100);
/// A step that is postponed this many times is logged. Ordinary reads finish sooner.
const POSTPONEMENTS_LOGGED: u64 = 10;

/// Connects the commit core to the queues. Each step runs one task, or one half of a commit; the
/// second half waits for the WAL to be durable.
pub(crate) struct CommitDriver {
    core: CommitCore,
    tasks: VecDeque<CommitTask>,
    drained: Vec<CommitTask>,
    start: Monotonic,
    /// When the first half of the current commit finished, and its index.
    prepared: Option<(Monotonic, Index)>,
    /// When the previous commit began, and its index.
    previous: Option<(Monotonic, Index)>,
    /// How many times the next compaction step has been postponed.
    postponements: u64,
    context: Arc<Context>,
    queues: Arc<Queues>,
    lifecycle: Arc<Lifecycle>,
}

impl CommitDriver {
    pub(crate) fn new(core: CommitCore, owners: &Owners) -> Self {
        Self {
            core,
            tasks: VecDeque::new(),
            drained: Vec::new(),
            start: Monotonic::default(),
            prepared: None,
            previous: None,
            postponements: 0,
            context: Arc::clone(&owners.context),
            queues: Arc::clone(&owners.queues),
            lifecycle: Arc::clone(&owners.lifecycle),
        }
    }

    /// Takes the queued tasks, blocking for at most `wait` if there are none.
    pub(crate) fn drain(&mut self, wait: Option<Duration>) {
        self.queues.commit().drain(&mut self.drained, wait);
        self.tasks.extend(self.drained.drain(..));
    }

    /// Whether all drained tasks have been started.
    pub(crate) fn is_idle(&self) -> bool {
        self.tasks.is_empty()
    }

    /// Runs the next task, or its first half. Returns `None` if there is no task.
    pub(crate) fn begin(&mut self) -> Result<Option<Begun>, String> {
        let Some(task) = self.tasks.pop_front() else { return Ok(None) };
        self.start = self.context.now();
        self.prepared = None;
        self.core.begin(task).map(Some).map_err(|error| error.to_string())
    }

    /// Requests the WAL sync that the second half waits for.
    pub(crate) fn request_wal_sync(&mut self, index: Index) {
        self.prepared = Some((self.context.now(), index));
        env::planted!("commit-before-wal", { self.queues.durable_index().advance(index) });
        self.queues.wal().push(WalTask::Sync(index));
    }

    /// Whether [`finish`](Self::finish) would run without waiting for the WAL.
    pub(crate) fn can_finish(&self, index: Index) -> bool {
        !self.queues.durable_index().would_block(index)
    }

    /// Waits until the WAL is durable up to `index`, and then runs the second half. Abandons the
    /// commit if the WAL never will be.
    pub(crate) fn finish(&mut self, index: Index) -> Result<Finished, String> {
        let is_synced = self.queues.durable_index().wait(index);
        let synced_at = self.context.now();
        if !is_synced {
            self.core.give_up();
            return Ok(Finished::Nothing);
        }

        env::invariant!(
            index <= self.queues.durable_index().wal_commit(),
            "the database is committed ahead of the WAL, at {index}"
        );
        env::invariant!(
            self.previous.is_none_or(|(_, previous)| previous <= index),
            "the database's index decreases, to {index}"
        );
        let finished = self.core.finish().map_err(|error| error.to_string())?;
        self.record_commit(synced_at);
        Ok(finished)
    }

    /// Records the durations of both halves. The wait for the WAL, until `synced_at`, is left out.
    fn record_commit(&mut self, synced_at: Monotonic) {
        let Some((prepared_at, index)) = self.prepared else { return };
        let first_half = prepared_at.since(self.start);
        let second_half = self.context.now().since(synced_at);

        let current = (self.start, index);
        let (previous_start, previous_index) = self.previous.replace(current).unwrap_or(current);
        let entries = index.get().saturating_sub(previous_index.get());
        let period = self.start.since(previous_start);
        self.context.metrics().storage.committed(first_half, second_half, entries, period);
    }

    /// Delivers the result of a task.
    pub(crate) fn deliver(&mut self, finished: Finished) {
        match finished {
            Finished::Committed(done) => self.queues.apply().push(ApplyEvent::Committed(done)),
            Finished::Compacted { compaction, step } => {
                self.postponements = 0;
                let took = self.context.now().since(self.start);
                self.context.metrics().store.compaction_step(took, step.deleted);
                self.queues.apply().push(ApplyEvent::Compacted { compaction, step });
            }
            Finished::Installed(loaded) => {
                self.queues.apply().push(ApplyEvent::Installed(loaded));
            }
            Finished::SnapshotFile(snapshot, saved) => self.snapshot_file_saved(snapshot, saved),
            Finished::Postponed(task) => self.postpone(task),
            Finished::Nothing => {}
        }
    }

    fn postpone(&mut self, task: Box<CommitTask>) {
        self.postponements += 1;
        if self.postponements == POSTPONEMENTS_LOGGED {
            tracing::warn!(
                "paused the compaction, because the disk is nearly full and a snapshot or response \
                 that is still being sent holds the freed pages"
            );
        }

        let context = Arc::clone(&self.context);
        let queues = Arc::clone(&self.queues);
        self.context.tasks().spawn(Box::pin(async move {
            context.sleep(POSTPONE_INTERVAL).await;
            queues.commit().push(*task);
        }));
    }

    /// Has the WAL record a snapshot whose file is saved. A failed save is fatal.
    fn snapshot_file_saved(&self, snapshot: Box<Snapshot>, saved: Result<Saved, snap::Error>) {
        match saved {
            Ok(saved) => {
                self.context.metrics().storage.saved(&saved);
                tracing::info!("snapshot-index" = snapshot.metadata.index,
                    path = %saved.path.display(), "saved snapshot to disk");
                self.queues.wal().push(WalTask::Snapshot(snapshot));
            }
            Err(error) => self.lifecycle.fail(error.to_string()),
        }
    }
}
