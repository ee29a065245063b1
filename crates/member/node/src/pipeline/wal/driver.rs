//! Drives the WAL writer: runs the queued tasks as one batch and delivers the results.

use std::io;
use std::sync::{Arc, Weak};
use std::time::Duration;

use activity::Period;
use env::Monotonic;
use go_format::GoDuration;
use jobs::{Job, JobSpec};
use proto::oxetcd::v1::stall;
use types::{Index, locked};
use wal::ReadJob;

use super::purged::Purged;
use super::scrub::WalScrub;
use super::writer::{WalDone, WalRound, WalTask, WalWriter};
use crate::pipeline::apply::ApplyEvent;
use crate::pipeline::raft::RaftEvent;
use crate::pipeline::{Intervals, Lifecycle, Owners, Queues};
use crate::state::Context;

/// A longer sync is logged (etcd's `warnSyncDuration`).
const SLOW_SYNC: Duration = Duration::from_secs(1);

/// Connects the WAL writer to the queues.
pub(crate) struct WalDriver {
    writer: WalWriter,
    catchup_entries: u64,
    tasks: Vec<WalTask>,
    /// When the last batch began.
    began: Monotonic,
    /// The last purge, while its segments are being freed.
    purged: Weak<Purged>,
    context: Arc<Context>,
    queues: Arc<Queues>,
    lifecycle: Arc<Lifecycle>,
    wal_scrub: Arc<WalScrub>,
    preallocation_job: Job,
    read_job: Job,
}

impl WalDriver {
    pub(crate) fn new(writer: WalWriter, intervals: Intervals, owners: &Owners) -> Self {
        Self {
            writer,
            catchup_entries: intervals.catchup_entries,
            tasks: Vec::new(),
            began: Monotonic::default(),
            purged: Weak::new(),
            context: Arc::clone(&owners.context),
            queues: Arc::clone(&owners.queues),
            lifecycle: Arc::clone(&owners.lifecycle),
            wal_scrub: Arc::clone(&owners.wal_scrub),
            preallocation_job: owners.context.jobs().get(JobSpec::on_demand("wal-preallocation")),
            read_job: owners.context.jobs().get(JobSpec::on_demand("wal-read")),
        }
    }

    /// Preallocates the next segment in the background, if that is due.
    pub(crate) fn prepare_segment(&mut self) {
        let Some(prepare) = self.writer.prepare() else { return };

        let job = self.preallocation_job.clone();
        let context = Arc::clone(&self.context);
        let queues = Arc::clone(&self.queues);
        self.context.tasks().spawn_blocking(Box::new(move || {
            let attempt = || job.attempt_blocking(|| prepare.run());
            let Some(outcome) = context.write_gate().run(attempt) else {
                return Box::new(|| ());
            };

            // Without an outcome, the WAL would never preallocate again.
            let outcome = outcome.unwrap_or_else(|panic| {
                let source = io::Error::other(panic.message);
                Err(wal::Error::Io { action: "preallocate", path: "a segment".into(), source })
            });
            Box::new(move || queues.wal().push(WalTask::Prepared(Box::new(outcome))))
        }));
    }

    /// Writes all queued tasks, blocking for at most `wait` if there are none.
    pub(crate) fn write(&mut self, wait: Option<Duration>) -> Result<WalRound, String> {
        self.queues.wal().drain(&mut self.tasks, wait);
        if let Some(purged) = self.purged.upgrade()
            && self.tasks.iter().any(|task| matches!(task, WalTask::Shrink(..)))
        {
            // The caller needs the space, and measures it next.
            purged.free_at_once();
        }

        self.began = self.context.now();
        self.context.stalls().begin(stall::Kind::Sync, self.began);
        let round = self.writer.run(&mut self.tasks);
        let bytes = round.as_ref().map_or(0, |round| round.bytes);
        self.context.stalls().finish(stall::Kind::Sync, self.context.now(), |it| it.bytes = bytes);
        round.map_err(|error| error.to_string())
    }

    /// Delivers the results of a [`write`](Self::write).
    pub(crate) fn deliver(&mut self, round: WalRound) {
        let metrics = &self.context.metrics().storage;
        metrics.wal_written(&round.syncs, round.bytes, round.write);
        for saved in &round.saved {
            metrics.saved(saved);
        }
        for took in round.syncs.iter().filter(|took| **took > SLOW_SYNC) {
            let sync = Period::before(self.context.now(), *took);
            let cpu = self.context.stalls().recent().cpu.shortage(sync);
            tracing::warn!(took = %GoDuration::from(*took),
                "expected-duration" = %GoDuration::from(SLOW_SYNC), cpu, "slow fdatasync");
        }

        if !round.syncs.is_empty() {
            let now = self.context.now();
            let election = self.context.settings().election;
            self.context.signals().on_sync(now, now.since(self.began), election);
        }

        for done in round.done {
            self.deliver_one(done);
        }
        if let Some(errors) = round.purge_errors {
            *locked(self.context.purge_errors()) = errors;
        }

        // Freeing a segment takes as long as many syncs, so a task does it instead of this thread.
        if !round.purged.is_empty() {
            let purged = Purged::new(self.writer.directory(), round.purged);
            let previous = self.purged.upgrade();
            self.purged = Arc::downgrade(&purged);
            self.context.tasks().spawn(Box::pin(purged.free(previous, Arc::clone(&self.context))));
        }
        if round.new_segment {
            self.prepare_segment();
        }
    }

    /// Writes the remaining tasks and closes the WAL.
    pub(crate) fn close(mut self) -> Result<(), String> {
        self.write(Some(Duration::ZERO))?;
        self.writer.close().map_err(|error| error.to_string())
    }

    fn deliver_one(&self, done: WalDone) {
        match done {
            WalDone::Appended(append) => {
                self.queues.raft().push(RaftEvent::Appended(append));
            }
            WalDone::Synced(index) => {
                self.queues.durable_index().record_wal_commit(self.writer.commit_index());
                self.queues.durable_index().advance(index);
            }
            WalDone::SnapshotSaved(snapshot) => {
                let index = snapshot.metadata.index;
                let compact_to = Index(index.saturating_sub(self.catchup_entries).max(1));
                self.queues.raft().push(RaftEvent::SnapshotSaved { snapshot, compact_to });
                self.queues.apply().push(ApplyEvent::SnapshotSaved(Index(index)));
            }
            WalDone::Purged(files) => {
                for file in files {
                    tracing::info!(path = %file.display(), "purged");
                }
            }
            WalDone::Check(jobs) => {
                self.context.tasks().spawn(Box::pin(Arc::clone(&self.wal_scrub).check(jobs)));
            }
            WalDone::Corrupt(error) => self.lifecycle.fail_to_read_log(&error),
            WalDone::Read(low, read) => self.read_entries(low, read),
        }
    }

    /// Reads entries for raft in the background.
    fn read_entries(&self, low: Index, read: ReadJob) {
        let job = self.read_job.clone();
        let context = Arc::clone(&self.context);
        let queues = Arc::clone(&self.queues);
        let lifecycle = Arc::clone(&self.lifecycle);

        self.context.tasks().spawn_blocking(Box::new(move || {
            let result = job.attempt_blocking(|| read.run());
            Box::new(move || match result {
                Ok(Ok(entries)) => queues.raft().push(RaftEvent::Fetched(low, entries)),
                Ok(Err(error)) => lifecycle.fail_to_read_log(&error),
                Err(panic) => {
                    // Raft waits for a result, and repeats a read that returned no entries.
                    let pause = context.sleep(panic.pause);
                    context.tasks().spawn(Box::pin(async move {
                        pause.await;
                        queues.raft().push(RaftEvent::Fetched(low, Vec::new()));
                    }));
                }
            })
        }));
    }
}
