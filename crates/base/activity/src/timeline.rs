//! When the member's recent batches passed each stage of the pipeline.
//!
//! A request takes no timestamps on its way. Only if it turns out slow, it is followed through these
//! passages. A successful write of keys is found by its raft index. Any other write is taken to be
//! in the first append after its arrival, which is exact on a leader and a lower bound on a
//! follower.

use std::collections::VecDeque;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};
use std::time::Duration;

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

/// A stretch of time on one clock.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
#[allow(missing_docs)]
pub struct Period {
    pub start: Monotonic,
    pub end: Monotonic,
}

impl Period {
    /// The period of this length that ends at `end`.
    pub const fn before(end: Monotonic, length: Duration) -> Self {
        Self { start: Monotonic(end.0.saturating_sub(length.as_nanos() as u64)), end }
    }

    pub(crate) const fn nanos(self) -> u64 {
        self.end.0.saturating_sub(self.start.0)
    }

    pub(crate) fn overlap(self, other: Self) -> u64 {
        Self { start: self.start.max(other.start), end: self.end.min(other.end) }.nanos()
    }

    pub(crate) fn covers_half_of(self, other: Self) -> bool {
        self.overlap(other) > other.nanos() / 2
    }
}

/// What a request waits for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Wait {
    Queue,
    /// The leader, to send a forwarded proposal back.
    Forward,
    Fsync,
    Commit,
    ReadIndex,
    Apply,
    Send,
}

impl Wait {
    pub(crate) const fn is_for_peers(self) -> bool {
        matches!(self, Self::Forward | Self::Commit | Self::ReadIndex)
    }
}

/// The longest part of a request's time.
#[derive(Clone, Copy)]
pub(crate) struct LongestWait {
    pub(crate) wait: Wait,
    pub(crate) period: Period,
    /// From here on, the request depended on no other work.
    pub(crate) blocked_until: Monotonic,
    pub(crate) role: Role,
    /// The leader, or the follower that completed the quorum; zero if unknown.
    pub(crate) peer: u64,
}

#[derive(Clone, Copy)]
pub(crate) struct Passage {
    time: Monotonic,
    position: u64,
    /// See [`Timeline::set_role`].
    peer: u64,
}

/// The latest passages of each stage, in the order of both their times and their positions.
#[derive(Default)]
pub struct Timeline {
    stages: [Mutex<VecDeque<Passage>>; Stage::Confirmed as usize + 1],
    role: AtomicU8,
    peer: AtomicU64,
}

impl Timeline {
    /// Records that a batch has passed a stage. `position` is the raft index of its last entry.
    pub fn mark(&self, stage: Stage, time: Monotonic, position: u64) {
        let mut passages = locked(&self.stages[stage as usize]);
        if passages.len() == PASSAGES_MAX {
            passages.pop_front();
        }

        // A new leader can overwrite entries, which then pass again.
        let overwritten = passages.iter_mut().rev().take_while(|it| it.position > position);
        overwritten.for_each(|it| it.position = position);

        passages.push_back(Passage { time, position, peer: self.peer.load(Ordering::Relaxed) });
    }

    /// Records the member's current role, and the ID of the member that moves the next batches: the
    /// leader, or the follower that completes a quorum. Zero is unknown.
    pub fn set_role(&self, role: Role, peer: u64) {
        self.peer.store(peer, Ordering::Relaxed);
        self.role.store(role as u8, Ordering::Relaxed);
    }

    fn is(&self, role: Role) -> bool {
        self.role.load(Ordering::Relaxed) == role as u8
    }

    /// The first batch that took `position` past a stage, from the time `from` on.
    pub(crate) fn find(&self, stage: Stage, from: Monotonic, position: u64) -> Option<Passage> {
        let passages = locked(&self.stages[stage as usize]);
        // In an overload every request is slow, so a scan of its batches would deepen the overload.
        let first = passages.partition_point(|it| it.time < from || it.position < position);
        passages.get(first).copied()
    }

    /// The last position that had passed a stage at `time`.
    fn position_at(&self, stage: Stage, time: Monotonic) -> Option<u64> {
        let passages = locked(&self.stages[stage as usize]);
        let last = passages.partition_point(|passage| passage.time <= time).checked_sub(1)?;
        Some(passages[last].position)
    }

    /// Adds up the parts of a request's time.
    pub(crate) fn waits(&self, kind: Kind, span: Span, index: Option<u64>) -> RequestWaits {
        let mut waits = RequestWaits::default();
        for (wait, period, _) in self.split(kind, span, index) {
            *match wait {
                Wait::Queue => &mut waits.queue_nanos,
                Wait::Fsync => &mut waits.fsync_nanos,
                Wait::Forward | Wait::Commit | Wait::ReadIndex => &mut waits.peers_nanos,
                Wait::Apply => &mut waits.apply_nanos,
                Wait::Send => &mut waits.send_nanos,
            } += period.nanos();
        }
        waits
    }

    pub(crate) fn longest(&self, kind: Kind, span: Span, index: Option<u64>) -> LongestWait {
        let parts = self.split(kind, span, index).into_iter();
        let longest = parts.max_by_key(|(_, period, _)| period.nanos());
        let (wait, period, peer) = longest.expect("every request has a part");

        let blocked_until = match (kind, wait) {
            (Kind::Read, Wait::Apply) => self.caught_up(period).unwrap_or(period.start),
            (Kind::Read | Kind::Write, _) => period.end,
            // A serializable read, for example, waits for no entry.
            (Kind::Other | Kind::Blocking, _) => period.start,
        };
        let role = [Role::SoleVoter, Role::Leader].into_iter().find(|role| self.is(*role));
        let role = role.unwrap_or(Role::Follower);
        let peer = if role == Role::Follower { self.peer.load(Ordering::Relaxed) } else { peer };
        LongestWait { wait, period, blocked_until, role, peer }
    }

    /// When the entries that were committed at the start of `period` were applied; `None` if they
    /// already were. The rest of a read's time is its own execution.
    fn caught_up(&self, period: Period) -> Option<Monotonic> {
        let committed = self.position_at(Stage::Committed, period.start)?;
        self.position_at(Stage::Applied, period.start).filter(|applied| *applied < committed)?;
        Some(self.find(Stage::Applied, period.start, committed).map_or(period.end, |it| it.time))
    }

    /// Splits a request's time into parts, each with the peer that ended it. A stage that the
    /// request never passed gets all the remaining time.
    fn split(&self, kind: Kind, span: Span, index: Option<u64>) -> Vec<(Wait, Period, u64)> {
        // Each part begins where the previous one ends, so they add up.
        let mut parts = Vec::with_capacity(5);
        let mut reached = span.start;
        let mut until = |wait, passage: Option<Passage>| {
            let end =
                passage.map_or(span.sending, |passage| passage.time).min(span.sending).max(reached);
            let peer = passage.filter(|it| it.time <= end).map_or(0, |it| it.peer);
            parts.push((wait, Period { start: reached, end }, peer));
            reached = end;
        };

        let mut applied = None;
        if kind == Kind::Write {
            let appended = self.find(Stage::Appended, span.start, index.unwrap_or(0));
            let entry = index.or(appended.map(|passage| passage.position)).unwrap_or(u64::MAX);
            let passed = |stage| self.find(stage, span.start, entry);
            until(if self.is(Role::Follower) { Wait::Forward } else { Wait::Queue }, appended);

            // A follower applies an entry that a quorum has stored without waiting for its own
            // sync.
            let synced = passed(Stage::Synced);
            let is_ahead = |handed: Passage| synced.is_none_or(|synced| handed.time < synced.time);
            let has_skipped_sync =
                self.is(Role::Follower) && passed(Stage::Committed).is_some_and(is_ahead);
            if !has_skipped_sync {
                until(Wait::Fsync, synced);
            }

            let commit = if self.is(Role::SoleVoter) { Wait::Queue } else { Wait::Commit };
            until(commit, passed(Stage::Committed));
            if index.is_some() {
                applied = passed(Stage::Applied);
            }
        } else if kind == Kind::Read && !self.is(Role::SoleVoter) {
            until(Wait::ReadIndex, self.find(Stage::Confirmed, span.start, span.start.0));
        }

        until(Wait::Apply, applied);
        parts.push((Wait::Send, Period { start: reached, end: span.end }, 0));
        parts
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Two batches, with the entries up to 5 and up to 9, and two read rounds.
    fn timeline(role: Role) -> Timeline {
        let timeline = Timeline::default();
        timeline.set_role(role, 1);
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
    fn write_is_not_taken_for_an_overwritten_entry_of_its_index() {
        let timeline = Timeline::default();
        for (time, to) in [(110, 5), (120, 9), (130, 12), (140, 6), (150, 8)] {
            timeline.mark(Stage::Appended, Monotonic(time), to);
        }
        let time = |index| Some(timeline.find(Stage::Appended, Monotonic(100), index)?.time.0);
        assert_eq!([5, 8, 9].map(time), [Some(110), Some(150), None]);
    }

    #[test]
    fn passages_are_bounded() {
        let timeline = Timeline::default();
        (0..3 * PASSAGES_MAX as u64).for_each(|it| timeline.mark(Stage::Synced, Monotonic(it), it));
        assert_eq!(locked(&timeline.stages[Stage::Synced as usize]).capacity(), PASSAGES_MAX);
    }
}
