//! Saves the key index and the lease attachments to the backend's index file, and loads them
//! (`docs/dev/formats/side-files.md`).
//!
//! ```text
//! row   bytes shared with the previous key | length of the rest | the rest | main revision
//!       | sub revision * 2, + 1 for a tombstone | main - create revision | version | lease
//! ```
//! Numbers are varints, and a row stands for one record. The saved index is in the order of keys
//! and then revisions, and the journal in the order of revisions.
//!
//! Invariant: a load yields the same index as a scan of the records, even during a compaction. So
//! an index is saved only while it has exactly the database's records, and a load omits the removed
//! ones. The saved index has only current leases, so its superseded puts are loaded as possibly
//! leased.

use std::ops::ControlFlow;

use backend::Committed;
use backend::index_file::{Draft, Error, IndexFile, Result, Saved};
use backend::schema::compact_revision::FINISHED;
use proto::varint;
use types::{LeaseId, RecordKey, Revision};

use crate::index::{Entry, Index, IndexBatch, common_len};
use crate::restore::{Row, Scan, read_marker};
use crate::store::NEVER_COMPACTED;
use crate::{ReadView, Scanned, Store};

/// The size at which rows make a frame.
const FRAME_BYTES: usize = 256 << 10;
/// Revisions and versions are below this, so that the index can pack and increment them.
const NUMBER_END: u64 = 1 << 61;

impl ReadView {
    /// Writes the key index to a draft of `file`. The view's pages are released first.
    ///
    /// `leases` are the keys that have a lease in this view, in any order. `reserve` is the disk
    /// space to leave. `is_cancelled` is polled between writes.
    ///
    /// # Errors
    /// [`Error::Interrupted`] while a compaction is unfinished; [`Error::Cancelled`]; as
    /// [`Draft::write_keys`].
    pub fn save_index(
        self,
        file: &IndexFile,
        mut leases: Vec<(&[u8], LeaseId)>,
        reserve: u64,
        is_cancelled: &dyn Fn() -> bool,
    ) -> Result<Draft> {
        // During a compaction, the index lacks records that the database still has.
        let finished = read_marker(self.committed(), FINISHED)?.unwrap_or(NEVER_COMPACTED);
        if finished != self.compact_revision {
            return Err(Error::Interrupted);
        }

        let mut draft = file.draft(&self.records, summarize, reserve)?;
        // Writing the keys needs only the index, so stop pinning the view's pages.
        drop(self.records);

        leases.sort_unstable_by_key(|(key, _)| *key);
        let mut leases = leases.into_iter().peekable();
        let mut frame = Vec::new();
        let mut previous = Vec::new();
        let written = self.index.visit_entries(&mut |key, entries| {
            // Both the leases and the index are in key order.
            while leases.next_if(|(leased, _)| *leased < key).is_some() {}
            let lease = leases.next_if(|(leased, _)| *leased == key).map(|(_, lease)| lease);

            let mut shared = common_len(&previous, key);
            for (position, entry) in entries.iter().enumerate() {
                let is_current = position + 1 == entries.len();
                let lease = match lease {
                    Some(lease) if is_current => lease,
                    _ => LeaseId::NONE,
                };
                put_row(&mut frame, shared, &Row { key, entry: *entry, lease });
                shared = key.len();
            }
            key.clone_into(&mut previous);

            // A frame ends only between keys, which `repeats_key` relies on.
            if frame.len() < FRAME_BYTES {
                return ControlFlow::Continue(());
            }
            if is_cancelled() {
                return ControlFlow::Break(Error::Cancelled);
            }
            if let Err(error) = draft.write_keys(&frame) {
                return ControlFlow::Break(error);
            }
            frame.clear();
            ControlFlow::Continue(())
        });
        if let ControlFlow::Break(error) = written {
            return Err(error);
        }

        draft.write_keys(&frame)?;
        Ok(draft)
    }

    /// Whether both views have the same keys, with the same revisions and versions, and agree on
    /// which keys have a lease now. For tests: copies both indexes.
    #[must_use]
    pub fn has_same_index(&self, other: &Self) -> bool {
        let copy = |index: &Index| {
            let mut keys = Vec::new();
            let _ = index.visit_entries::<()>(&mut |key, entries| {
                let mut entries = entries.to_vec();
                for superseded in entries.iter_mut().rev().skip(1) {
                    superseded.may_have_lease = false;
                }
                keys.push((key.to_vec(), entries));
                ControlFlow::Continue(())
            });
            keys
        };
        self.index.live() == other.index.live() && copy(&self.index) == copy(&other.index)
    }
}

impl Store {
    /// Like [`scan`](Self::scan), but reads the index file instead of the records. The committer
    /// then keeps the file up to date.
    ///
    /// # Errors
    /// If the file cannot be used. The caller discards the batches, and scans.
    pub fn load(
        state: &Committed,
        file: &IndexFile,
        mut emit: impl FnMut(IndexBatch),
    ) -> Result<Scanned> {
        let saved = file.open(state)?;
        let mut load = Load {
            saved: &saved,
            scan: Scan::default(),
            key: Vec::new(),
            previous: None,
            newest: None,
        };

        saved.read_keys(|rows| load.rows(rows, Order::Key, &mut emit))?;
        emit(load.scan.records.take_sorted_batch());
        saved.read_records(|rows| load.rows(rows, Order::Revision, &mut emit))?;
        emit(load.scan.records.take_batch());

        if load.scan.last != saved.newest().map(|key| key.revision) {
            return Err(Error::Stale);
        }
        let scanned = load.scan.finish(state)?;
        saved.resume(summarize);
        Ok(scanned)
    }
}

/// The order of the rows in a part of the file.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Order {
    Key,
    Revision,
}

/// A load in progress.
struct Load<'a> {
    saved: &'a Saved,
    scan: Scan,
    /// The key and the revision of the previous row.
    key: Vec<u8>,
    previous: Option<Revision>,
    /// The highest revision so far, removed or not.
    newest: Option<Revision>,
}

impl Load<'_> {
    /// Takes the rows of a frame. `None` if one is malformed or out of order.
    fn rows(
        &mut self,
        mut rest: &[u8],
        order: Order,
        emit: &mut impl FnMut(IndexBatch),
    ) -> Option<()> {
        while !rest.is_empty() {
            let (shared, suffix, mut entry, lease) = take_row(&mut rest)?;

            // The index's builder relies on the order. Two keys compare like their unshared parts.
            let replaced = self.key.get(shared..)?;
            let revision = Some(entry.revision);
            let is_ordered = match order {
                Order::Key => (replaced, self.previous) < (suffix, revision),
                Order::Revision => self.newest < revision,
            };
            if !is_ordered {
                return None;
            }

            // The next row builds on this key, even if a compaction has removed this record.
            self.key.truncate(shared);
            self.key.extend_from_slice(suffix);
            self.previous = revision;
            self.newest = self.newest.max(revision);
            if self.saved.removed().binary_search(&entry.revision).is_ok() {
                continue;
            }

            // The saved index does not store the lease of a superseded put.
            if order == Order::Key && entry.is_live() && repeats_key(rest, self.key.len()) {
                entry.may_have_lease = true;
            }
            let row = Row { key: &self.key, entry, lease };
            let scan = &mut self.scan;
            // In the saved index, no earlier row of the key has a lease to be removed.
            if order == Order::Revision || lease.is_some() {
                scan.set_lease(&row);
            }
            scan.push(&row);

            if scan.records.is_full() {
                match order {
                    Order::Key => emit(scan.records.take_sorted_batch()),
                    Order::Revision => emit(scan.records.take_batch()),
                }
            }
        }
        Some(())
    }
}

/// Writes the row of a record for the journal. Returns `false` if the record is malformed.
fn summarize(key: RecordKey, value: &[u8], out: &mut Vec<u8>) -> bool {
    let Ok(row) = Row::of(key, value) else { return false };
    put_row(out, 0, &row);
    true
}

fn put_row(out: &mut Vec<u8>, shared: usize, row: &Row<'_>) {
    let Row { key, entry, lease } = row;
    varint::put(out, shared as u64);
    varint::put(out, (key.len() - shared) as u64);
    out.extend_from_slice(&key[shared..]);
    varint::put(out, entry.revision.main as u64);
    varint::put(out, (entry.revision.sub as u64) << 1 | u64::from(!entry.is_live()));
    varint::put(out, (entry.revision.main - entry.create) as u64);
    varint::put(out, entry.version as u64);
    varint::put(out, lease.get() as u64);
}

/// Whether the first row of `rest` has the same key as the row before it, whose key has `key_len`
/// bytes. The rows of a key are in one frame.
#[inline]
fn repeats_key(mut rest: &[u8], key_len: usize) -> bool {
    let mut next_number = || varint::take(&mut rest).ok();
    next_number() == Some(key_len as u64) && next_number() == Some(0)
}

/// Consumes a row. Returns the number of key bytes shared with the previous row, the rest of the
/// key, the entry and the lease; `None` if the row is malformed.
#[inline]
fn take_row<'a>(rest: &mut &'a [u8]) -> Option<(usize, &'a [u8], Entry, LeaseId)> {
    let number = |rest: &mut &[u8]| {
        varint::take(rest).ok().filter(|number| *number < NUMBER_END).map(u64::cast_signed)
    };
    let shared = number(rest)? as usize;
    let len = number(rest)? as usize;
    let suffix = rest.split_off(..len)?;
    let main = number(rest)?;
    let sub = number(rest)?;
    let age = number(rest)?;
    let version = number(rest)?;
    let lease = LeaseId(varint::take(rest).ok()? as i64);

    let revision = Revision::new(main, sub >> 1);
    if sub & 1 == 1 {
        return Some((shared, suffix, Entry::tombstone(revision), LeaseId::NONE));
    }
    let may_have_lease = lease.is_some();
    let entry = Entry { create: main - age, version, may_have_lease, ..Entry::created(revision) };
    (age <= main).then_some((shared, suffix, entry, lease))
}
