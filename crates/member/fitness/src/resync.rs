//! Lets one voter resync at a time, the lowest ID first.
//!
//! A member announces its turn in its status, and then polls. It yields to any request of a lower
//! ID, and waits until no higher ID announces one. Of two members that do, at least one therefore
//! sees the other. A member does not respond during its copy, so its polls prompt the peers to poll
//! it beforehand, and they remember its request.

use std::collections::BTreeMap;
use std::time::Duration;

use env::Monotonic;
use types::MemberId;

use crate::action::Job;
use crate::reason::Reason;
use crate::status::{Fitness, ResyncState};
use crate::step::{FAST_POLL, Since, Step};

/// How long a voter that has left for a resync is waited for. It may never return.
const ABSENCE_MAX: Duration = Duration::from_mins(10);
/// How long it then gets to serve again. A quorum for its new data may need the next resync.
const START_MAX: Duration = Duration::from_secs(10);

#[derive(Clone, Debug, Default)]
pub(crate) struct ResyncOrder {
    /// The voters that resync or want to, and when to stop waiting for each.
    others: BTreeMap<MemberId, Monotonic>,
    /// When a peer prompted a poll, until all voters have been polled.
    prompted_at: Option<Monotonic>,
    /// Since when this member has announced its turn.
    announced: Since,
    has_begun: bool,
}

impl ResyncOrder {
    /// Returns whether this member's resync has begun.
    pub(crate) fn step(&mut self, step: &mut Step<'_>) -> bool {
        self.follow_peers(step);
        if step.own.resync.is_some() {
            step.conclusions.resync = ResyncState::Announced;
            if !self.has_begun {
                let has_turn = self.announce_turn(step);
                if has_turn {
                    self.has_begun = step.start(Job::Resync);
                }
            }
        }
        self.has_begun
    }

    /// Announces its turn, or yields to an earlier voter. Returns whether this member's resync may
    /// begin.
    fn announce_turn(&mut self, step: &mut Step<'_>) -> bool {
        let own = step.own;
        let mut others = self.others.keys().copied();
        // A learner lets every voter go first.
        let earlier = others.clone().find(|id| *id < own.settings.id || !own.is_voter);
        let Some(since) = self.announced.update(step.now, earlier.is_none()) else {
            step.conclusions.resync = ResyncState::Yielding;
            if let Some(other) = earlier {
                step.explain(Reason::ResyncWaits(other));
            }
            return false;
        };

        // Only statuses from after the announcement count, or two members could miss each other's.
        let peers = step.survey(since);
        if !peers.is_complete() {
            return false;
        }
        let ahead = others.find(|id| {
            let peer = peers.voters().find(|peer| peer.id == *id);
            let status = peer.and_then(|peer| peers.status(peer));
            status.is_none_or(|status| status.resync() != ResyncState::Yielding)
        });
        if let Some(other) = ahead {
            step.explain(Reason::ResyncWaits(other));
            return false;
        }
        true
    }

    /// Tracks the voters that resync or want to.
    fn follow_peers(&mut self, step: &mut Step<'_>) {
        let now = step.now;
        let peers = step.peers;
        // Two waiting members would prompt each other without a pause.
        if step.own.is_prompted && step.own.resync.is_none() {
            self.prompted_at = Some(now);
        }
        if let Some(at) = self.prompted_at
            && step.survey(at).is_complete()
        {
            self.prompted_at = None;
        }

        for peer in peers.voters() {
            let Some(status) = peers.status(peer) else { continue };
            if status.resync() != ResyncState::Idle {
                self.others.insert(peer.id, now + ABSENCE_MAX);
            } else if let Some(until) = self.others.get_mut(&peer.id) {
                // Its copy is done. Wait a little longer only while it starts.
                let is_starting = status.rank.fitness() == Fitness::Starting;
                *until = if is_starting { (now + START_MAX).min(*until) } else { now };
            }
        }

        self.others.retain(|id, until| now < *until && peers.all.iter().any(|it| it.id == *id));
        if !self.others.is_empty() {
            step.poll_every(FAST_POLL);
        }
    }
}
