//! Batches proposals on a busy leader.
//!
//! Each append costs every member a round and a sync. So after a large append, new proposals stay
//! queued until it is committed or a short delay expires, and then share the next append.
//!
//! The caller owns the queue and supplies the time.

use std::time::Duration;

use env::Monotonic;
use types::Index;

/// How long proposals may wait for the previous append to be committed: for each of its entries,
/// and at most, since the quorum may be far away.
const BATCH_DELAY_PER_ENTRY: Duration = Duration::from_micros(250);
const BATCH_DELAY_MAX: Duration = Duration::from_millis(5);
/// After a smaller append the leader is not busy, and proposals do not wait.
const BATCH_ENTRIES_MIN: u32 = 4;

/// Decides how long a leader leaves new proposals in its queue.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ProposalBatching {
    /// The last entry sent to the WAL thread.
    last: Index,
    /// When proposals stop waiting for `last` to be committed.
    deadline: Monotonic,
}

impl ProposalBatching {
    /// Records that `count` entries, up to index `last`, were sent to the WAL thread.
    pub(crate) fn on_append(&mut self, now: Monotonic, last: Index, count: usize) {
        *self = Self { last, deadline: now + batch_delay(count) };
    }

    /// The time until which proposals stay queued; `None` if they need not wait. `leads_others` is
    /// false on a follower and on a sole voter.
    pub(crate) fn held_until(
        &self,
        now: Monotonic,
        leads_others: bool,
        committed: Index,
    ) -> Option<Monotonic> {
        (leads_others && committed < self.last && now < self.deadline).then_some(self.deadline)
    }
}

/// The longest that proposals wait for the commit of an append of this many entries.
fn batch_delay(entries: usize) -> Duration {
    match u32::try_from(entries).unwrap_or(u32::MAX) {
        ..BATCH_ENTRIES_MIN => Duration::ZERO,
        entries => BATCH_DELAY_PER_ENTRY.saturating_mul(entries).min(BATCH_DELAY_MAX),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(micros: u64) -> Monotonic {
        Monotonic::default() + Duration::from_micros(micros)
    }

    /// The state after an append at time 0 of `count` entries, up to index 100.
    fn after_append(count: usize) -> ProposalBatching {
        let mut batching = ProposalBatching::default();
        batching.on_append(at(0), Index(100), count);
        batching
    }

    #[test]
    fn delay_starts_at_four_entries_and_is_capped() {
        let held = |count| after_append(count).held_until(at(0), true, Index(0));
        assert_eq!([1, 3].map(held), [None, None]);
        assert_eq!([4, 19].map(held), [Some(at(1000)), Some(at(4750))]);
        assert_eq!([20, 21, usize::MAX].map(held), [Some(at(5000)); 3]);
    }

    #[test]
    fn commit_or_deadline_releases_proposals() {
        let batching = after_append(4);
        assert_eq!(batching.held_until(at(999), true, Index(99)), Some(at(1000)));
        assert_eq!(batching.held_until(at(999), true, Index(100)), None);
        assert_eq!(batching.held_until(at(1000), true, Index(99)), None);
    }

    #[test]
    fn only_a_leader_of_other_voters_holds_proposals() {
        assert_eq!(after_append(20).held_until(at(0), false, Index(0)), None);
    }

    #[test]
    fn next_append_replaces_the_deadline() {
        let mut batching = after_append(20);
        batching.on_append(at(10), Index(101), 1);
        assert_eq!(batching.held_until(at(10), true, Index(0)), None);
    }
}
