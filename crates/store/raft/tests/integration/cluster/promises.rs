//! Checks what each message promises, against the leaders' logs and the members' disks.
//!
//! - An acknowledgement covers only stored entries that equal those of its term's leader.
//! - A member votes once per term, and only for a log that is at least as up to date as its own.
//! - A leader commits only an entry of its own term that is on the disks of a quorum.
//! - A heartbeat commits only entries that its recipient has stored.

use std::collections::BTreeMap;

use proto::raftpb::{Message, MessageType};
use raft::quorum::{JointConfig, MajorityConfig};
use raft::{RawNode, Role};
use types::Index;

use super::Cluster;
use super::member::{Member, TestStorage};

type Node = RawNode<TestStorage>;

/// The history against which acknowledgements and votes are checked.
#[derive(Default)]
pub struct Promises {
    /// For each term, the terms of its leader's entries by index. Compacted entries are missing.
    leader_logs: BTreeMap<u64, BTreeMap<u64, u64>>,
    /// The chosen candidate, by term and voter.
    votes: BTreeMap<(u64, u64), u64>,
}

impl Promises {
    /// Records the new entries of a member that has won its current term.
    pub fn record_leader_log(&mut self, leader: &Node) {
        let log = self.leader_logs.entry(leader.term().0).or_default();
        let next = log.last_key_value().map_or(0, |(index, _)| index + 1);

        for index in next.max(leader.first_index().0 - 1)..=leader.last_index().0 {
            log.insert(index, leader.log_term(Index(index)).unwrap().0);
        }
    }

    /// Checks an acknowledgement as it is sent. By log matching, its last entry stands for all.
    pub fn check_acknowledgement(&self, member: &Member, m: &Message) {
        let log = &self.leader_logs[&m.term];
        let (last, _) = log.last_key_value().unwrap();
        assert!(m.index <= *last, "member {}: {m:?} is beyond the leader's log", member.id);

        let leaders_term = log.get(&m.index).copied();
        let is_held = member.disk.holds(m.index, leaders_term);
        assert!(is_held, "member {}: {m:?} is not stored in term {leaders_term:?}", member.id);
    }

    /// Checks a granted vote as it is sent.
    pub fn check_single_vote(&mut self, voter: u64, term: u64, candidate: u64) {
        let first = *self.votes.entry((term, voter)).or_insert(candidate);
        assert_eq!(first, candidate, "member {voter} votes twice in term {term}");
    }
}

/// Checks a member that has just stepped `request`. Such a step does not change its log.
pub fn check_vote(voter: &Node, before: (u64, u64), request: &Message) {
    let state = voter.hard_state();
    let vote = (state.term, state.vote);
    if request.message_type != MessageType::Vote || vote == before || state.vote == 0 {
        return;
    }

    assert_eq!(vote, (request.term, request.from), "a vote that was not requested");
    let last = voter.last_index();
    let last_term = voter.log_term(last).unwrap().0;
    let is_older =
        request.log_term < last_term || (request.log_term == last_term && request.index < last.0);
    assert!(!is_older, "a member with the log {last_term}/{last} grants {request:?}");
}

/// A leader's commit index and voters before an action.
pub struct Leadership {
    term: u64,
    commit: u64,
    voters: JointConfig,
}

impl Leadership {
    /// `None` unless the member leads.
    pub fn of(node: &Node) -> Option<Self> {
        if node.soft_state().role != Role::Leader {
            return None;
        }
        let state = node.hard_state();
        Some(Self { term: state.term, commit: state.commit, voters: node.config().voters.clone() })
    }
}

impl Cluster {
    /// Checks the entry that member `id` has committed as the leader, if any.
    pub fn check_new_commit(&self, id: u64, before: &Leadership) {
        let Some(node) = &self.members[&id].raw else {
            return;
        };
        let state = node.hard_state();
        if state.term != before.term || state.commit == before.commit {
            return;
        }

        let index = state.commit;
        assert_eq!(node.log_term(Index(index)), Ok(node.term()), "{id} commits {index} by count");

        let is_majority = |half: &MajorityConfig| {
            let disks = half.0.iter().map(|voter| &self.members[&voter.0].disk);
            let holders = disks.filter(|disk| disk.holds(index, Some(state.term))).count();
            half.0.is_empty() || 2 * holders > half.0.len()
        };
        let is_quorum =
            |voters: &JointConfig| is_majority(&voters.incoming) && is_majority(&voters.outgoing);
        // The action may have applied a configuration change, before or after the commit.
        let is_stored = is_quorum(&before.voters) || is_quorum(&node.config().voters);
        assert!(is_stored, "{id} commits {index}, which no quorum has stored");
    }

    /// Checks a heartbeat as it arrives. Its recipient commits without comparing any entry.
    pub fn check_heartbeat(&self, m: &Message) {
        if m.message_type != MessageType::Heartbeat || m.commit == 0 {
            return;
        }
        let leaders_term = self.checker.promises.leader_logs[&m.term].get(&m.commit).copied();
        let is_held = self.members[&m.to].disk.holds(m.commit, leaders_term);
        assert!(is_held, "{m:?} commits an entry that its recipient lacks");
    }
}
