//! When the member's recent batches passed each stage of the pipeline.
//!
//! A request takes no timestamps on its way. Only if it turns out slow, it is followed through these
//! passages. A successful write of keys is found by its raft index. Any other write is taken to be
//! in the first append after its arrival, which is exact on a leader and a lower bound on a
//! follower.

use std::collections::VecDeque;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU8, Ordering};

use env::Monotonic;
use proto::oxetcd::v1::RequestWaits;
use types::locked;

use crate::message::Kind;

/// The passages that are kept of each stage.
const PASSAGES_MAX: usize = 8192;

/// A point that batches pass.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Stage {
    /// Raft handed entries to the WAL thread.
    Appended,
    /// The WAL has synced entries.
    Synced,
    /// Raft handed committed entries to the apply thread.
    Committed,
    /// Entries were applied.
    Applied,
    /// A read index round was confirmed. Its position is the time at which it began.
    Confirmed,
}

/// Which waits of a member's requests are waits for other members.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Role {
    /// None.
    SoleVoter,
    /// The waits for a quorum.
    Leader,
    /// Also the wait until the leader sends a forwarded proposal back, or until there is a leader.
    Follower,
}

/// The times of a request that its transport knows.
#[derive(Clone, Copy)]
pub(crate) struct Span {
    pub(crate) start: Monotonic,
    /// When the result was complete; `end` if that is unknown.
    pub(crate) sending: Monotonic,
    pub(crate) end: Monotonic,
}

#[derive(Clone, Copy)]
struct Passage {
    time: Monotonic,
    position: u64,
}

/// The latest passages of each stage, oldest first.
#[derive(Default)]
pub struct Timeline {
    stages: [Mutex<VecDeque<Passage>>; Stage::Confirmed as usize + 1],
    role: AtomicU8,
}

impl Timeline {
    /// Records that a batch has passed a stage. `position` is the raft index of its last entry.
    pub fn mark(&self, stage: Stage, time: Monotonic, position: u64) {
        let mut passages = locked(&self.stages[stage as usize]);
        if passages.len() == PASSAGES_MAX {
            passages.pop_front();
        }
        passages.push_back(Passage { time, position });
    }

    /// Records the member's current role.
    pub fn set_role(&self, role: Role) {
        self.role.store(role as u8, Ordering::Relaxed);
    }

    fn is(&self, role: Role) -> bool {
        self.role.load(Ordering::Relaxed) == role as u8
    }

    /// The first batch that took `position` past a stage, from the time `from` on.
    fn find(&self, stage: Stage, from: Monotonic, position: u64) -> Option<Passage> {
        let passages = locked(&self.stages[stage as usize]);
        let first = passages.partition_point(|passage| passage.time < from);
        passages.range(first..).find(|passage| passage.position >= position).copied()
    }

    /// Splits a request's time. A stage that it never passed gets all the remaining time.
    pub(crate) fn waits(&self, kind: Kind, span: Span, index: Option<u64>) -> RequestWaits {
        // Each call of `until` returns the time since the previous stage, so the parts add up.
        let mut reached = span.start;
        let mut until = |passage: Option<Passage>| {
            let passed_at = passage.map_or(span.sending, |passage| passage.time);
            let time = passed_at.min(span.sending).max(reached);
            let waited = time.0 - reached.0;
            reached = time;
            waited
        };

        let mut waits = RequestWaits::default();
        let mut applied = None;
        if kind == Kind::Write {
            let appended = self.find(Stage::Appended, span.start, index.unwrap_or(0));
            let entry = index.or(appended.map(|passage| passage.position)).unwrap_or(u64::MAX);
            let passed = |stage| self.find(stage, span.start, entry);
            if self.is(Role::Follower) {
                waits.peers_nanos = until(appended);
            } else {
                waits.queue_nanos = until(appended);
            }

            // A follower applies an entry that a quorum has stored without waiting for its own
            // sync.
            let synced = passed(Stage::Synced);
            let is_ahead = |handed: Passage| synced.is_none_or(|synced| handed.time < synced.time);
            let has_skipped_sync =
                self.is(Role::Follower) && passed(Stage::Committed).is_some_and(is_ahead);
            if !has_skipped_sync {
                waits.fsync_nanos = until(synced);
            }

            if self.is(Role::SoleVoter) {
                waits.queue_nanos += until(passed(Stage::Committed));
            } else {
                waits.peers_nanos += until(passed(Stage::Committed));
            }
            if index.is_some() {
                applied = passed(Stage::Applied);
            }
        } else if kind == Kind::Read && !self.is(Role::SoleVoter) {
            waits.peers_nanos = until(self.find(Stage::Confirmed, span.start, span.start.0));
        }

        waits.apply_nanos = until(applied);
        waits.send_nanos = span.end.0.saturating_sub(reached.0);
        waits
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Two batches, with the entries up to 5 and up to 9, and two read rounds.
    fn timeline(role: Role) -> Timeline {
        let timeline = Timeline::default();
        timeline.set_role(role);
        for (stage, passages) in [
            (Stage::Appended, [(110, 5), (200, 9)]),
            (Stage::Synced, [(190, 5), (500, 9)]),
            (Stage::Committed, [(150, 5), (540, 9)]),
            (Stage::Applied, [(195, 5), (560, 9)]),
            (Stage::Confirmed, [(120, 90), (400, 120)]),
        ] {
            passages.iter().for_each(|&(time, to)| timeline.mark(stage, Monotonic(time), to));
        }
        timeline
    }

    /// Queue, fsync, peers, apply and send of a request that arrived at 100.
    fn waits(role: Role, kind: Kind, index: Option<u64>, [sending, end]: [u64; 2]) -> [u64; 5] {
        let span = Span { start: Monotonic(100), sending: Monotonic(sending), end: Monotonic(end) };
        let it = timeline(role).waits(kind, span, index);
        let waits = [it.queue_nanos, it.fsync_nanos, it.peers_nanos, it.apply_nanos, it.send_nanos];
        assert_eq!(waits.iter().sum::<u64>(), end - 100);
        waits
    }

    #[test]
    fn write_is_followed_by_its_index() {
        assert_eq!(waits(Role::Leader, Kind::Write, Some(7), [600; 2]), [100, 300, 40, 20, 40]);
        assert_eq!(waits(Role::Follower, Kind::Write, Some(7), [600; 2]), [0, 300, 140, 20, 40]);
        // The quorum was faster than the local disk.
        assert_eq!(waits(Role::Leader, Kind::Write, Some(5), [600; 2]), [10, 80, 0, 5, 405]);
        assert_eq!(waits(Role::Follower, Kind::Write, Some(5), [600; 2]), [0, 0, 50, 45, 405]);
    }

    #[test]
    fn canceled_write_was_waiting_at_the_stage_that_it_did_not_pass() {
        assert_eq!(waits(Role::Leader, Kind::Write, None, [170; 2]), [10, 60, 0, 0, 0]);
        assert_eq!(waits(Role::Follower, Kind::Write, None, [105; 2]), [0, 0, 5, 0, 0]);
    }

    #[test]
    fn read_waits_for_the_first_round_that_began_after_it() {
        assert_eq!(waits(Role::Leader, Kind::Read, None, [450, 900]), [0, 0, 300, 50, 450]);
        assert_eq!(waits(Role::SoleVoter, Kind::Read, None, [450; 2]), [0, 0, 0, 350, 0]);
        assert_eq!(waits(Role::Leader, Kind::Other, None, [450; 2]), [0, 0, 0, 350, 0]);
    }

    #[test]
    fn passages_are_bounded() {
        let timeline = Timeline::default();
        (0..3 * PASSAGES_MAX as u64).for_each(|it| timeline.mark(Stage::Synced, Monotonic(it), it));
        assert_eq!(locked(&timeline.stages[Stage::Synced as usize]).capacity(), PASSAGES_MAX);
    }
}
