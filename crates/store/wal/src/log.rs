//! The WAL writer.
//!
//! [`Wal::append`] only encodes. [`Wal::flush`] writes everything appended since the last flush in
//! one call and makes it durable with at most one sync, so one flush can serve many appends.
//!
//! The writer starts no threads and blocks only in disk calls.
//!
//! Invariants: `offset` is the end of the records in the tail file, excluding the batch; all bytes
//! after it are zero; a write or sync error is fatal; `segments` is never empty, its last element
//! is the tail, and all segments in it are locked.

use std::collections::VecDeque;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use env::{Disk, Monotonic, PathContext as _};
use proto::raftpb::{Entry, HardState};
use proto::walpb;
use types::Index;

use crate::batch::Batch;
use crate::clean_shutdown;
use crate::durable_offsets::{DurableOffset, DurableOffsets};
use crate::error::{Error, Result};
use crate::options::{Durability, Options};
use crate::positions::{self, Positions};
use crate::record::Position;
use crate::segment::{self, Fill, PREALLOCATION_SEGMENTS, PrepareJob, Prepared, Segment};
use crate::zeros::{BLOCK_BYTES, ZerosAhead};

/// Whether a flush has to make everything durable.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Sync {
    /// Always sync, even if only the commit index changed.
    Required,
    /// Sync only when raft requires it: for entries, a new term or a new vote. A batch that changes
    /// only the commit index is written without a sync (docs/dev/formats/wal.md).
    Skippable,
}

/// Statistics of one flush.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Flushed {
    /// Bytes written.
    pub bytes: u64,
    /// The duration of the writes; zero if nothing was written.
    pub write: Duration,
    /// The duration of each sync. There is at most one, unless a new segment was cut.
    pub syncs: Vec<Duration>,
    /// The path of the new segment, if one was cut.
    pub new_segment: Option<PathBuf>,
}

/// A WAL that is open for writing.
pub struct Wal {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) dir: PathBuf,
    pub(crate) options: Options,
    pub(crate) metadata: Bytes,
    pub(crate) segments: VecDeque<Segment>,
    pub(crate) offset: u64,
    pub(crate) batch: Batch,
    /// The batch or the unsynced writes contain records that raft requires to be durable.
    pub(crate) sync_due: bool,
    /// Data was written since the last sync.
    pub(crate) unsynced: bool,
    /// The last appended hard state.
    pub(crate) hard_state: HardState,
    /// The index of the last appended entry, or of a later snapshot.
    pub(crate) last_index: Index,
    pub(crate) positions: Positions,
    pub(crate) next: NextSegment,
    pub(crate) zeros: ZerosAhead,
    /// A write or sync has failed, so all further writes are rejected.
    pub(crate) poisoned: bool,
    pub(crate) durable_offsets: Option<DurableOffsets>,
}

/// The state of the preallocated next segment.
pub(crate) enum NextSegment {
    /// No job has been started.
    None,
    /// A [`PrepareJob`] is running.
    InProgress,
    /// The segment is ready for use.
    Ready(Prepared),
}

impl Wal {
    /// The index of the last appended entry, or of a later snapshot record.
    #[must_use]
    pub const fn last_index(&self) -> Index {
        self.last_index
    }

    /// The last appended hard state.
    #[must_use]
    pub const fn hard_state(&self) -> HardState {
        self.hard_state
    }

    /// Buffers entries, followed by a hard state, for the next flush. An entry replaces any entries
    /// at or after its index. An empty hard state is ignored.
    ///
    /// # Errors
    /// [`Error::Poisoned`].
    ///
    /// # Panics
    /// If the entries have a gap or leave one after the last index: a WAL that cannot be read back
    /// must not be acknowledged.
    pub fn append(&mut self, hard_state: Option<HardState>, entries: &[Entry]) -> Result<()> {
        self.check_not_poisoned()?;

        for entry in entries {
            assert!(
                entry.index != 0 && entry.index - 1 <= self.last_index.0,
                "entry {} leaves a gap after {}",
                entry.index,
                self.last_index
            );
            let position = self.end();
            let crc_before = self.batch.crc();
            self.positions.push(positions::SeekPoint {
                index: Index(entry.index),
                position,
                crc_before,
            });
            self.batch.push_entry(entry);
            self.last_index = Index(entry.index);
        }
        self.sync_due |= !entries.is_empty();

        if let Some(state) = hard_state.filter(|state| !state.is_empty()) {
            // A member that forgot its term or vote could vote twice. A lost commit index is
            // learned again from the leader.
            let old = self.hard_state;
            self.sync_due |= state.vote != old.vote || state.term != old.term;
            self.batch.push_state(&state);
            self.hard_state = state;
        }
        Ok(())
    }

    /// Durably appends entries and a hard state, so that a crash leaves all of them or none. This
    /// starts a new segment. Use it to replace entries that must not be lost: after a torn
    /// [`append`](Self::append), the log ends at the last entry that was written.
    ///
    /// # Errors
    /// As [`flush`](Self::flush).
    ///
    /// # Panics
    /// As [`append`](Self::append).
    pub fn append_atomically(&mut self, state: HardState, entries: &[Entry]) -> Result<Flushed> {
        let done = self.poisoning(|wal| {
            let mut done = Flushed::default();
            wal.write(&mut done)?;
            wal.cut(&mut done, Some(state), entries, Some(Fill::Reserve))?;
            Ok(done)
        })?;
        self.record_durable_offset();
        Ok(done)
    }

    /// Whether entries, a term or a vote have been appended since the last sync. A sync that the
    /// options disable counts as done.
    #[must_use]
    pub const fn is_sync_due(&self) -> bool {
        self.sync_due
    }

    /// Writes the buffered records, syncs if needed, and cuts a new segment if the tail is full.
    ///
    /// # Errors
    /// [`Error::DiskFull`], [`Error::Io`]: nothing appended since the last flush may be
    /// acknowledged, and all later writes fail with [`Error::Poisoned`].
    pub fn flush(&mut self, sync: Sync) -> Result<Flushed> {
        let done = self.poisoning(|wal| wal.write_and_sync(sync))?;
        self.record_durable_offset();
        Ok(done)
    }

    /// Appends a snapshot record, flushes and syncs. The snapshot file must already exist, and a
    /// hard state whose commit index reaches the snapshot must be appended before this call or
    /// flushed after it (docs/dev/formats/wal.md).
    ///
    /// # Errors
    /// As [`flush`](Self::flush).
    ///
    /// # Panics
    /// If the conf state is missing: etcd 3.5 and later reject such a record.
    pub fn save_snapshot(&mut self, snapshot: &walpb::Snapshot) -> Result<Flushed> {
        self.check_not_poisoned()?;
        assert!(
            snapshot.conf_state.is_some() || snapshot.index == 0,
            "the snapshot record at {} has no configuration",
            snapshot.index
        );

        self.batch.push_snapshot(snapshot);
        // A received snapshot leaves a gap in the log, which reads must not cross.
        if Index(snapshot.index) > self.last_index {
            self.last_index = Index(snapshot.index);
            self.positions.clear();
        }

        let done = self.poisoning(|wal| {
            let mut done = Flushed::default();
            wal.write(&mut done)?;
            wal.sync(&mut done)?;
            Ok(done)
        })?;
        self.record_durable_offset();
        Ok(done)
    }

    /// Unlocks the segments that are not needed to read from `index` onward, so that
    /// [`purge`](crate::purge) can remove them. Their entries can no longer be read back.
    pub fn release_to(&mut self, index: Index) {
        let first_after = self.segments.iter().position(|segment| segment.name.first >= index);
        let keep_from = match first_after {
            Some(first_after) => first_after.saturating_sub(1),
            None => self.segments.len() - 1,
        };
        self.segments.drain(..keep_from);
        self.positions.release(self.segments[0].name.sequence);
    }

    /// The first indexes of the oldest locked segment and of the tail.
    #[must_use]
    pub fn segment_starts(&self) -> (Index, Index) {
        (self.segments[0].name.first, self.tail().name.first)
    }

    /// Finishes the tail before it is full, so that a later snapshot lets all its entries be
    /// [released](Self::release_to). The new tail is sparse. Does nothing if the tail has no
    /// entries.
    ///
    /// # Errors
    /// As [`flush`](Self::flush).
    pub fn cut_early(&mut self) -> Result<Flushed> {
        let mut done = Flushed::default();
        if self.tail().name.first <= self.last_index {
            self.discard_prepared()?;
            self.poisoning(|wal| {
                wal.write(&mut done)?;
                wal.cut(&mut done, None, &[], None)
            })?;
            self.record_durable_offset();
        }
        Ok(done)
    }

    /// Removes the preallocated segment, if one is ready.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn discard_prepared(&mut self) -> Result<()> {
        match std::mem::replace(&mut self.next, NextSegment::None) {
            NextSegment::Ready(prepared) => return prepared.discard(),
            other => self.next = other,
        }
        Ok(())
    }

    /// Returns a job that preallocates the next segment, unless one is ready or in progress. Pass
    /// its result to [`accept`](Self::accept).
    pub fn prepare(&mut self) -> Option<PrepareJob> {
        if !matches!(self.next, NextSegment::None) {
            return None;
        }
        self.next = NextSegment::InProgress;
        // The job's reference is weak, so that it does not keep a released segment locked.
        let before_tail = self.segments.iter().nth_back(1);
        let finished = before_tail.map(|segment| Arc::downgrade(&segment.file));
        Some(PrepareJob { finished, ..self.prepare_job("0.tmp", Some(self.options.fill)) })
    }

    /// Takes the result of the job from [`prepare`](Self::prepare). After an error, the WAL creates
    /// the segment itself when it needs one.
    ///
    /// # Errors
    /// The job's error.
    pub fn accept(&mut self, outcome: Result<Prepared>) -> Result<()> {
        // If the job failed, the state must not stay `InProgress`.
        self.next = NextSegment::None;
        self.next = NextSegment::Ready(outcome?);
        Ok(())
    }

    /// Flushes, syncs, removes the preallocated segment and releases the locks. If a prepare job is
    /// still running, the caller must wait for it and [discard](Prepared::discard) its result.
    ///
    /// # Errors
    /// As [`flush`](Self::flush).
    pub fn close(mut self) -> Result<Flushed> {
        let done = self.flush(Sync::Required)?;
        self.discard_prepared()?;
        if self.durable_offsets.is_some() {
            // A missing marker only looks like a kill, so this is no reason to fail.
            let _ = clean_shutdown::write_marker(&*self.disk, &self.dir, self.end_with_crc());
        }
        Ok(done)
    }

    /// Records the current end as a durable offset, unless there are unsynced writes.
    pub(crate) fn record_durable_offset(&mut self) {
        let durable = self.end_with_crc();
        if !self.unsynced
            && let Some(durable_offsets) = &mut self.durable_offsets
        {
            durable_offsets.record(durable);
        }
    }

    fn end_with_crc(&self) -> DurableOffset {
        DurableOffset { end: self.end(), crc: self.batch.crc() }
    }

    /// The position of the next record.
    pub(crate) fn end(&self) -> Position {
        let sequence = self.tail().name.sequence;
        Position { sequence, offset: self.offset + self.batch.len() }
    }

    pub(crate) fn tail(&self) -> &Segment {
        self.segments.back().expect("a log always has a tail")
    }

    /// Writes the batch.
    pub(crate) fn write(&mut self, done: &mut Flushed) -> Result<()> {
        if self.batch.is_empty() {
            return Ok(());
        }

        let started = self.now();
        let tail = self.segments.back().expect("a log always has a tail");
        tail.file
            .write_vectored_at(&self.batch.slices(), self.offset)
            .context("write", &tail.path)?;

        done.bytes += self.batch.len();
        done.write += self.now().since(started);
        self.offset += self.batch.len();
        self.unsynced = true;
        self.batch.clear();
        Ok(())
    }

    /// Syncs the tail if it has unsynced writes.
    pub(crate) fn sync(&mut self, done: &mut Flushed) -> Result<()> {
        self.sync_due = false;
        let had_unsynced = std::mem::take(&mut self.unsynced);
        if !had_unsynced || !self.is_fsync_enabled() {
            return Ok(());
        }

        let started = self.now();
        let tail = self.tail();
        tail.file.sync_data().context("sync", &tail.path)?;
        done.syncs.push(self.now().since(started));
        Ok(())
    }

    fn write_and_sync(&mut self, sync: Sync) -> Result<Flushed> {
        let mut done = Flushed::default();
        self.write(&mut done)?;

        // A cut syncs everything that was written.
        if done.bytes > 0 && self.offset >= self.options.segment_bytes {
            self.cut(&mut done, None, &[], Some(Fill::Reserve))?;
            return Ok(done);
        }

        let must_sync = sync == Sync::Required || self.sync_due;
        env::planted!("ack-before-sync", must_sync = sync == Sync::Required);
        if must_sync {
            self.write_zeros_ahead(done.bytes)?;
            env::fail_point!("walBeforeSync");
            self.sync(&mut done)?;
            env::fail_point!("walAfterSync");
        }
        Ok(done)
    }

    /// Writes a step of zeros if one is due before the sync of `bytes` of records.
    fn write_zeros_ahead(&mut self, bytes: u64) -> Result<()> {
        if bytes == 0 || !self.is_fsync_enabled() || self.options.fill == Fill::Zeros {
            return Ok(());
        }

        let len = self.options.segment_bytes;
        let Some(step) = self.zeros.next_step(self.end(), bytes, len) else { return Ok(()) };
        let room = len.saturating_mul(PREALLOCATION_SEGMENTS);
        if !self.disk.has_cheap_overwrites(&self.dir)
            || !segment::has_room(&*self.disk, &self.dir, room)
        {
            return Ok(());
        }

        env::cover!("wal: zeros are written ahead");
        let tail = self.tail();
        let zeros = [0; BLOCK_BYTES as usize];
        for offset in step.clone().step_by(zeros.len()) {
            let count = (step.end - offset).min(BLOCK_BYTES) as usize;
            tail.file.write_at(&zeros[..count], offset).context("write", &tail.path)?;
        }
        Ok(())
    }

    /// Finishes the tail and starts the next segment. This is crash-safe: the new segment gets its
    /// final name only after the old tail is complete and its header, `entries` and `state` are
    /// durable. `fill` applies if no segment is prepared; with `None`, the new one is sparse.
    fn cut(
        &mut self,
        done: &mut Flushed,
        state: Option<HardState>,
        entries: &[Entry],
        fill: Option<Fill>,
    ) -> Result<()> {
        // Only the last segment may be torn, so this one is synced before it gets a successor.
        let tail = self.tail();
        tail.file.set_len(self.offset).context("truncate", &tail.path)?;
        // The new length needs a sync too, even if all records have had one.
        self.unsynced = true;
        self.sync(done)?;

        let mut name = self.tail().name;
        name.sequence = name.sequence.checked_add(1).ok_or_else(|| {
            Error::corrupted(&self.tail().path, 0, "a sequence number below 2^64-1", "2^64-1")
        })?;
        name.first = Index(self.last_index.0.saturating_add(1));
        let path = self.dir.join(name.to_string());
        let prepared = self.take_next(fill)?;
        self.tail().file.watch_readers();

        // Until the rename, error messages use the temporary path.
        let file = Arc::clone(&prepared.file);
        self.segments.push_back(Segment { name, path: prepared.path.clone(), file });
        self.offset = 0;
        self.push_header();
        self.append(state, entries)?;
        self.write(done)?;
        self.sync(done)?;

        let mut renamed = self.disk.rename(&prepared.path, &path);
        if renamed.as_ref().is_err_and(|error| error.kind() == ErrorKind::NotFound)
            && self.is_in_own_dir()
        {
            self.recreate_removed_files(done, fill)?;
            renamed = self.disk.rename(&self.tail().path, &path);
        }
        renamed.context("rename", &self.tail().path)?;
        self.segments.back_mut().expect("it was just pushed").path.clone_from(&path);
        if self.is_fsync_enabled() {
            let started = self.now();
            self.disk.sync_dir(&self.dir).context("sync", &self.dir)?;
            done.syncs.push(self.now().since(started));
        }
        done.new_segment = Some(path);
        Ok(())
    }

    /// Whether the directory still has the segment before the tail, as the file that this WAL has
    /// locked. A copy that has replaced the directory must get no segment.
    fn is_in_own_dir(&self) -> bool {
        let finished = self.segments.iter().nth_back(1).expect("a cut has finished a segment");
        matches!(Segment::open(&*self.disk, &self.dir, finished.name), Err(Error::Locked { .. }))
    }

    /// Recovers from a clean-up of `*.tmp` files, which has removed the new tail before it got its
    /// final name. The file is still open, so its records are copied to another one.
    fn recreate_removed_files(&mut self, done: &mut Flushed, fill: Option<Fill>) -> Result<()> {
        let removed = self.tail();
        let mut records = vec![0; self.offset as usize];
        removed.file.read_exact_at(&mut records, 0).context("copy", &removed.path)?;

        let Prepared { path, file, .. } = self.take_next(fill)?;
        file.write_at(&records, 0).context("write", &path)?;
        let tail = self.segments.back_mut().expect("a log always has a tail");
        *tail = Segment { name: tail.name, path, file };
        self.unsynced = true;
        self.sync(done)?;

        self.durable_offsets = self.options.open_durable_offsets(&*self.disk, &self.dir)?;
        Ok(())
    }

    /// Appends a segment header: the CRC record, the metadata and the hard state, if any.
    pub(crate) fn push_header(&mut self) {
        self.batch.push_crc();
        self.batch.push_metadata(&self.metadata);
        if !self.hard_state.is_empty() {
            self.batch.push_state(&self.hard_state);
        }
    }

    /// Returns the preallocated segment, or creates one if none is ready. A running prepare job
    /// uses a different file name, and its result serves the segment after this one.
    fn take_next(&mut self, fill: Option<Fill>) -> Result<Prepared> {
        match std::mem::replace(&mut self.next, NextSegment::None) {
            NextSegment::Ready(prepared) => Ok(prepared),
            other => {
                self.next = other;
                self.prepare_job("1.tmp", fill).run()
            }
        }
    }

    fn prepare_job(&self, name: &str, fill: Option<Fill>) -> PrepareJob {
        let disk = Arc::clone(&self.disk);
        let len = self.options.segment_bytes;
        PrepareJob { disk, path: self.dir.join(name), len, fill, finished: None }
    }

    fn check_not_poisoned(&self) -> Result<()> {
        if self.poisoned { Err(Error::Poisoned) } else { Ok(()) }
    }

    /// Runs an operation that must not be retried, and poisons the WAL if it fails.
    fn poisoning<T>(&mut self, act: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        self.check_not_poisoned()?;
        let outcome = act(self);
        self.poisoned = outcome.is_err();
        outcome
    }

    /// Whether syncs are enabled, as opposed to `--unsafe-no-fsync`.
    pub(crate) fn is_fsync_enabled(&self) -> bool {
        self.options.durability == Durability::Synced
    }

    pub(crate) fn now(&self) -> Monotonic {
        self.options.clock.now()
    }

    /// The WAL directory.
    #[must_use]
    pub fn dir(&self) -> &Path {
        &self.dir
    }
}
