//! Detects a stalled WAL writer.
//!
//! Invariant: `waiting` holds the tick at which each unacknowledged append was dispatched, oldest
//! first; appends are acknowledged in that order.

use std::collections::VecDeque;

use super::Raft;
use crate::storage::Storage;

/// Tracks unacknowledged append jobs.
#[derive(Debug, Default)]
pub(crate) struct StallDetector {
    now: u64,
    waiting: VecDeque<u64>,
    /// The tick of the last acknowledgement.
    last_acknowledged: u64,
}

impl StallDetector {
    pub(super) fn tick(&mut self) {
        self.now += 1;
    }

    /// Records the dispatch of an append that will be acknowledged.
    pub(crate) fn dispatched(&mut self) {
        self.waiting.push_back(self.now);
    }

    /// Records the acknowledgement of the oldest append.
    pub(crate) fn acknowledged(&mut self) {
        self.waiting.pop_front();
        self.last_acknowledged = self.now;
    }

    /// The number of ticks that the writer has spent on the oldest pending append; 0 if there is
    /// none. Time spent queued after the previous append does not count, so a slow disk is not
    /// mistaken for a hung one.
    pub(super) fn stalled_ticks(&self) -> u64 {
        self.waiting.front().map_or(0, |at| self.now - self.last_acknowledged.max(*at))
    }
}

impl<S: Storage> Raft<S> {
    /// Whether this member's storage is stalled, so that another member should lead. Always false
    /// for a sole voter, which has no replacement.
    pub(super) fn append_is_stalled(&self) -> bool {
        let voters = &self.tracker.config().voters;
        self.settings.step_down_on_stalled_append
            && self.stall.stalled_ticks() > u64::from(self.settings.election_tick)
            && voters.ids().iter().any(|id| *id != self.id)
    }
}
