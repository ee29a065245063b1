//! The lagging watchers of one stream, and their positions. A position is the first revision that
//! a watcher has not passed.
//!
//! Watchers at the same position form a *cohort*. A scan advances whole cohorts, and merges those
//! that it has passed. So it visits only the watchers that have events, however many others lag.
//!
//! But a single revision can have events for far more watchers than the stream has room for. Each
//! step would then match them all to serve a few. Such a stream is *crowded*, and a step takes only
//! a group of its watchers.
//!
//! Invariants: no cohort is empty; an `indexed` watcher is in the [scan index](crate::scan_index);
//! a crowded stream has no `indexed` watcher.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use crate::id_map::IdMap;

/// The watchers that are neither synced nor paused.
#[derive(Debug, Default)]
pub(crate) struct Lagging {
    /// By position.
    cohorts: BTreeMap<i64, Cohort>,
    /// The position of each cohort, by its number.
    positions: IdMap<u64, i64>,
    /// The number of each watcher's cohort.
    numbers: IdMap<u64, u64>,
    next_number: u64,
    /// While the stream is crowded, the most changes that its scans have found in one revision.
    crowding: Option<usize>,
}

/// Watchers at the same position.
#[derive(Debug)]
struct Cohort {
    /// Stays the same when the cohort advances.
    number: u64,
    indexed: BTreeSet<u64>,
    /// The other watchers. A scan must add them to its index when the cohort joins.
    unindexed: BTreeSet<u64>,
}

impl Cohort {
    fn len(&self) -> usize {
        self.indexed.len() + self.unindexed.len()
    }

    fn ids(&self) -> impl Iterator<Item = u64> {
        self.indexed.iter().chain(&self.unindexed).copied()
    }
}

impl Lagging {
    pub(crate) fn len(&self) -> usize {
        self.numbers.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.numbers.is_empty()
    }

    /// The position of a watcher; `None` if it does not lag.
    pub(crate) fn position(&self, id: u64) -> Option<i64> {
        count_visits(1);
        self.numbers.get(&id).map(|number| self.positions[number])
    }

    /// The first position from `from` on at which there is a watcher.
    pub(crate) fn first_position(&self, from: i64) -> Option<i64> {
        count_visits(1);
        self.cohorts.range(from..).next().map(|(position, _)| *position)
    }

    /// The positions from `from` on, ascending, with their watchers.
    pub(crate) fn watchers(&self, from: i64) -> impl Iterator<Item = (i64, u64)> {
        let cohorts = self.cohorts.range(from..);
        let watchers = cohorts.flat_map(|(at, cohort)| cohort.ids().map(|id| (*at, id)));
        watchers.inspect(|_| count_visits(1))
    }

    /// The number of watchers at each position from `from` on.
    pub(crate) fn cohort_sizes(&self, from: i64) -> impl Iterator<Item = usize> {
        self.cohorts.range(from..).map(|(_, cohort)| cohort.len()).inspect(|_| count_visits(1))
    }

    /// Adds a watcher at `position`, or moves it there.
    pub(crate) fn insert(&mut self, id: u64, position: i64) {
        self.leave_cohort(id);

        let cohort = self.cohorts.entry(position).or_insert_with(|| {
            let number = self.next_number;
            self.next_number += 1;
            self.positions.insert(number, position);
            Cohort { number, indexed: BTreeSet::new(), unindexed: BTreeSet::new() }
        });
        cohort.unindexed.insert(id);
        self.numbers.insert(id, cohort.number);
    }

    /// Removes a watcher, and returns its position; `None` if it does not lag.
    pub(crate) fn remove(&mut self, id: u64) -> Option<i64> {
        let position = self.leave_cohort(id)?;
        // The hash maps would keep their memory for as long as the stream is open.
        if self.is_empty() {
            *self = Self::default();
        }
        Some(position)
    }

    fn leave_cohort(&mut self, id: u64) -> Option<i64> {
        count_visits(1);
        let number = self.numbers.remove(&id)?;
        let position = self.positions[&number];
        let cohort = self.cohorts.get_mut(&position).expect("a watcher's cohort exists");
        if !cohort.indexed.remove(&id) {
            cohort.unindexed.remove(&id);
        }

        if cohort.len() == 0 {
            self.cohorts.remove(&position);
            self.positions.remove(&number);
        }
        Some(position)
    }

    /// Moves the watchers whose positions are in `passed` to the end of that range.
    pub(crate) fn advance(&mut self, passed: RangeInclusive<i64>) {
        let end = *passed.end();
        let mut merged = None;
        while let Some(position) = self.first_position(*passed.start()).filter(|at| *at <= end) {
            let cohort = self.cohorts.remove(&position).expect("the position has a cohort");
            merged = Some(match merged {
                Some(earlier) => self.merge(earlier, cohort),
                None => cohort,
            });
        }

        if let Some(cohort) = merged {
            self.positions.insert(cohort.number, end);
            self.cohorts.insert(end, cohort);
        }
    }

    /// Only the watchers of the smaller cohort move, so none moves more than log(n) times.
    fn merge(&mut self, one: Cohort, other: Cohort) -> Cohort {
        let (mut larger, smaller) =
            if one.len() >= other.len() { (one, other) } else { (other, one) };
        count_visits(smaller.len());
        self.positions.remove(&smaller.number);
        self.numbers.extend(smaller.ids().map(|id| (id, larger.number)));

        larger.indexed.extend(smaller.indexed);
        larger.unindexed.extend(smaller.unindexed);
        larger
    }

    /// Calls `add` with each watcher at `position` that the scan index may lack. Returns the number
    /// of all watchers there.
    pub(crate) fn index_cohort(&mut self, position: i64, mut add: impl FnMut(u64)) -> usize {
        let cohort = self.cohorts.get_mut(&position).expect("the position has a cohort");
        count_visits(cohort.unindexed.len());
        for id in std::mem::take(&mut cohort.unindexed) {
            add(id);
            cohort.indexed.insert(id);
        }
        cohort.len()
    }

    /// Records that a watcher has left the scan index.
    pub(crate) fn unindex(&mut self, id: u64) {
        let position = self.position(id).expect("an indexed watcher lags");
        let cohort = self.cohorts.get_mut(&position).expect("a watcher's cohort exists");
        cohort.indexed.remove(&id);
        cohort.unindexed.insert(id);
    }

    pub(crate) const fn is_crowded(&self) -> bool {
        self.crowding.is_some()
    }

    /// The most changes in one revision that the scans of a crowded stream have found, or else 0.
    pub(crate) fn widest_revision(&self) -> usize {
        self.crowding.unwrap_or(0)
    }

    /// Makes the stream crowded, or keeps it so, after a revision with that many `changes`. Calls
    /// `evict` with each watcher that may still be in the scan index.
    pub(crate) fn crowd(&mut self, changes: usize, mut evict: impl FnMut(u64)) {
        if !self.is_crowded() {
            count_visits(self.len());
            for cohort in self.cohorts.values_mut() {
                cohort.unindexed.append(&mut cohort.indexed);
                cohort.ids().for_each(&mut evict);
            }
        }
        self.crowding = Some(self.widest_revision().max(changes));
    }

    /// Ends the crowding.
    pub(crate) const fn uncrowd(&mut self) {
        self.crowding = None;
    }
}

#[cfg(test)]
thread_local! {
    /// How often this test has visited a lagging watcher or a cohort.
    pub(crate) static VISITS: std::cell::Cell<usize> = const { std::cell::Cell::new(0) };
}

#[cfg(test)]
fn count_visits(count: usize) {
    VISITS.set(VISITS.get() + count);
}

#[cfg(not(test))]
const fn count_visits(_: usize) {}
