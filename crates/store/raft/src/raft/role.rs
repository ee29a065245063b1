//! Roles and the transitions between them.

use std::fmt;

use types::{Index, MemberId, Term};

use super::Raft;
use super::stall::LeaderStall;
use crate::NONE;
use crate::logger::info;
use crate::read_only::ReadOnly;
use crate::storage::Storage;

/// A member's role in its current term.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Hash)]
pub enum Role {
    /// Accepts entries from the leader, if there is one.
    #[default]
    Follower,
    /// Requests votes to become the leader.
    Candidate,
    /// Appends entries and replicates them.
    Leader,
    /// Requests pre-votes, without incrementing its term.
    PreCandidate,
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Follower => "StateFollower",
            Self::Candidate => "StateCandidate",
            Self::Leader => "StateLeader",
            Self::PreCandidate => "StatePreCandidate",
        })
    }
}

/// Volatile state, which is not persisted.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct SoftState {
    /// The leader; 0 if none is known.
    pub lead: MemberId,
    /// This member's role.
    pub role: Role,
}

impl<S: Storage> Raft<S> {
    /// Follows `lead`, which may be `NONE`, in `term`.
    pub(crate) fn become_follower(&mut self, term: Term, lead: MemberId) {
        self.reset(term);
        self.lead = lead;
        self.role = Role::Follower;
        info!(self.logger, "{} became follower at term {}", self.id, self.term);
    }

    /// Starts the next term, and votes for this member in it.
    pub(super) fn become_candidate(&mut self) {
        assert_ne!(self.role, Role::Leader, "invalid transition [leader -> candidate]");
        self.reset(Term(self.term.0 + 1));
        self.vote = self.id;
        self.role = Role::Candidate;
        info!(self.logger, "{} became candidate at term {}", self.id, self.term);
    }

    /// Changes the role but neither term nor vote.
    pub(super) fn become_pre_candidate(&mut self) {
        assert_ne!(self.role, Role::Leader, "invalid transition [leader -> pre-candidate]");
        self.tracker.reset_votes();
        self.lead = NONE;
        self.role = Role::PreCandidate;
        info!(self.logger, "{} became pre-candidate at term {}", self.id, self.term);
    }

    pub(super) fn become_leader(&mut self) {
        assert_ne!(self.role, Role::Follower, "invalid transition [follower -> leader]");
        self.reset(self.term);
        self.lead = self.id;
        self.role = Role::Leader;

        // The leader tracks its own log like a follower's, but needs no probe.
        let own = self.tracker.get_mut(self.id).expect("only a tracked voter is elected");
        own.become_replicate();
        own.recent_active = true;

        // The unapplied entries may include a configuration change. Waiting for all of them is
        // cheaper than scanning them.
        self.pending_conf_index = self.log.last_index();

        // Only an entry of this term can commit the inherited ones and release reads, so the leader
        // does not wait for a client to propose one.
        let first = vec![proto::raftpb::Entry::default()];
        let is_appended = self.append_entries(first);
        assert!(is_appended, "an empty entry is always accepted");
        info!(self.logger, "{} became leader at term {}", self.id, self.term);
    }

    /// Clears the state of the previous role.
    fn reset(&mut self, term: Term) {
        // Within a term the vote must stay, or this member could elect two leaders.
        if self.term != term {
            self.term = term;
            self.vote = NONE;
        }
        self.lead = NONE;

        self.election_elapsed = 0;
        self.heartbeat_elapsed = 0;
        self.reset_randomized_election_timeout();
        self.abort_leader_transfer();
        self.tracker.reset_votes();

        // A new leader guesses that each follower has its whole log, and rejections correct that.
        let last = self.log.last_index();
        self.tracker.reset_progress(last.next());
        if let Some(own) = self.tracker.get_mut(self.id) {
            own.matched = last;
        }

        self.pending_conf_index = Index(0);
        self.uncommitted_size = 0;
        self.read_only = ReadOnly::default();
        self.log_reads.clear_followers();
        self.stall.leader = LeaderStall::default();
    }

    /// Draws a new timeout, so that candidates that have split a vote are unlikely to collide
    /// again.
    fn reset_randomized_election_timeout(&mut self) {
        let tick = self.settings.election_tick;
        let extra = self.rng.below(u64::from(tick));
        self.randomized_election_timeout = tick + u32::try_from(extra).unwrap_or(0);
    }

    pub(super) fn abort_leader_transfer(&mut self) {
        self.lead_transferee = NONE;
    }
}
