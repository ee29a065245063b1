//! When the entries that are not uploaded yet were applied.
//!
//! Entries carry no time, so the member's state is sampled. A long outage of the store costs
//! precision, never more than [`SAMPLES_MAX`] samples of memory.

use std::collections::VecDeque;

use types::{Index, Term};
use wal::EntryId;

/// 4.5 hours of writes at the usual interval, in 3 MiB.
const SAMPLES_MAX: usize = 1 << 16;

/// The member's last applied entry, as read at `time_ms`.
#[derive(Clone, Copy)]
pub struct Applied {
    pub index: u64,
    pub term: u64,
    pub revision: i64,
    pub time_ms: u64,
}

/// The member's state at one time. Times are milliseconds since 1970.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Sample {
    /// The last applied entry.
    pub index: u64,
    pub term: u64,
    pub revision: i64,
    /// A time by which that entry was applied.
    pub time_ms: u64,
    /// No entry after the index `from` was applied at `since_ms`.
    pub from: u64,
    pub since_ms: u64,
}

impl Sample {
    pub const fn entry(&self) -> EntryId {
        EntryId { index: Index(self.index), term: Term(self.term) }
    }
}

/// The samples at which the state had changed, in index order.
#[derive(Default)]
pub struct Marks {
    samples: VecDeque<Sample>,
    /// The last time at which the member is known to have had the cluster's state.
    current_ms: u64,
}

impl Marks {
    /// Adds a state, and returns the newest sample. A member that may lag is not `is_current`: the
    /// cluster may have applied its next entries already.
    pub fn record(&mut self, state: Applied, is_current: bool) -> Sample {
        let Applied { index, term, revision, time_ms } = state;
        let last = self.samples.back().copied();
        // The clock can step back, but the times of samples must not decrease.
        let time_ms = time_ms.max(self.current_ms).max(last.map_or(0, |it| it.time_ms));
        let from = last.map_or(index, |last| last.index);
        let sample = Sample { index, term, revision, time_ms, from, since_ms: self.current_ms };
        if is_current {
            self.current_ms = time_ms;
        }

        // Nothing was applied since the last sample.
        if let Some(last) = last.filter(|last| last.index >= index) {
            return last;
        }
        if self.samples.len() == SAMPLES_MAX {
            self.merge_pairs();
        }
        self.samples.push_back(sample);
        sample
    }

    /// Dates the samples by a clock that was set forward by `shift_ms`.
    pub fn shift(&mut self, shift_ms: i64) {
        let times = self.samples.iter_mut().flat_map(|it| [&mut it.time_ms, &mut it.since_ms]);
        // Zero stands for an unknown time.
        for time_ms in times.chain([&mut self.current_ms]).filter(|it| **it != 0) {
            *time_ms = time_ms.saturating_add_signed(shift_ms);
        }
    }

    fn merge_pairs(&mut self) {
        let pairs = self.samples.make_contiguous().as_chunks().0.iter();
        let merge = |[first, second]: &[Sample; 2]| Sample {
            from: first.from,
            since_ms: first.since_ms,
            ..*second
        };
        self.samples = pairs.map(merge).collect();
    }

    /// Forgets the samples through `index`, except for the newest of all.
    pub fn forget_through(&mut self, index: u64) {
        let count = self.samples.partition_point(|sample| sample.index <= index);
        self.samples.drain(..count.min(self.samples.len().saturating_sub(1)));
    }

    /// The samples after the index `after`, through the index `last`.
    pub fn between(&self, after: u64, last: u64) -> Vec<Sample> {
        self.samples.iter().filter(|it| after < it.index && it.index <= last).copied().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(marks: &mut Marks, index: u64, time_ms: u64, is_current: bool) -> (u64, u64, u64) {
        let sample = marks.record(Applied { index, term: 0, revision: 0, time_ms }, is_current);
        (sample.from, sample.since_ms, sample.time_ms)
    }

    #[test]
    fn an_entry_lies_between_the_last_idle_sample_and_its_own() {
        let marks = &mut Marks::default();
        assert_eq!(record(marks, 5, 100, true), (5, 0, 100));
        assert_eq!(record(marks, 5, 200, true), (5, 0, 100));
        assert_eq!(record(marks, 9, 300, true), (5, 200, 300));
        assert_eq!(marks.between(5, 9).len(), 1);
    }

    #[test]
    fn a_lagging_member_does_not_narrow_the_time() {
        let marks = &mut Marks::default();
        record(marks, 5, 100, true);
        record(marks, 5, 5000, false);
        assert_eq!(record(marks, 7, 6000, false), (5, 100, 6000));
        assert_eq!(record(marks, 9, 7000, true), (7, 100, 7000));
    }

    #[test]
    fn times_never_decrease() {
        let marks = &mut Marks::default();
        record(marks, 5, 900, true);
        assert_eq!(record(marks, 6, 100, true), (5, 900, 900));
    }

    #[test]
    fn a_long_outage_merges_samples_and_leaves_no_entry_out() {
        let marks = &mut Marks::default();
        let last = 3 * SAMPLES_MAX as u64;
        (1..=last).for_each(|index| _ = record(marks, index, index * 10, true));
        let samples = marks.between(0, last);
        assert!(samples.len() <= SAMPLES_MAX);
        let adjoins =
            |pair: &[Sample]| (pair[0].index, pair[0].time_ms) == (pair[1].from, pair[1].since_ms);
        assert!(samples.windows(2).all(adjoins));
        marks.forget_through(last);
        assert_eq!(marks.between(0, last), samples[samples.len() - 1..]);
    }
}
