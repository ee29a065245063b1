//! The WAL thread's core: persists raft's appends, many with one sync.
//!
//! It owns the WAL and the snapshot files, and knows neither the meaning of entries nor threads.
//! The driver passes in all queued tasks and delivers the results.
//!
//! Invariants: a task completes only after a sync that covers it; tasks take effect in order,
//! except that flushes, snapshot records and purges follow the other tasks of their batch; nothing
//! completes after an error. A failure to remove an obsolete file is only reported.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use env::Disk;
use member_base::{Keep, WalWriterError};
use proto::raftpb::{Entry, HardState, Message, Snapshot};
use snap::{Purge, Saved, Snapshots};
use startup::received::{self, record_of};
use tokio::sync::oneshot;
use types::Index;
use wal::{CheckJob, PrepareJob, Prepared, ReadJob, SegmentName, Sync, Wal};

use crate::snapshot::install::release_databases;

/// Input to the WAL thread.
pub enum WalTask {
    /// Persist entries and hard state, after which the attached messages may be delivered.
    Append(Append),
    /// Write this hard state's commit index along with the next sync. Nothing waits for it.
    Commit(HardState),
    /// Write the last [`Commit`](Self::Commit) now, without a sync.
    Flush,
    /// Make the entries and the commit index durable up to this index, for the commit thread.
    Sync(Index),
    /// Record a snapshot whose file is saved.
    Snapshot(Box<Snapshot>),
    /// Release the segments before this index.
    Release(Index),
    /// Accept the outcome of a [`PrepareJob`].
    Prepared(Box<wal::Result<Prepared>>),
    /// Remove files beyond the retention limits.
    Purge {
        /// The applied index. A received database after it may still be waiting to be installed.
        applied: Index,
        /// The first entry that must stay, whatever `--max-wals` allows.
        keep_from: Option<Index>,
    },
    /// Free disk space but keep the entries from an index on, and report [`Wal::segment_starts`].
    /// The sender is dropped if a segment cannot be removed.
    Shrink(Shrink, Option<Index>, oneshot::Sender<(Index, Index)>),
    /// Create jobs that check the segments for corruption.
    Check,
    /// Set a corrupt segment aside if it is no longer needed.
    Corrupt(SegmentName, wal::Error),
    /// Read entries back.
    Read {
        /// The first index.
        low: Index,
        /// One past the last index.
        high: Index,
        /// The size limit. At least one entry is read.
        bytes_max: u64,
    },
}

/// How to free disk space.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Shrink {
    /// Remove the preallocated segment and all released ones, whatever `--max-wals` keeps.
    Purge,
    /// Also start a new segment.
    CutAndPurge,
}

/// A request from raft to persist state.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Append {
    /// The new hard state, if it changed.
    pub hard_state: Option<HardState>,
    /// A received snapshot, which replaces the whole log.
    pub snapshot: Option<Box<Snapshot>>,
    /// New entries. Each overwrites the log from its index on.
    pub entries: Vec<Entry>,
    /// Messages to deliver once this is durable.
    pub responses: Vec<Message>,
}

/// The result of a task.
pub enum WalDone {
    /// An append is durable.
    Appended(Append),
    /// The WAL is durable up to this index.
    Synced(Index),
    /// A snapshot's WAL record is durable.
    SnapshotSaved(Box<Snapshot>),
    /// A job that reads entries back, starting at this index.
    Read(Index, ReadJob),
    /// Jobs that check the segments for corruption.
    Check(Vec<CheckJob>),
    /// A segment that is still needed is corrupt.
    Corrupt(wal::Error),
    /// These files were removed.
    Purged(Vec<PathBuf>),
}

/// The writer of the WAL and of received snapshots' files.
pub struct WalWriter {
    disk: Arc<dyn Disk>,
    wal: Wal,
    snapshots: Snapshots,
    keep: Keep,
    /// The index of the newest snapshot recorded since start-up, or 0.
    recorded: Index,
}

/// The results of one batch of tasks.
#[derive(Default)]
pub struct WalRound {
    /// One result per task, except for `Commit`, `Flush`, `Prepared`, `Release`, and some `Corrupt`
    /// and `Snapshot` tasks. Results of different kinds are in no particular order.
    pub done: Vec<WalDone>,
    /// How long each sync took.
    pub syncs: Vec<Duration>,
    /// Bytes written to the WAL.
    pub bytes: u64,
    /// The time spent writing them.
    pub write: Duration,
    /// Received snapshots whose files were saved.
    pub saved: Vec<Saved>,
    /// A new segment was started, so the next one may be preallocated.
    pub new_segment: bool,
    /// Purged segments, to be freed on another thread.
    pub purged: Vec<Arc<dyn env::File>>,
    /// Why a [`WalTask::Purge`] left obsolete files; `None` if the batch had no such task.
    pub purge_errors: Option<Vec<String>>,
}

impl WalRound {
    fn add(&mut self, flushed: wal::Flushed) {
        self.bytes += flushed.bytes;
        self.write += flushed.write;
        self.syncs.extend(flushed.syncs);
        self.new_segment |= flushed.new_segment.is_some();
    }
}

/// What the tasks of a batch leave to be done after the last of them.
#[derive(Default)]
struct Deferred {
    /// The last local snapshot.
    to_record: Option<Box<Snapshot>>,
    /// The commit index must be written even if no result waits for a flush.
    must_write: bool,
    /// The index of the last received snapshot.
    restored: Option<Index>,
    /// The fields of each [`WalTask::Purge`].
    purges: Vec<(Index, Option<Index>)>,
    shrinks: Vec<ShrinkRequest>,
    corrupt: Vec<(SegmentName, wal::Error)>,
}

/// The fields of a [`WalTask::Shrink`].
struct ShrinkRequest {
    how: Shrink,
    keep_from: Option<Index>,
    caller: oneshot::Sender<(Index, Index)>,
}

/// The results of removing obsolete files.
#[derive(Default)]
struct Removals {
    removed: Vec<PathBuf>,
    errors: Vec<WalWriterError>,
}

impl Removals {
    fn add(&mut self, result: Result<Vec<PathBuf>, impl Into<WalWriterError>>) {
        match result {
            Ok(removed) => self.removed.extend(removed),
            Err(error) => {
                let error: WalWriterError = error.into();
                tracing::warn!(%error, "failed to purge an obsolete file; the next purge tries again");
                self.errors.push(error);
            }
        }
    }
}

impl WalWriter {
    /// Creates the writer over open files.
    #[must_use]
    pub fn new(disk: Arc<dyn Disk>, wal: Wal, snapshots: Snapshots, keep: Keep) -> Self {
        Self { disk, wal, snapshots, keep, recorded: Index(0) }
    }

    /// The WAL's directory.
    pub fn directory(&self) -> &Path {
        self.wal.dir()
    }

    /// The commit index of the WAL's last hard state.
    pub const fn commit_index(&self) -> Index {
        Index(self.wal.hard_state().commit)
    }

    /// Runs a batch of tasks. All appends between two received snapshots share one sync.
    ///
    /// # Errors
    /// If a file operation fails. The error is fatal: nothing incomplete may be acknowledged.
    pub fn run(&mut self, tasks: &mut Vec<WalTask>) -> Result<WalRound, WalWriterError> {
        let mut round = WalRound::default();
        // Results wait here until a flush has made their records durable.
        let mut pending = Vec::new();
        // Entries, terms and votes are always synced. Only a lone commit index may skip the sync.
        let mut sync = Sync::Skippable;
        let mut deferred = Deferred::default();

        // Buffer the records in the order of the tasks: a later append may overwrite entries.
        for task in tasks.drain(..) {
            match task {
                WalTask::Append(append) => {
                    env::fail_point!("raftBeforeSave");
                    if let Some(snapshot) = &append.snapshot {
                        self.flush(sync, &mut pending, &mut round)?;
                        env::fail_point!("raftBeforeSaveSnap");
                        let known = append.hard_state.unwrap_or(self.wal.hard_state());
                        let (saved, flushed) =
                            received::save(&self.snapshots, &mut self.wal, snapshot, known)?;
                        round.add(flushed);
                        round.saved.push(saved);

                        // Earlier segments may be released only once a commit index that covers the
                        // snapshot is durable.
                        let index = Index(snapshot.metadata.index);
                        self.recorded = self.recorded.max(index);
                        deferred.restored = Some(index);
                        sync = Sync::Required;
                    }

                    self.wal.append(append.hard_state, &append.entries)?;
                    pending.push(WalDone::Appended(append));
                }
                WalTask::Commit(hard_state) => self.wal.append(Some(hard_state), &[])?,
                WalTask::Flush => deferred.must_write = true,
                WalTask::Sync(index) => {
                    let commit = self.wal.hard_state().commit;
                    assert!(commit >= index.0, "a commit at {index} before the log's {commit}");
                    sync = Sync::Required;
                    pending.push(WalDone::Synced(index));
                }
                WalTask::Snapshot(snapshot) => deferred.to_record = Some(snapshot),
                WalTask::Release(index) => self.wal.release_to(index),
                WalTask::Prepared(outcome) => self.accept(*outcome),
                WalTask::Check => round.done.push(WalDone::Check(self.wal.check_jobs())),
                WalTask::Corrupt(segment, error) => deferred.corrupt.push((segment, error)),
                WalTask::Purge { applied, keep_from } => deferred.purges.push((applied, keep_from)),
                WalTask::Shrink(how, keep_from, caller) => {
                    deferred.shrinks.push(ShrinkRequest { how, keep_from, caller });
                }
                WalTask::Read { low, high, bytes_max } => {
                    // The job reads the files, so they must have the earlier appends.
                    self.flush(sync, &mut pending, &mut round)?;
                    env::cover!("raft: entries are read from the log");
                    round.done.push(WalDone::Read(low, self.wal.read(low, high, bytes_max)?));
                }
            }
        }

        // Make the batch durable. A snapshot record goes first, so that the appends share its sync.
        if let Some(snapshot) = deferred.to_record.take() {
            self.record_snapshot(snapshot, &mut pending, &mut round)?;
        }
        self.flush(sync, &mut pending, &mut round)?;
        if deferred.must_write {
            round.add(self.wal.flush(Sync::Skippable)?);
        }

        self.remove_obsolete(deferred, &mut round)?;
        Ok(round)
    }

    /// Releases, purges and sets aside files. This must follow the batch's sync: a restart needs
    /// the older files until the commit index that covers a received snapshot is durable.
    fn remove_obsolete(
        &mut self,
        deferred: Deferred,
        round: &mut WalRound,
    ) -> Result<(), WalWriterError> {
        // The release comes first, because the other steps take only released segments.
        if let Some(index) = deferred.restored {
            self.wal.release_to(index);
            env::fail_point!("raftAfterWALRelease");
        }

        for (applied, keep_from) in deferred.purges {
            self.purge(applied, keep_from, round)?;
        }
        for request in deferred.shrinks {
            self.shrink(request, round)?;
        }

        for (segment, error) in deferred.corrupt {
            let is_obsolete = self.set_aside(segment, &error);
            if !is_obsolete {
                round.done.push(WalDone::Corrupt(error));
            }
        }
        Ok(())
    }

    /// Without a preallocated segment, the WAL creates one on demand.
    fn accept(&mut self, outcome: wal::Result<Prepared>) {
        if let Err(error) = self.wal.accept(outcome) {
            tracing::warn!(%error, "failed to preallocate the next WAL segment");
        }
    }

    fn flush(
        &mut self,
        sync: Sync,
        pending: &mut Vec<WalDone>,
        round: &mut WalRound,
    ) -> Result<(), WalWriterError> {
        if pending.is_empty() {
            return Ok(());
        }

        let flushed = self.wal.flush(sync)?;
        env::fail_point!("raftAfterSave");
        round.add(flushed);
        env::invariant!(!self.wal.is_sync_due(), "an append is acknowledged before its sync");
        round.done.append(pending);
        Ok(())
    }

    /// Records a local snapshot, with one sync for the record and all pending appends.
    fn record_snapshot(
        &mut self,
        snapshot: Box<Snapshot>,
        pending: &mut Vec<WalDone>,
        round: &mut WalRound,
    ) -> Result<(), WalWriterError> {
        let index = Index(snapshot.metadata.index);
        // A newer snapshot was received meanwhile, and Go etcd 3.7 restarts from the last record.
        if index < self.recorded {
            return Ok(());
        }

        env::fail_point!("raftBeforeWALSaveSnaphot");
        round.add(self.wal.save_snapshot(&record_of(&snapshot.metadata))?);
        self.recorded = index;
        round.done.append(pending);
        round.done.push(WalDone::SnapshotSaved(snapshot));

        // Everything up to `index` is applied. A received snapshot cannot release databases like
        // this, because an earlier one may still be waiting to be installed; the installer releases
        // those.
        release_databases(&self.snapshots, index);
        Ok(())
    }

    /// Sets a corrupt segment aside. Returns `false` if it is still needed.
    fn set_aside(&self, segment: SegmentName, corruption: &wal::Error) -> bool {
        match self.wal.set_aside(segment) {
            Ok(None) => return false,
            Ok(Some(renamed)) => tracing::warn!(%corruption, ?renamed,
                "set aside obsolete WAL segments, one of which is corrupt"),
            Err(error) => tracing::warn!(%corruption, %error,
                "failed to set aside a corrupt, obsolete WAL segment"),
        }
        true
    }

    /// The purge of each kind of file ends at its first error, so the WAL gets no gap.
    fn purge(
        &self,
        applied: Index,
        keep_from: Option<Index>,
        round: &mut WalRound,
    ) -> Result<(), WalWriterError> {
        let mut removals = Removals::default();
        if let Some(keep) = self.keep.wals {
            let dir = self.wal.dir();
            let held = match keep_from {
                Some(index) => wal::segments_from(&*self.disk, dir, index).map(|it| it.len()),
                None => Ok(0),
            };
            let mut close = |segment| round.purged.push(segment);
            let purge = |held| wal::purge(&*self.disk, dir, keep.max(held), &mut close);
            removals.add(held.and_then(purge));
        }
        if let Some(keep) = self.keep.snapshots {
            // A restart cannot use a snapshot file newer than the newest record. Until the first
            // record of this run, it is unknown which existing files have one.
            removals.add(self.snapshots.purge(Purge::Snapshots(self.recorded), keep));
            removals.add(self.snapshots.purge(Purge::Databases(applied), keep));
        }

        // A directory that is gone also held needed files, so further writes would be lost. It may
        // have been replaced by one that the member cannot access.
        let Removals { removed, mut errors } = removals;
        let is_missing = |dir: &Path| !self.disk.exists(dir).unwrap_or(false);
        if !errors.is_empty() && (is_missing(self.wal.dir()) || is_missing(self.snapshots.dir())) {
            return Err(errors.remove(0));
        }
        round.done.push(WalDone::Purged(removed));
        round.purge_errors = Some(errors.iter().map(ToString::to_string).collect());
        Ok(())
    }

    fn shrink(
        &mut self,
        request: ShrinkRequest,
        round: &mut WalRound,
    ) -> Result<(), WalWriterError> {
        let ShrinkRequest { how, keep_from, caller } = request;
        let keep_from = keep_from.unwrap_or(Index(u64::MAX));
        let mut removals = Removals::default();
        removals.add(self.wal.discard_prepared().map(|()| Vec::new()));
        removals.add(wal::purge_before(&*self.disk, self.wal.dir(), keep_from));
        let has_shrunk = removals.errors.is_empty();
        if self.keep.snapshots.is_some() {
            // Each holds the whole v2 store.
            removals.add(self.snapshots.purge(Purge::Snapshots(self.recorded), 1));
        }
        round.done.push(WalDone::Purged(removals.removed));

        if !has_shrunk {
            // Without a response the trim fails, and the WAL's size no longer counts as free space.
            round.new_segment = false;
            return Ok(());
        }

        if how == Shrink::CutAndPurge {
            round.add(self.wal.cut_early()?);
        }
        // Preallocating the next segment would take the space again.
        round.new_segment = false;
        // The caller may have left.
        let _ = caller.send(self.wal.segment_starts());
        Ok(())
    }

    /// Returns the job that preallocates the next segment, if one is due. Its outcome comes back as
    /// [`WalTask::Prepared`].
    pub fn prepare(&mut self) -> Option<PrepareJob> {
        self.wal.prepare()
    }

    /// Syncs and closes the WAL.
    ///
    /// # Errors
    /// See [`run`](Self::run).
    pub fn close(self) -> Result<(), WalWriterError> {
        self.wal.close()?;
        Ok(())
    }
}

#[cfg(test)]
#[path = "writer_test.rs"]
mod tests;

#[cfg(test)]
#[path = "model_test.rs"]
mod model_tests;
