//! Tests which reads skip the round of heartbeats.

use proto::raftpb::{ConfChange, ConfChangeType, Entry, Message, MessageType};
use types::Index;

use crate::confchange::ConfChangeEntry;
use crate::testing::{START, acknowledge, elect, member, message, work};
use crate::{MemoryStorage, RawNode, Role};

/// Member 1 as the leader of three, after the first commit of its term.
fn leader(requester_confirms: bool) -> RawNode<MemoryStorage> {
    let mut node =
        member(1, &[1, 2, 3], |config| config.requester_confirms_reads = requester_confirms);
    elect(&mut node, 2);
    assert_eq!(response(&mut node, 2), None, "before the first commit");
    acknowledge(&mut node, 2, START + 1);
    work(&mut node);
    node
}

/// The leader's immediate response to a request.
fn response(leader: &mut RawNode<MemoryStorage>, from: u64) -> Option<Message> {
    let request = message(MessageType::ReadIndex, from, 1, 0);
    leader.step(Message { entries: vec![Entry::default()], ..request }).unwrap();
    let ready = work(leader);
    assert_eq!(ready.read_states, []);
    ready.messages.into_iter().find(|sent| sent.message_type == MessageType::ReadIndexResp)
}

#[test]
fn only_another_voter_confirms_its_own_read() {
    let mut node = leader(true);
    assert_eq!(response(&mut node, 3).unwrap().index, START + 1);
    assert_eq!([response(&mut node, 1), response(&mut node, 9)], [None, None]);
    assert_eq!(response(&mut leader(false), 3), None);
}

#[test]
fn pending_change_learner_and_fourth_voter_need_the_heartbeats() {
    for (change_type, is_quorum) in
        [(ConfChangeType::AddLearnerNode, true), (ConfChangeType::AddNode, false)]
    {
        let mut node = leader(true);
        let change =
            ConfChangeEntry::V1(ConfChange { change_type, node_id: 4, ..Default::default() });
        node.propose_conf_change(&change).unwrap();
        assert_eq!(response(&mut node, 2), None);
        assert_eq!(node.confirmers().count(), 0);
        acknowledge(&mut node, 2, START + 2);
        work(&mut node);
        node.apply_conf_change(Index(START + 2), change).unwrap();
        assert_eq!(response(&mut node, 4), None);
        assert_eq!(response(&mut node, 2).is_some(), is_quorum);
    }
}

#[test]
fn only_a_leader_with_a_commit_in_its_term_has_confirmers() {
    let confirmers = |node: &RawNode<_>| Vec::from_iter(node.confirmers().map(|id| id.get()));
    let mut node = member(1, &[1, 2, 3], |config| {
        config.requester_confirms_reads = true;
        config.check_quorum = true;
    });
    assert_eq!(confirmers(&node), [0; 0], "as a follower");

    elect(&mut node, 2);
    assert_eq!(confirmers(&node), [0; 0], "before the first commit");

    acknowledge(&mut node, 2, START + 1);
    work(&mut node);
    assert_eq!(confirmers(&node), [2, 3]);

    // Without responses, the leader steps down in its term.
    let term = node.term();
    while node.soft_state().role == Role::Leader {
        node.tick();
        work(&mut node);
    }
    assert_eq!((confirmers(&node), node.term()), (Vec::new(), term));
}

#[test]
fn requester_in_a_later_term_drops_the_response() {
    let response = response(&mut leader(true), 2).unwrap();
    for (from, term, accepted) in [(1, response.term, 1), (3, response.term + 1, 0)] {
        let mut follower = member(2, &[1, 2, 3], |_| {});
        follower.step(message(MessageType::Heartbeat, from, 2, term)).unwrap();
        follower.step(response.clone()).unwrap();
        assert_eq!(work(&mut follower).read_states.len(), accepted);
    }
}
