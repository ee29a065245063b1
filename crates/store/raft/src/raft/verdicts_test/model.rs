//! Plain models of logs and quorums, and members that are brought into those states.

use proto::raftpb::{ConfState, Message, MessageType};
use types::Index;

use crate::testing::{START, acknowledge, append, member_in, message, work};
use crate::{Config, MemoryStorage, RawNode};

pub(super) type Node = RawNode<MemoryStorage>;

/// The highest term in [`logs`].
pub(super) const LOG_TERM_MAX: u64 = 3;

/// Every log of up to three entries after [`START`], as the terms of those entries.
pub(super) fn logs() -> Vec<Vec<u64>> {
    let terms = Vec::from_iter(1..=LOG_TERM_MAX);
    let mut all: Vec<_> = (0..=3).flat_map(|length| sequences(&terms, length)).collect();
    all.retain(|log| log.is_sorted());
    all
}

/// Every sequence of `length` values from `choices`.
pub(super) fn sequences<T: Copy>(choices: &[T], length: usize) -> Vec<Vec<T>> {
    if length == 0 {
        return vec![Vec::new()];
    }
    let mut all = Vec::new();
    for shorter in sequences(choices, length - 1) {
        all.extend(choices.iter().map(|choice| [&shorter[..], &[*choice]].concat()));
    }
    all
}

/// Every subset of `ids`.
pub(super) fn subsets(ids: &[u64]) -> Vec<Vec<u64>> {
    let mut all = vec![Vec::new()];
    for id in ids {
        for subset in all.clone() {
            all.push([&subset[..], &[*id]].concat());
        }
    }
    all
}

/// The index of the last of `count` entries.
pub(super) fn index_after(count: usize) -> u64 {
    START + count as u64
}

/// The term of a log's last entry, or that of the snapshot at [`START`].
pub(super) fn last_term(log: &[u64]) -> u64 {
    log.last().copied().unwrap_or(1)
}

/// Makes a new member follow member 3, which sends it `log` and commits `committed` entries.
pub(super) fn receive_log(node: &mut Node, log: &[u64], committed: usize) {
    let entries = append((3, 1), LOG_TERM_MAX, (1, START), log);
    node.step(Message { commit: index_after(committed), ..entries }).unwrap();
}

/// The terms of the member's entries since its last snapshot.
pub(super) fn log_of(node: &Node) -> Vec<u64> {
    let indexes = node.first_index().0..=node.last_index().0;
    indexes.map(|index| node.log_term(Index(index)).unwrap().0).collect()
}

pub(super) fn configuration(voters: &[u64], outgoing: &[u64], learners: &[u64]) -> ConfState {
    ConfState {
        voters: voters.to_vec(),
        voters_outgoing: outgoing.to_vec(),
        learners: learners.to_vec(),
        ..ConfState::default()
    }
}

/// Configurations in which member 1 votes: odd, even, with learners, and joint.
pub(super) fn configurations() -> Vec<ConfState> {
    vec![
        configuration(&[1], &[], &[]),
        configuration(&[1], &[], &[2]),
        configuration(&[1, 2], &[], &[3]),
        configuration(&[1, 2, 3], &[], &[4, 5]),
        configuration(&[1, 2, 3, 4], &[], &[]),
        configuration(&[1, 2, 3, 4, 5], &[], &[]),
        configuration(&[1], &[1], &[2]),
        configuration(&[1], &[1, 2, 3], &[]),
        configuration(&[1, 2, 3], &[1, 4, 5], &[]),
        configuration(&[2, 3, 4], &[1, 2], &[]),
    ]
}

/// All voters and learners except member 1.
pub(super) fn peers(state: &ConfState) -> Vec<u64> {
    let lists = [&state.voters, &state.voters_outgoing, &state.learners];
    (2..=5).filter(|id| lists.iter().any(|list| list.contains(id))).collect()
}

/// Whether `ids` outnumber the other voters, in both halves of a joint configuration.
pub(super) fn is_quorum(state: &ConfState, ids: &[u64]) -> bool {
    let outnumber = |half: &[u64]| {
        let inside = half.iter().filter(|id| ids.contains(id)).count();
        inside > half.len() - inside
    };
    outnumber(&state.voters)
        && (state.voters_outgoing.is_empty() || outnumber(&state.voters_outgoing))
}

/// Lets every peer grant its vote to the candidate.
pub(super) fn grant_all_votes(node: &mut Node, state: &ConfState) {
    for peer in peers(state) {
        node.step(message(MessageType::VoteResp, peer, 1, node.term().0)).unwrap();
    }
    assert!(node.status().is_leader());
}

/// Lets every peer acknowledge the leader's whole log, and applies what that commits.
pub(super) fn replicate(node: &mut Node, state: &ConfState) {
    let last = node.last_index().0;
    for peer in peers(state) {
        acknowledge(node, peer, last);
    }
    work(node);
}

/// A leader with synchronous writes that has applied the first entry of its term.
pub(super) fn settled_leader(state: &ConfState, configure: impl FnOnce(&mut Config)) -> Node {
    let mut node = member_in(1, state.clone(), configure);
    node.campaign();
    work(&mut node);
    grant_all_votes(&mut node, state);
    replicate(&mut node, state);
    node
}
