//! Fast failover: a follower whose leader was removed, or seems to have exited, does not wait for
//! the election timeout. It forgets the leader, so that it grants pre-votes, and campaigns in its
//! turn.
//!
//! The suspicion may be wrong, so this requires pre-vote. Members that still hear from the leader
//! ignore a pre-vote, and the leader's next message ends the campaigns. The leader is therefore
//! replaced only if a quorum has lost it.
//!
//! The first turns are close together, so on a slow network two campaigns can cross and split the
//! vote. The candidates then take turns again, spaced by the round trip that their votes took.
//!
//! Followers still wait for the election timeout if a proxy or a DNS failure hides that the
//! leader's port refuses connections, or if they need a Go member's vote. Between distant members,
//! the election takes up to eight round trips more.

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
    /// The term of the leader that is being replaced.
    term: Term,
    /// `None` while this member is a candidate, and once it has yielded to another.
    next: Option<Monotonic>,
    /// This member's position among the voters that take turns, and their number.
    turn: u32,
    turns: u32,
    stagger: Duration,
    end: Monotonic,
    /// This member's latest election.
    candidacy: Option<Candidacy>,
}

/// An election in which this member has requested votes.
#[derive(Debug)]
struct Candidacy {
    term: Term,
    began: Monotonic,
    /// Whether a voter has rejected the request.
    is_contested: bool,
}

impl Campaigns {
    /// Records this member's candidacy in a new term, and returns whether the campaigns go on. They
    /// end once a later term has a leader, or another candidate.
    fn follow_term(&mut self, now: Monotonic, raw: &RawNode<MemoryStorage>) -> bool {
        let term = raw.term();
        if self.term == term {
            return true;
        }
        if raw.soft_state().lead != MemberId(0) || raw.hard_state().vote != raw.status().id.get() {
            return false;
        }

        if self.candidacy.as_ref().is_none_or(|candidacy| candidacy.term != term) {
            self.candidacy = Some(Candidacy { term, began: now, is_contested: false });
            self.next = None;
        }
        true
    }

    /// Schedules new turns at the first rejected vote of an election. Raft would wait for the
    /// election timeout, because the vote of the old leader is still outstanding.
    fn on_rejection(&mut self, now: Monotonic, term: Term) {
        let Some(candidacy) = &mut self.candidacy else { return };
        if candidacy.term != term || candidacy.is_contested {
            return;
        }
        candidacy.is_contested = true;

        // This includes the syncs of the votes, and the delays of a busy host.
        let round_trip = now.since(candidacy.began);
        self.stagger = 2 * self.stagger.max(round_trip);
        // With more than three voters, this election may still have a winner. So even the first
        // turn waits for a round trip.
        self.next = Some(now + self.stagger / 2 + self.stagger * self.turn);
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
        let has_started = self.replace(now, peer, raw);
        if has_started {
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

        // A repeated report forgets the leader again, but keeps the turns of this term.
        raw.forget_leader();
        let term = raw.term();
        if !raw.is_voter() || self.campaigns.as_ref().is_some_and(|it| it.term == term) {
            return false;
        }

        // The remaining voters take turns in the order of their IDs, which needs no messages.
        let me = raw.status().id;
        let voters = raw.config().voters.ids();
        let remaining = || voters.iter().filter(|id| **id != peer);
        let turn = remaining().filter(|id| **id < me).count() as u32;
        let turns = remaining().count() as u32;

        let next = Some(now + FIRST_TURN + self.stagger * turn);
        let stagger = self.stagger;
        let end = now + self.period;
        self.campaigns = Some(Campaigns { term, next, turn, turns, stagger, end, candidacy: None });
        true
    }

    /// Adjusts this member's turn to a message that raft is about to get.
    pub(crate) fn observe(
        &mut self,
        now: Monotonic,
        message: &Message,
        raw: &RawNode<MemoryStorage>,
    ) {
        let Some(campaigns) = &mut self.campaigns else { return };
        match message.message_type {
            MessageType::VoteResp if message.reject => {
                campaigns.on_rejection(now, Term(message.term));
            }
            // Yield to the candidate. On slow disks, its election takes longer than a turn, and a
            // second candidate would split the vote.
            MessageType::PreVote if supports(raw, message) => campaigns.next = None,
            _ => {}
        }
    }

    /// Starts a pre-vote if it is this member's turn and there is still no leader.
    pub(crate) fn campaign_if_due(&mut self, now: Monotonic, raw: &mut RawNode<MemoryStorage>) {
        // In each round, because a message that was still queued restores the leader.
        if let Some(removed) = self.removed {
            let has_started = self.replace(now, removed, raw);
            if has_started {
                tracing::info!("leader-member-id" = %removed,
                    "the leader was removed from the cluster; starting an early pre-vote");
            }
        }

        self.campaigns.take_if(|it| now >= it.end);
        let Some(campaigns) = &mut self.campaigns else { return };
        let are_ongoing = campaigns.follow_term(now, raw);
        if !are_ongoing {
            self.campaigns = None;
            return;
        }

        if campaigns.next.is_some_and(|next| now >= next) {
            campaigns.next = Some(now + campaigns.stagger * campaigns.turns);
            if raw.soft_state().lead == MemberId(0) {
                raw.campaign();
            }
        }
    }
}

/// Whether this member has no leader, and will grant `pre_vote`.
fn supports(raw: &RawNode<MemoryStorage>, pre_vote: &Message) -> bool {
    let last = (raw.log_term(raw.last_index()).unwrap_or_default(), raw.last_index());
    let is_up_to_date = (Term(pre_vote.log_term), Index(pre_vote.index)) >= last;
    raw.soft_state().lead == MemberId(0) && is_up_to_date && Term(pre_vote.term) > raw.term()
}
