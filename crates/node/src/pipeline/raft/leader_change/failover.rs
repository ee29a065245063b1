//! Fast failover: a follower whose leader was removed, or seems to have exited, does not wait for
//! the election timeout. It forgets the leader, so that it grants pre-votes, and campaigns in its turn.
//!
//! The suspicion may be wrong, so this requires pre-vote. Members that still hear from the leader
//! ignore a pre-vote, and the leader's next message ends the campaigns. The leader is therefore
//! replaced only if a quorum has lost it.

use std::time::Duration;

use env::Monotonic;
use proto::raftpb::{Message, MessageType};
use raft::{MemoryStorage, RawNode, Role};
use types::{Index, MemberId, Term};

/// The wait before the first turn, for the other followers to notice the exit too.
const FIRST_TURN: Duration = Duration::from_millis(10);

/// Schedules a follower's campaigns after its leader's exit.
#[derive(Debug)]
pub struct Failover {
    /// The time between the turns of two voters.
    stagger: Duration,
    /// For how long a follower campaigns in turns. Go members ignore it for an election timeout.
    period: Duration,
    campaigns: Option<Campaigns>,
    /// The last member that was removed while it led.
    removed: Option<MemberId>,
}

/// The campaigns against the leader of one term.
#[derive(Debug)]
struct Campaigns {
    term: Term,
    /// `None` while this member is a candidate, and once it has yielded to another.
    next: Option<Monotonic>,
    /// This member's position among the voters that take turns, and their number.
    turn: u32,
    turns: u32,
    stagger: Duration,
    end: Monotonic,
}

impl Campaigns {
    /// Returns whether the campaigns go on in raft's term. Followers that start at different times can
    /// split the vote. The losers then take turns again, twice as far apart.
    fn follow_term(&mut self, now: Monotonic, raw: &RawNode<MemoryStorage>) -> bool {
        if self.term == raw.term() {
            return true;
        }
        let state = raw.soft_state();
        if state.lead != MemberId(0) || raw.hard_state().vote != raw.status().id.get() {
            return false;
        }
        self.next = None;
        if state.role == Role::Follower {
            (self.term, self.stagger) = (raw.term(), 2 * self.stagger);
            self.next = Some(now + self.stagger * (self.turn + 1));
        }
        true
    }
}

impl Failover {
    /// Creates the state for a member with this heartbeat interval and election timeout.
    #[must_use]
    pub fn new(tick: Duration, election: Duration) -> Self {
        Self { stagger: tick / 2, period: 2 * election, campaigns: None, removed: None }
    }

    /// When the next campaign is due.
    pub(crate) fn due(&self) -> Option<Monotonic> {
        self.campaigns.as_ref()?.next
    }

    /// Handles the apparent exit of a peer. The transport repeats its report, because a message
    /// that was still queued restores the leader.
    pub(crate) fn on_exit(
        &mut self,
        now: Monotonic,
        peer: MemberId,
        raw: &mut RawNode<MemoryStorage>,
    ) {
        if self.replace(now, peer, raw) {
            env::cover!("raft: the leader's exit is noticed");
            tracing::warn!("leader-member-id" = %peer,
                "the leader closed its streams and refuses connections; starting an early pre-vote");
        }
    }

    /// Handles the applied removal of the leader, which keeps running for a while.
    pub(crate) const fn on_removal(&mut self, leader: MemberId) {
        self.removed = Some(leader);
    }

    /// Forgets `peer` if it leads. Returns whether that has started campaigns.
    fn replace(
        &mut self,
        now: Monotonic,
        peer: MemberId,
        raw: &mut RawNode<MemoryStorage>,
    ) -> bool {
        let state = raw.soft_state();
        if state.role != Role::Follower || state.lead != peer {
            return false;
        }
        raw.forget_leader();
        let term = raw.term();
        if !raw.is_voter() || self.campaigns.as_ref().is_some_and(|it| it.term == term) {
            return false;
        }
        let me = raw.status().id;
        let others = raw.config().voters.ids().into_iter().filter(|id| *id != peer);
        let (turn, turns) =
            others.fold((0, 0), |(turn, turns), id| (turn + u32::from(id < me), turns + 1));
        let next = Some(now + FIRST_TURN + self.stagger * turn);
        let (stagger, end) = (self.stagger, now + self.period);
        self.campaigns = Some(Campaigns { term, next, turn, turns, stagger, end });
        true
    }

    /// Yields to a candidate that this member is about to support. On slow disks, its election
    /// takes longer than a turn, and a second candidate would split the vote.
    pub(crate) fn observe(&mut self, message: &Message, raw: &RawNode<MemoryStorage>) {
        let Some(campaigns) = &mut self.campaigns else { return };
        if message.message_type == MessageType::PreVote && raw.soft_state().lead == MemberId(0) {
            let last = (raw.log_term(raw.last_index()).unwrap_or_default(), raw.last_index());
            let is_up_to_date = (Term(message.log_term), Index(message.index)) >= last;
            if is_up_to_date && Term(message.term) > campaigns.term {
                campaigns.next = None;
            }
        }
    }

    /// Starts a pre-vote if it is this member's turn and there is still no leader.
    pub(crate) fn campaign_if_due(&mut self, now: Monotonic, raw: &mut RawNode<MemoryStorage>) {
        // In each round, because a message that was still queued restores the leader.
        if let Some(removed) = self.removed
            && self.replace(now, removed, raw)
        {
            tracing::info!("leader-member-id" = %removed,
                "the leader was removed from the cluster; starting an early pre-vote");
        }
        self.campaigns.take_if(|it| now >= it.end || !it.follow_term(now, raw));
        let Some(campaigns) = &mut self.campaigns else { return };
        if campaigns.next.is_some_and(|next| now >= next) {
            campaigns.next = Some(now + campaigns.stagger * campaigns.turns);
            if raw.soft_state().lead == MemberId(0) {
                raw.campaign();
            }
        }
    }
}
