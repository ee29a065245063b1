//! Keeps the bytes of chosen prefixes up to date, as a reader of the store.
//!
//! New records are added in revision order. The index has no sizes, so the bytes that a compaction
//! frees are found by scanning again the prefixes that had history. A received snapshot needs no
//! case of its own: it is a later state of the same history.
//!
//! Invariants: a count that is not stale equals a [`UsageScan`] at the counter's revision; after
//! its first scan, a count is never too low; no view is kept between calls; no record is read under
//! the lock of the counts.

use std::collections::{HashMap, VecDeque};
use std::sync::Mutex;

use bytes::Bytes;
use types::locked;

use super::usage::{RECORD_OVERHEAD, STEP_KEY_BYTES, UsageScan, work_of};
use crate::{EventKind, ReadView, Result};

/// Selects the prefixes to count. Given a key, it calls back with the length of each such prefix,
/// and with the number of bytes from which that prefix's scans are urgent.
pub type Prefixes = Box<dyn Fn(&[u8], &mut dyn FnMut(usize, u64)) + Send>;

/// How soon a scan is needed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Urgency {
    /// The count may be too high, but is below the prefix's urgent bytes.
    Low,
    /// The prefix was never scanned, or has many bytes.
    High,
}

/// The bytes of live records and history, by prefix. Work is measured in records, of which a large
/// one counts once per page.
pub struct UsageCounter {
    state: Mutex<State>,
    /// Held during a step, so that the prefixes do not change.
    stepping: Mutex<()>,
}

struct State {
    prefixes: Prefixes,
    /// Has only the prefixes with records.
    counts: HashMap<Bytes, Count>,
    queues: Queues,
    /// The records up to this revision have been added.
    revision: i64,
    /// The last compaction that has made counts stale.
    compact_revision: i64,
    /// The last compaction that may have removed deletions before they were read.
    gap_revision: i64,
    /// The key at which the search for prefixes with older records continues.
    search_from: Option<Vec<u8>>,
}

/// The stale prefixes by [`Urgency`]. They take turns, so a large one does not hold up the others.
type Queues = [VecDeque<Bytes>; 2];

#[derive(Default)]
struct Count {
    bytes: u64,
    urgent_bytes: u64,
    /// The prefix may have superseded records, so a compaction makes the count stale.
    has_history: bool,
    /// Set while the prefix waits for a scan.
    stale: Option<Urgency>,
    scan: Option<Box<Scan>>,
}

/// A scan in progress, with the count and the compaction at its start.
struct Scan {
    usage: UsageScan,
    bytes: u64,
    compact_revision: i64,
}

impl UsageCounter {
    /// Starts with no counts, and reads nothing.
    #[must_use]
    pub fn new(view: &ReadView, prefixes: Prefixes) -> Self {
        let state = State {
            prefixes,
            counts: HashMap::new(),
            queues: Queues::default(),
            revision: view.revision,
            compact_revision: view.compact_revision,
            gap_revision: view.compact_revision,
            search_from: Some(Vec::new()),
        };
        Self { state: Mutex::new(state), stepping: Mutex::default() }
    }

    /// Chooses other prefixes. Those that stay keep their counts. Waits for a running step.
    pub fn set_prefixes(&self, prefixes: Prefixes) {
        let _stepping = locked(&self.stepping);
        let state = &mut *locked(&self.state);
        state.counts.retain(|prefix, _| {
            let mut stays = false;
            prefixes(prefix, &mut |length, _| stays |= length == prefix.len());
            stays
        });
        state.prefixes = prefixes;
        state.search_from = Some(Vec::new());
    }

    /// The count of one prefix.
    #[must_use]
    pub fn bytes(&self, prefix: &[u8]) -> u64 {
        locked(&self.state).counts.get(prefix).map_or(0, |count| count.bytes)
    }

    /// The revision up to which new records have been added.
    #[must_use]
    pub fn revision(&self) -> i64 {
        locked(&self.state).revision
    }

    /// Whether a prefix waits for a scan.
    #[must_use]
    pub fn is_stale(&self, prefix: &[u8]) -> bool {
        locked(&self.state).counts.get(prefix).is_some_and(|count| count.stale.is_some())
    }

    /// The counts of all prefixes with records, in no order.
    #[must_use]
    pub fn all(&self) -> Vec<(Bytes, u64)> {
        let state = locked(&self.state);
        state.counts.iter().map(|(prefix, count)| (prefix.clone(), count.bytes)).collect()
    }

    /// How soon [`step`](Self::step) should run; `None` if all counts are exact.
    #[must_use]
    pub fn urgency(&self) -> Option<Urgency> {
        let state = locked(&self.state);
        let [low, high] = state.queues.each_ref().map(|queue| !queue.is_empty());
        if high || state.search_from.is_some() {
            return Some(Urgency::High);
        }
        low.then_some(Urgency::Low)
    }

    /// Adds the view's new records, in whole revisions. Returns whether `work` was enough for all.
    ///
    /// # Errors
    /// If the backend cannot be read, or the view's read limit is exceeded. Nothing is added then.
    pub fn follow(&self, view: &ReadView, mut work: usize) -> Result<bool> {
        // Read the records without the lock.
        let from = locked(&self.state).revision;
        let mut events = Vec::new();
        let mut last = from;
        let mut to = view.revision;
        if from < to {
            for event in view.all_events(from + 1, to) {
                let event = event?;
                if work == 0 && event.revision.main > last {
                    to = last;
                    break;
                }
                work = work.saturating_sub(work_of(event.kv.len()));
                view.spend(event.kv.len() + size_of_val(&event))?;
                last = event.revision.main;
                events.push(event);
            }
        }

        let state = &mut *locked(&self.state);
        // Another thread may have added some meanwhile.
        let from = state.revision;
        for event in events.iter().filter(|event| event.revision.main > from) {
            let record = if event.kind == EventKind::Put { &event.kv } else { &event.key };
            let is_history = !event.created;
            state.add(&event.key, record.len() as u64 + RECORD_OVERHEAD, is_history);
        }
        state.revision = from.max(to);

        // The compaction may have removed records before they were read, under any prefix.
        if from + 1 < view.compact_revision {
            state.gap_revision = state.gap_revision.max(view.compact_revision);
        }
        let is_new_compaction = view.compact_revision > state.compact_revision;
        if is_new_compaction && view.compact_revision <= state.revision {
            state.compacted(view.compact_revision);
        }
        Ok(to == view.revision)
    }

    /// Continues the most urgent scans. `newest` returns the current view.
    ///
    /// # Errors
    /// If the backend cannot be read.
    pub fn step(&self, newest: &dyn Fn() -> ReadView, mut work: usize) -> Result<()> {
        // Hold the lock until the step ends, so that `set_prefixes` waits for it.
        let _stepping = locked(&self.stepping);

        // Adding no bytes creates a stale count for each prefix that has none yet.
        let search_from = locked(&self.state).search_from.clone();
        if let Some(start) = search_from {
            let keys = newest().index.stored_keys(&start, b"", STEP_KEY_BYTES);
            let is_history = false;
            for key in &keys {
                locked(&self.state).add(key, 0, is_history);
            }
            locked(&self.state).search_from = keys.last().map(|last| [last, &b"\0"[..]].concat());
        }

        while work > 0 {
            let Some((prefix, mut scan)) = locked(&self.state).take_scan() else { break };
            // Taken only now, so that it has the revision at which the scan starts.
            let view = newest();
            let has_more = scan.usage.step_within(&view, &mut work)?;
            locked(&self.state).return_scan(prefix, scan, has_more, view.compact_revision);
            work = work.saturating_sub(1);
        }
        Ok(())
    }
}

impl State {
    /// Adds a record's bytes to each counted prefix of `key`. `is_history` means that the record
    /// supersedes an earlier one, which a compaction can then remove.
    fn add(&mut self, key: &[u8], bytes: u64, is_history: bool) {
        (self.prefixes)(key, &mut |length, urgent_bytes| {
            let prefix = &key[..length];
            let count = match self.counts.get_mut(prefix) {
                Some(count) => count,
                None => {
                    let count = self.counts.entry(Bytes::copy_from_slice(prefix)).or_default();
                    // Until the search has finished, a new prefix may have older records.
                    if self.search_from.is_some() {
                        count.make_stale(prefix, Urgency::High, &mut self.queues);
                    }
                    count
                }
            };

            count.bytes += bytes;
            count.urgent_bytes = urgent_bytes;
            count.has_history |= is_history;
            // The added bytes may have made a waiting scan urgent.
            if count.stale.is_some() {
                count.make_stale(prefix, count.urgency(), &mut self.queues);
            }
        });
    }

    /// Queues a scan for each prefix in which the compaction may have removed records.
    fn compacted(&mut self, revision: i64) {
        let has_gap = self.gap_revision > self.compact_revision;
        let counts = self.counts.iter_mut();
        let mut stale: Vec<_> = counts.filter(|(_, count)| has_gap || count.has_history).collect();
        // The simulator needs the same order of scans in each run.
        stale.sort_unstable_by_key(|(prefix, _)| *prefix);
        for (prefix, count) in stale {
            count.make_stale(prefix, count.urgency(), &mut self.queues);
        }
        self.compact_revision = revision;
    }

    /// Starts or continues the scan of the most urgent prefix.
    fn take_scan(&mut self) -> Option<(Bytes, Box<Scan>)> {
        loop {
            let prefix = self.queues.iter_mut().rev().find_map(VecDeque::pop_front)?;
            let Some(count) = self.counts.get_mut(&prefix) else { continue };
            // A prefix that became urgent is in both queues, and may have been scanned already.
            if count.stale.is_none() {
                continue;
            }
            if let Some(scan) = count.scan.take() {
                return Some((prefix, scan));
            }

            count.has_history = false;
            let usage = UsageScan::total(prefix.clone(), self.revision);
            let scan = Scan { usage, bytes: count.bytes, compact_revision: self.compact_revision };
            return Some((prefix, Box::new(scan)));
        }
    }

    /// `compact_revision` is that of the view that the scan has just read.
    fn return_scan(
        &mut self,
        prefix: Bytes,
        scan: Box<Scan>,
        has_more: bool,
        compact_revision: i64,
    ) {
        let count = self.counts.get_mut(&prefix).expect("the prefixes do not change in a step");
        if has_more {
            count.scan = Some(scan);
            let urgency = count.stale.unwrap_or(Urgency::Low);
            self.queues[urgency as usize].push_back(prefix);
            return;
        }

        // The scan ends at the revision of its start, so keep the bytes that were added since.
        let (total, _) = scan.usage.finish();
        count.bytes = total.live_bytes + total.history_bytes + (count.bytes - scan.bytes);
        count.has_history |=
            total.history_revisions > 0 || compact_revision > scan.compact_revision;
        count.stale = None;

        if count.bytes == 0 {
            self.counts.remove(&prefix);
        } else if self.compact_revision > scan.compact_revision {
            count.make_stale(&prefix, count.urgency(), &mut self.queues);
        }
    }
}

impl Count {
    fn urgency(&self) -> Urgency {
        if self.bytes >= self.urgent_bytes { Urgency::High } else { Urgency::Low }
    }

    fn make_stale(&mut self, prefix: &[u8], urgency: Urgency, queues: &mut Queues) {
        if self.stale < Some(urgency) {
            self.stale = Some(urgency);
            queues[urgency as usize].push_back(Bytes::copy_from_slice(prefix));
        }
    }
}
