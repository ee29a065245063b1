//! The commit thread's side of the backend: the only writer of the file.
//!
//! It runs jobs in order and returns each result for
//! [`Backend::committed`](crate::Backend::committed). It only accesses the disk.
//!
//! It is independent of the WAL. Between [`prepare`](Committer::prepare) and
//! [`finish`](Committer::finish), the caller waits until the WAL has synced the entries and the
//! commit index up to the job's position, so that the file is never ahead of the WAL.
//!
//! Invariants: a job's rows and position are committed in one transaction; the position in the file
//! never decreases; nothing is written after an error.

use std::sync::Arc;

use bolt::Writer;
use bytes::Bytes;
use env::Disk;
use types::{Index, RecordKey, Term};

use crate::backend::SnapshotRequestId;
use crate::committed::{Committed, Handover};
use crate::index_file::Journal;
use crate::records::Prefix;
use crate::rows::Rows;
use crate::schema::{self, Bucket};
use crate::{Position, Result};

/// An immutable write buffer, shared by the job that commits it and the views that read it until
/// then.
pub(crate) struct Frozen {
    pub(crate) number: u64,
    pub(crate) records: Prefix,
    pub(crate) rows: Rows,
    /// The size that the records will take in the file.
    pub(crate) bytes: usize,
}

/// The result of [`Backend::freeze`](crate::Backend::freeze): a buffer, the position at which it
/// was frozen, and the snapshot requests that wait for its commit.
pub struct CommitJob {
    frozen: Arc<Frozen>,
    position: Position,
    requests: Vec<SnapshotRequestId>,
}

impl CommitJob {
    pub(crate) const fn new(
        frozen: Arc<Frozen>,
        position: Position,
        requests: Vec<SnapshotRequestId>,
    ) -> Self {
        Self { frozen, position, requests }
    }

    /// The position that the job commits. The WAL must be synced up to it before
    /// [`Committer::finish`].
    #[must_use]
    pub const fn position(&self) -> &Position {
        &self.position
    }

    /// Whether the job has no records or rows. It may still advance the position.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.frozen.records.len() == 0 && self.frozen.rows.is_empty()
    }
}

/// The result of a commit thread job, to be passed to
/// [`Backend::committed`](crate::Backend::committed).
pub struct Done {
    pub(crate) state: Committed,
    /// The number of the committed buffer; `None` for a maintenance job.
    pub(crate) frozen: Option<u64>,
    pub(crate) requests: Vec<SnapshotRequestId>,
}

impl Done {
    /// The state after the job.
    #[must_use]
    pub const fn state(&self) -> &Committed {
        &self.state
    }
}

/// Owns the file's writer, on the commit thread.
pub struct Committer {
    disk: Arc<dyn Disk>,
    options: bolt::Options,
    writer: Writer,
    /// The state after the last job.
    state: Committed,
    prepared: Option<Prepared>,
    /// The index file, while it is kept up to date.
    pub(crate) journal: Option<Journal>,
    /// Set when it is unknown which file a crash would leave at the path. All later writes fail.
    stopped: bool,
}

/// A job whose pages are written and synced, but whose meta page is not.
struct Prepared {
    number: u64,
    position: Position,
    requests: Vec<SnapshotRequestId>,
    /// `None` if the job changes nothing.
    pages: Option<bolt::Prepared>,
}

impl Committer {
    pub(crate) const fn new(
        disk: Arc<dyn Disk>,
        options: bolt::Options,
        writer: Writer,
        state: Committed,
    ) -> Self {
        Self { disk, options, writer, state, prepared: None, journal: None, stopped: false }
    }

    pub(crate) const fn disk(&self) -> &Arc<dyn Disk> {
        &self.disk
    }

    pub(crate) const fn bolt_options(&self) -> &bolt::Options {
        &self.options
    }

    /// The first phase of a commit: writes and syncs the job's pages. A crash at this point leaves
    /// the previous state.
    ///
    /// # Errors
    /// If the file cannot be read or written. The error is fatal: nothing is written afterwards.
    ///
    /// # Panics
    /// If a prepared job was not finished.
    pub fn prepare(&mut self, job: CommitJob) -> Result<()> {
        assert!(self.prepared.is_none(), "a prepared commit was not finished");
        self.check_running()?;

        let CommitJob { frozen, position, requests } = job;
        let unchanged = frozen.records.len() == 0
            && frozen.rows.is_empty()
            && position == *self.state.position();
        if !requests.is_empty() {
            // A copy of the file verifies every page. After a crash, free pages would fail that
            // check unless they are known to be free.
            self.pass_footprint();
            self.writer.find_free_pages()?;
        }

        let pages = if unchanged { None } else { Some(self.write(&frozen, &position)?) };
        self.prepared = Some(Prepared { number: frozen.number, position, requests, pages });
        Ok(())
    }

    /// Puts a buffer and its position into one transaction, and writes that transaction's pages.
    fn write(&mut self, frozen: &Frozen, position: &Position) -> Result<bolt::Prepared> {
        env::fail_point!("beforeStartDBTxn");
        self.pass_footprint();
        env::fail_point!("afterStartDBTxn");

        self.writer.put_all(Bucket::Key.as_bytes(), stored_rows(&frozen.records))?;
        for (bucket, key, value) in frozen.rows.iter() {
            match value {
                Some(value) => self.writer.put(bucket.as_bytes(), key.clone(), value.clone())?,
                None => self.writer.delete(bucket.as_bytes(), key.clone())?,
            }
        }

        env::fail_point!("commitBeforePreCommitHook");
        self.write_position(position)?;
        env::fail_point!("commitAfterPreCommitHook");

        env::fail_point!("beforeCommit");
        self.prepare_pages()
    }

    /// Writes the pages of the writer's edits, and appends the commit to the index file.
    fn prepare_pages(&mut self) -> Result<bolt::Prepared> {
        let pages = self.writer.prepare()?;
        if let Some(journal) = self.journal.take() {
            self.journal = journal.record(&self.writer, &pages);
        }
        Ok(pages)
    }

    /// Writes the position rows. As in Go, index 0, term 0 and an empty conf state are never
    /// written, and the conf state is written only if it changed.
    fn write_position(&mut self, position: &Position) -> Result<()> {
        if position.index == Index(0) {
            return Ok(());
        }

        let index = position.index;
        env::planted!("index-ahead-of-entry", index = index.next());
        self.put_meta(schema::consistent_index::KEY, &schema::consistent_index::encode(index))?;
        env::invariant!(
            !self.has_other_index_than(position.index),
            "the stored index is not that of the last applied entry, {}",
            position.index
        );
        if position.term > Term(0) {
            self.put_meta(schema::term::KEY, &schema::term::encode(position.term))?;
        }

        let conf_state = &position.conf_state;
        if *conf_state != self.state.position().conf_state && !conf_state.voters.is_empty() {
            self.put_meta(schema::conf_state::KEY, &schema::conf_state::encode(conf_state))?;
            env::planted!("conf-state-without-learners", {
                let mut stored = conf_state.clone();
                stored.learners.clear();
                self.put_meta(schema::conf_state::KEY, &schema::conf_state::encode(&stored))?;
            });
        }
        Ok(())
    }

    /// Whether the open transaction is known to hold another consistent index.
    fn has_other_index_than(&self, index: Index) -> bool {
        let row = self.writer.get(Bucket::Meta.as_bytes(), schema::consistent_index::KEY);
        row.is_ok_and(|row| row.as_deref() != Some(&schema::consistent_index::encode(index)[..]))
    }

    pub(crate) fn put_meta(&mut self, key: &'static [u8], value: &[u8]) -> Result<()> {
        let value = Bytes::copy_from_slice(value);
        Ok(self.writer.put(Bucket::Meta.as_bytes(), Bytes::from_static(key), value)?)
    }

    /// The second phase: durably commits the prepared job. Call it once the WAL has synced the
    /// entries and the commit index up to the job's position.
    ///
    /// # Errors
    /// If the file cannot be written. The error is fatal.
    ///
    /// # Panics
    /// If no job is prepared.
    pub fn finish(&mut self) -> Result<Done> {
        let job = self.prepared.take().expect("finish follows prepare");
        if let Some(pages) = job.pages {
            let view = pages.finish(&mut self.writer)?;
            env::fail_point!("afterCommit");
            self.state = self.state.followed_by(view, job.position);
        }
        Ok(Done { state: self.state.clone(), frozen: Some(job.number), requests: job.requests })
    }

    /// Computes the free pages of a newly opened file. The first commit would do this otherwise,
    /// and until then [`Sizes::in_use`](crate::Sizes::in_use) counts all pages as used. After
    /// [`Committed::scan_records`], only the small buckets need to be read.
    ///
    /// # Errors
    /// If the file cannot be read.
    ///
    /// # Panics
    /// If a commit is prepared but not finished.
    pub fn find_free_pages(&mut self) -> Result<Done> {
        self.pass_footprint();
        self.writer().find_free_pages()?;
        Ok(self.maintenance_done())
    }

    /// Passes the pages in use to the writer, as the last scan or the index file has found them.
    pub(crate) fn pass_footprint(&mut self) {
        let Handover { footprint, resumed } = std::mem::take(&mut *self.state.handover());
        if let Some(resumed) = resumed {
            // The journal can be continued only from the state that it leads to.
            let is_current = self.writer.learn_usage(&resumed.usage);
            if is_current {
                self.journal = Some(resumed.journal);
            }
        }
        if let Some(footprint) = footprint {
            self.writer.learn(footprint);
        }
    }

    /// The state after the last job.
    #[must_use]
    pub const fn state(&self) -> &Committed {
        &self.state
    }
}

/// Helpers for compaction and defragmentation.
impl Committer {
    /// Returns the writer. No commit may be prepared.
    pub(crate) fn writer(&mut self) -> &mut Writer {
        assert!(self.prepared.is_none(), "a prepared commit was not finished");
        &mut self.writer
    }

    /// Commits deleted or repacked records without changing the position.
    pub(crate) fn commit_deletions(&mut self) -> Result<Done> {
        self.check_running()?;
        self.pass_footprint();
        let view = self.prepare_pages()?.finish(&mut self.writer)?;
        self.state = self.state.compacted_to(view);
        Ok(self.maintenance_done())
    }

    /// Poisons the committer, so that later commits fail.
    pub(crate) const fn stop(&mut self) {
        self.stopped = true;
    }

    pub(crate) fn check_running(&self) -> Result<()> {
        if self.stopped { Err(bolt::Error::Poisoned.into()) } else { Ok(()) }
    }

    /// Switches to another file, which the index file does not describe.
    pub(crate) fn swap(&mut self, writer: Writer, state: Committed) {
        self.discard_index();
        *self.writer() = writer;
        self.state = state;
    }

    /// The result of a maintenance job: the current state.
    pub(crate) fn maintenance_done(&self) -> Done {
        Done { state: self.state.clone(), frozen: None, requests: Vec::new() }
    }
}

/// The records as rows of the `key` bucket. Their keys share one allocation.
fn stored_rows(records: &Prefix) -> Vec<(Bytes, Bytes)> {
    let mut keys = Vec::with_capacity(records.len() * RecordKey::TOMBSTONE_LEN);
    for (key, _) in records.iter() {
        keys.extend_from_slice(&key.to_bytes()[..key.len()]);
    }

    let mut keys = Bytes::from(keys);
    let mut rows = Vec::with_capacity(records.len());
    for (key, value) in records.iter() {
        rows.push((keys.split_to(key.len()), value.clone()));
    }
    rows
}

/// A record's key as stored.
pub(crate) fn stored_key(key: RecordKey) -> Bytes {
    Bytes::copy_from_slice(&key.to_bytes()[..key.len()])
}
