//! When a leader confirms a read index, for every set of members that respond to its heartbeats.

use bytes::Bytes;
use proto::raftpb::{ConfChange, ConfChangeType, ConfState, Entry, Message, MessageType};
use types::Index;

use super::model::{
    Node, configuration, configurations, index_after, is_quorum, peers, settled_leader, subsets,
};
use crate::testing::{message, work};

/// Starts a read for `requester`, and returns the heartbeats and the immediate results.
fn start_read(node: &mut Node, requester: u64) -> (Vec<Message>, Vec<u64>) {
    if requester == 1 {
        node.read_index(Bytes::new());
    } else {
        let request = message(MessageType::ReadIndex, requester, 1, 0);
        node.step(Message { entries: vec![Entry::default()], ..request }).unwrap();
    }
    take_output(node)
}

/// Returns the leader's heartbeats, and the indexes of the reads that it has confirmed.
fn take_output(node: &mut Node) -> (Vec<Message>, Vec<u64>) {
    let ready = work(node);
    let mut heartbeats = Vec::new();
    let mut indexes: Vec<u64> = ready.read_states.iter().map(|read| read.index.0).collect();
    for sent in ready.messages {
        match sent.message_type {
            MessageType::Heartbeat => heartbeats.push(sent),
            MessageType::ReadIndexResp => indexes.push(sent.index),
            _ => {}
        }
    }
    (heartbeats, indexes)
}

/// Lets `responders` respond to their heartbeats, and returns the indexes of the confirmed reads.
fn respond(node: &mut Node, heartbeats: &[Message], responders: &[u64]) -> Vec<u64> {
    for heartbeat in heartbeats.iter().filter(|sent| responders.contains(&sent.to)) {
        let response = message(MessageType::HeartbeatResp, heartbeat.to, 1, heartbeat.term);
        node.step(Message { context: heartbeat.context.clone(), ..response }).unwrap();
    }
    take_output(node).1
}

fn check_read(state: &ConfState, requester: u64, responders: &[u64], requester_confirms: bool) {
    let mut node =
        settled_leader(state, |config| config.requester_confirms_reads = requester_confirms);
    let peers = peers(state);
    let name = format!("{responders:?} for {requester} ({requester_confirms}) in {state:?}");

    // All members respond to an earlier read, and those responses are duplicated later.
    let (earlier, _) = start_read(&mut node, 1);
    respond(&mut node, &earlier, &peers);
    // The read must not wait for this entry, which no follower stores.
    node.propose(Bytes::from_static(b"data")).unwrap();
    work(&mut node);
    let committed = node.hard_state().commit;

    let (heartbeats, mut indexes) = start_read(&mut node, requester);
    indexes.extend(respond(&mut node, &earlier, &peers));
    indexes.extend(respond(&mut node, &heartbeats, responders));

    let is_joint = !state.voters_outgoing.is_empty();
    let is_confirmed = is_quorum(state, &[&[1], responders].concat())
        || (requester_confirms && !is_joint && is_quorum(state, &[1, requester]));
    let expected = if is_confirmed { vec![committed] } else { Vec::new() };
    assert_eq!(indexes, expected, "{name}");
}

#[test]
fn read_is_confirmed_only_by_a_quorum_that_was_in_the_term_after_it_began() {
    for state in configurations() {
        let peers = peers(&state);
        for responders in subsets(&peers) {
            for requester in [&[1], &peers[..]].concat() {
                for requester_confirms in [false, true] {
                    check_read(&state, requester, &responders, requester_confirms);
                }
            }
        }
    }
}

#[test]
fn confirmers_are_the_members_that_are_a_quorum_with_the_leader() {
    for state in configurations() {
        let node = settled_leader(&state, |config| config.requester_confirms_reads = true);
        let mut expected = peers(&state);
        expected.retain(|id| state.voters_outgoing.is_empty() && is_quorum(&state, &[1, *id]));
        expected.sort_unstable();

        assert_eq!(Vec::from_iter(node.confirmers().map(|id| id.get())), expected, "{state:?}");
    }
}

fn remove(node: &mut Node, node_id: u64) {
    let change_type = ConfChangeType::RemoveNode;
    let change = ConfChange { change_type, node_id, ..ConfChange::default() };
    node.apply_conf_change(Index(index_after(1)), change.into()).unwrap();
}

#[test]
fn removed_leader_needs_a_heartbeat_response_from_the_sole_voter() {
    for requester in [1, 2] {
        let mut node = settled_leader(&configuration(&[1, 2], &[], &[]), |config| {
            config.requester_confirms_reads = true
        });
        remove(&mut node, 1);

        let (heartbeats, indexes) = start_read(&mut node, requester);

        assert!(indexes.is_empty(), "for {requester}");
        assert_eq!(respond(&mut node, &heartbeats, &[2]), [index_after(1)]);
    }
}

#[test]
fn removal_of_a_silent_voter_confirms_a_waiting_read() {
    let mut node = settled_leader(&configuration(&[1, 2], &[], &[]), |_| {});
    assert!(start_read(&mut node, 1).1.is_empty());

    remove(&mut node, 2);

    assert_eq!(take_output(&mut node).1, [index_after(1)]);
}
