//! Measures the live and superseded records of each prefix.
//!
//! The scan goes in key order, so the keys of a prefix are consecutive. It keeps only the prefixes
//! of the current key and the largest finished ones, and the sums are exact. Each step takes a new
//! view, so that the scan pins no pages and no old file for long.

use std::cmp::Reverse;

use bytes::Bytes;
use proto::oxetcd::v1::PrefixUsage;
use types::RecordKey;

use super::SEPARATOR;
use crate::{ReadView, Result};

/// The [work](work_of) after which a step returns.
const STEP_WORK: usize = 4096;
/// The bytes of keys that a step copies from the index.
pub(super) const STEP_KEY_BYTES: usize = 64 << 10;
/// The longest part of a key, after the scanned prefix, that a listed prefix can have.
const PREFIX_BYTES_MAX: usize = 1024;
/// The bytes that a record takes in a page besides its value: the revision and a leaf element.
pub(super) const RECORD_OVERHEAD: u64 = 17 + 16;

/// The work of reading a record: one unit for each page.
pub(super) const fn work_of(record_bytes: usize) -> usize {
    1 + record_bytes / 4096
}

/// Receives a record's key, its value (empty for a tombstone), and what it adds to a usage.
type Visit<'a> = &'a mut dyn FnMut(&[u8], &[u8], &PrefixUsage);

/// A scan of all records below a prefix, in steps.
pub struct UsageScan {
    /// The key at which the next step starts.
    key: Vec<u8>,
    /// The newest revision of `key` that is not counted yet, if newer ones are.
    resume_at: Option<i64>,
    /// Later revisions are left out.
    at_most: i64,
    tally: Tally,
}

impl UsageScan {
    /// Starts a scan for the `limit` largest prefixes with up to `depth` separators after `prefix`.
    #[must_use]
    pub fn new(prefix: Bytes, depth: usize, limit: usize) -> Self {
        let key = prefix.to_vec();
        let total = Open::new(prefix);
        let tally = Tally { depth, limit, total, open: Vec::new(), largest: Vec::new() };
        Self { key, resume_at: None, at_most: i64::MAX, tally }
    }

    /// Starts a scan for only the total of a prefix, up to a revision.
    pub(super) fn total(prefix: Bytes, at_most: i64) -> Self {
        Self { at_most, ..Self::new(prefix, 0, 0) }
    }

    /// Counts the next records. Returns whether there may be more.
    ///
    /// # Errors
    /// If the backend cannot be read.
    pub fn step(&mut self, view: &ReadView) -> Result<bool> {
        let mut work = STEP_WORK;
        self.step_within(view, &mut work)
    }

    /// Like [`step`](Self::step), and passes each record to `visit`.
    ///
    /// # Errors
    /// If the backend cannot be read.
    pub fn step_visiting(&mut self, view: &ReadView, visit: Visit<'_>) -> Result<bool> {
        let mut work = STEP_WORK;
        self.count(view, &mut work, Some(visit))
    }

    /// Like [`step`](Self::step), until `work` is used up.
    pub(super) fn step_within(&mut self, view: &ReadView, work: &mut usize) -> Result<bool> {
        self.count(view, work, None)
    }

    fn count(
        &mut self,
        view: &ReadView,
        work: &mut usize,
        mut visit: Option<Visit<'_>>,
    ) -> Result<bool> {
        let keys =
            view.index.stored_keys(&self.key, &self.tally.total.usage.prefix, STEP_KEY_BYTES);
        for key in &keys {
            if !key.starts_with(&self.tally.total.usage.prefix) {
                return Ok(false);
            }

            // A compaction may have removed the key that the last step stopped in.
            let resume_at = self.resume_at.take().filter(|_| *key == self.key);
            let usage = self.tally.enter(key);
            let mut is_newest = resume_at.is_none();
            let at_most = resume_at.unwrap_or(view.revision.min(self.at_most));
            for entry in view.entries(key, at_most) {
                if *work == 0 {
                    self.key.clone_from(key);
                    self.resume_at = if is_newest { None } else { Some(entry.revision.main) };
                    return Ok(true);
                }

                // A tombstone's record has only the key.
                let record =
                    entry.is_live().then(|| view.record(key, entry.revision)).transpose()?;
                let length = record.as_ref().map_or(key.len(), Bytes::len);
                let size = length as u64 + RECORD_OVERHEAD;
                let added = if is_newest && entry.is_live() {
                    PrefixUsage { keys: 1, live_bytes: size, ..PrefixUsage::default() }
                } else {
                    PrefixUsage {
                        history_revisions: 1,
                        history_bytes: size,
                        ..PrefixUsage::default()
                    }
                };
                usage.add_counts(&added);

                if let Some(visit) = &mut visit {
                    let at = RecordKey { revision: entry.revision, tombstone: false };
                    let parsed = record.as_ref().map(|bytes| view.parse(at, bytes)).transpose()?;
                    visit(key, parsed.unwrap_or_default().value, &added);
                }
                is_newest = false;
                *work = work.saturating_sub(work_of(length));
            }
        }

        let Some(last) = keys.last() else { return Ok(false) };
        self.key = [last, &b"\0"[..]].concat();
        Ok(true)
    }

    /// The usage of the scanned prefix, and that of the largest prefixes below it, largest first.
    #[must_use]
    pub fn finish(self) -> (PrefixUsage, Vec<PrefixUsage>) {
        let mut tally = self.tally;
        tally.close_to(0);
        tally.keep_largest();
        (tally.total.usage, tally.largest)
    }
}

/// Sums by prefix, for keys that come in ascending order.
struct Tally {
    depth: usize,
    limit: usize,
    total: Open,
    /// The prefixes of the current key, shortest first. Each is added to its parent when it closes.
    open: Vec<Open>,
    /// At most twice `limit` closed prefixes, among them the largest.
    largest: Vec<PrefixUsage>,
}

/// A prefix that later keys may still have.
struct Open {
    usage: PrefixUsage,
    /// The bytes of the largest closed prefix below it.
    largest_child: u64,
}

impl Open {
    fn new(prefix: Bytes) -> Self {
        Self { usage: PrefixUsage { prefix, ..PrefixUsage::default() }, largest_child: 0 }
    }
}

impl Tally {
    /// Moves on to `key`, and returns the usage of its longest prefix.
    fn enter(&mut self, key: &[u8]) -> &mut PrefixUsage {
        let start = self.total.usage.prefix.len();
        let key = &key[..key.len().min(start + PREFIX_BYTES_MAX)];
        let separators = (start + 1..key.len()).filter(|at| key[*at] == SEPARATOR);
        let mut prefixes: Vec<&[u8]> = separators.take(self.depth).map(|at| &key[..=at]).collect();
        // A key without a further separator is listed by itself.
        if prefixes.is_empty() && key.len() > start {
            prefixes.push(key);
        }

        let pairs = self.open.iter().zip(&prefixes);
        let shared = pairs.take_while(|(open, prefix)| open.usage.prefix == **prefix).count();
        self.close_to(shared);
        let added = prefixes[shared..].iter().map(|prefix| Bytes::copy_from_slice(prefix));
        self.open.extend(added.map(Open::new));
        &mut self.open.last_mut().unwrap_or(&mut self.total).usage
    }

    /// Closes all but the first `count` open prefixes.
    fn close_to(&mut self, count: usize) {
        while self.open.len() > count {
            let Some(Open { usage, largest_child }) = self.open.pop() else { break };
            let parent = self.open.last_mut().unwrap_or(&mut self.total);
            parent.usage.add_counts(&usage);
            parent.largest_child = parent.largest_child.max(usage.bytes());

            // Leave out a prefix that is empty, or whose bytes are all in one longer prefix.
            if usage.bytes() > largest_child {
                self.largest.push(usage);
            }
            if self.largest.len() > 2 * self.limit {
                self.keep_largest();
            }
        }
    }

    fn keep_largest(&mut self) {
        self.largest.sort_by_key(|usage| Reverse(usage.bytes()));
        self.largest.truncate(self.limit);
    }
}
