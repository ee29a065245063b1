//! How a member reacts to slow storage, which may be slow on all members at once.
//!
//! - A leader whose storage stalls steps down only if the other voters would do better: they form a
//!   quorum, have recently been much faster, and store a probe entry that the leader cannot.
//! - A member with slow storage gives its peers more time. A vote waits for two syncs in a row, and
//!   Go etcd sends nothing while it syncs.
//!
//! All times are in ticks. Invariant: appends are acknowledged in the order of their dispatch.

use std::collections::VecDeque;

use proto::raftpb::Entry;
use types::{Index, MemberId};

use super::Raft;
use crate::NONE;
use crate::storage::Storage;
use crate::tracker::ProgressState;

/// How many times faster the other voters must be. On equal disks, an append that waits for another
/// sync and starts a WAL segment takes four times as long as one that does neither.
const FASTER_FACTOR: u64 = 5;
/// For how many election timeouts the other voters' lag is remembered.
const LAG_MEMORY: u64 = 3;
/// The longest grace period after a slow append, in election timeouts.
const GRACE_MAX: u64 = 4;
/// How many quorum checks in a row a leader with slow storage may fail.
const FAILED_CHECKS_MAX: u32 = 5;
/// The most samples in `LeaderStall::unreplicated`. Further entries join the last sample.
const SAMPLES_MAX: usize = 1024;

/// Times this member's append jobs.
#[derive(Debug, Default)]
pub(crate) struct StallDetector {
    now: u64,
    /// When each unacknowledged append was dispatched, oldest first.
    waiting: VecDeque<u64>,
    /// When the writer last finished an append, and so could begin the next.
    last_acknowledged: u64,
    /// The length and the end of the grace period that follows a slow append.
    grace: u64,
    grace_end: u64,
    pub(super) leader: LeaderStall,
}

/// The state of one leadership.
#[derive(Debug, Default)]
pub(super) struct LeaderStall {
    /// Earlier ticks, each with the log's last index at that time, until the other voters have
    /// stored that entry.
    unreplicated: VecDeque<(u64, Index)>,
    /// Recent ticks, each with the age of the oldest unreplicated entry at that time.
    lags: VecDeque<(u64, u64)>,
    /// The empty entry that tests the other voters during this stall.
    probe: Option<Index>,
    /// The quorum checks in a row that found no active quorum.
    failed_checks: u32,
}

impl LeaderStall {
    /// Samples how long the other voters take to store an entry. `last` is the log's last index,
    /// `stored` is the last that they hold, and lags are remembered for `memory` ticks.
    fn sample(&mut self, now: u64, last: Index, stored: Index, memory: u64) {
        let is_full = self.unreplicated.len() >= SAMPLES_MAX;
        match self.unreplicated.back_mut() {
            Some((_, index)) if is_full || *index == last => *index = last,
            _ => self.unreplicated.push_back((now, last)),
        }

        // Drop the samples that the others have stored, and the lags that are too old.
        while self.unreplicated.pop_front_if(|(_, index)| *index <= stored).is_some() {}
        while self.lags.pop_front_if(|(at, _)| now - *at > memory).is_some() {}
        if let Some((oldest, _)) = self.unreplicated.front() {
            self.lags.push_back((now, now - oldest));
        }
    }

    fn worst_lag(&self) -> u64 {
        self.lags.iter().map(|(_, lag)| *lag).max().unwrap_or(0)
    }
}

impl StallDetector {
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
    /// Advances the time. An append that takes over half an election timeout starts a grace period,
    /// in which an equally slow peer can finish its current sync and one more.
    pub(super) fn tick_stall(&mut self) {
        let stall = &mut self.stall;
        let election = u64::from(self.settings.election_tick);
        stall.now += 1;
        env::planted!("slow-votes-time-out", { return });

        let stalled = stall.stalled_ticks();
        if self.settings.step_down_on_stalled_append && stalled > election / 2 {
            stall.grace = (2 * stalled).min(GRACE_MAX * election);
            stall.grace_end = stall.grace_end.max(stall.now + stall.grace);
        }
    }

    /// Whether a campaign must wait for the grace period, and then for the random part of the
    /// election timeout.
    pub(super) fn defers_campaign(&self) -> bool {
        let election = u64::from(self.settings.election_tick);
        let random = u64::from(self.randomized_election_timeout).saturating_sub(election);
        // Without pre-vote, members that campaign within one sync of each other split the vote.
        let scale = if self.settings.pre_vote { 1 } else { 3 * self.stall.grace / election };
        self.stall.now < self.stall.grace_end + random * scale
    }

    /// Counts the quorum check that is due if it would fail, and otherwise resets the count.
    pub(super) fn count_quorum_check(&mut self) {
        let failed = &mut self.stall.leader.failed_checks;
        *failed = if self.tracker.quorum_active() { 0 } else { *failed + 1 };
    }

    /// Whether the leader skips the quorum check that was just counted. In the grace period, it
    /// skips up to [`FAILED_CHECKS_MAX`] failing checks in a row.
    pub(super) fn defers_quorum_check(&self) -> bool {
        let failed = self.stall.leader.failed_checks;
        (1..=FAILED_CHECKS_MAX).contains(&failed) && self.stall.now < self.stall.grace_end
    }

    /// Whether this member's storage has been stalled for more than an election timeout. Always
    /// false for a sole voter, which has no replacement.
    pub(super) fn append_is_stalled(&self) -> bool {
        let voters = &self.tracker.config().voters;
        self.settings.step_down_on_stalled_append
            && self.stall.stalled_ticks() > u64::from(self.settings.election_tick)
            && voters.ids().iter().any(|id| *id != self.id)
    }

    /// Compares the leader's storage with the other voters', once per tick. Returns true if the
    /// leader should step down.
    pub(super) fn check_stalled_leader(&mut self) -> bool {
        env::planted!("stalled-leader-always-yields", { return self.append_is_stalled() });
        if !self.settings.step_down_on_stalled_append {
            return false;
        }

        let election = u64::from(self.settings.election_tick);
        let stalled = self.stall.stalled_ticks();
        let stored = self.stored_by_others();
        let leader = &mut self.stall.leader;
        leader.sample(self.stall.now, self.log.last_index(), stored, LAG_MEMORY * election);

        // Stepping down does not help if the stall is short, or if the others are slow too.
        if stalled < election || stalled <= FASTER_FACTOR * leader.worst_lag() {
            leader.probe = None;
            return false;
        }
        if let Some(probe) = leader.probe {
            return stored >= probe;
        }

        // The others may have stored the last entry just before their own disks stalled, so test
        // them with a new one. During a transfer the log must not grow.
        if self.lead_transferee != NONE {
            return false;
        }
        let is_appended = self.append_entries(vec![Entry::default()]);
        if is_appended {
            self.stall.leader.probe = Some(self.log.last_index());
            self.broadcast_append();
        }
        false
    }

    /// Makes the voter with the longest log campaign now, so that the cluster does not wait for an
    /// election timeout after this leader steps down.
    pub(super) fn name_successor(&mut self) {
        let others = self.tracker.config().voters.ids().into_iter().filter(|id| *id != self.id);
        let matched = |id: &MemberId| self.tracker.get(*id).map(|progress| progress.matched);
        if let Some(best) = others.max_by_key(matched) {
            self.send_timeout_now(best);
        }
    }

    /// The highest index that a quorum has stored without the leader. A follower that waits for the
    /// leader's storage, for a snapshot or evicted entries, counts like the best follower, which
    /// could supply it instead.
    fn stored_by_others(&self) -> Index {
        let other_voter = |id: MemberId| {
            self.tracker.get(id).filter(|progress| id != self.id && !progress.is_learner)
        };
        let others = self.tracker.progress().keys().filter_map(|id| other_voter(*id));
        let best = others.map(|progress| progress.matched).max();

        self.tracker.config().voters.committed_index(|id| {
            let progress = other_voter(id)?;
            let is_waiting =
                progress.state == ProgressState::Snapshot || self.log_reads.is_awaited_by(id);
            if is_waiting { best } else { Some(progress.matched) }
        })
    }
}

#[cfg(test)]
#[path = "stall_test.rs"]
mod tests;
