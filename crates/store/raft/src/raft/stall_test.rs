//! When a member with stalled storage gives up its leader or its leadership.

use proto::raftpb::{Message, MessageType};

use crate::testing::{START, acknowledge, append, asynchronous, do_append, member, message};
use crate::{MemoryStorage, RawNode, Role};

type Node = RawNode<MemoryStorage>;

fn follower(voters: &[u64], check_quorum: bool) -> Node {
    member(1, voters, |config| {
        asynchronous(config);
        config.step_down_on_stalled_append = true;
        config.check_quorum = check_quorum;
    })
}

/// A leader whose first append never completes.
fn stalled_leader(voters: &[u64], check_quorum: bool) -> Node {
    let mut node = follower(voters, check_quorum);
    node.campaign();
    let vote = node.ready().append.unwrap();
    do_append(&mut node, vote);
    for voter in &voters[1..] {
        node.step(message(MessageType::VoteResp, *voter, 1, node.term().0)).unwrap();
    }
    assert!(node.ready().append.is_some());
    node
}

/// The tick at which the leader steps down, if `followers` store its log every `interval` ticks.
fn steps_down_at(node: &mut Node, followers: &[u64], interval: u64) -> Option<u64> {
    (1..500).find(|tick| {
        if tick % interval == 0 {
            let last = node.last_index().0;
            followers.iter().for_each(|id| acknowledge(node, *id, last));
        }
        node.tick();
        !node.status().is_leader()
    })
}

#[test]
fn leader_steps_down_only_for_a_quorum_of_the_others() {
    let at = |voters, fast| steps_down_at(&mut stalled_leader(voters, false), fast, 1);
    assert_eq!(at(&[1, 2], &[2]), None);
    assert_eq!(at(&[1, 2, 3], &[]), None);
    assert_eq!(at(&[1, 2, 3], &[2]), None);
    assert_eq!(at(&[1, 2, 3], &[2, 3]), Some(11));
    assert_eq!(at(&[1, 2, 3, 4, 5], &[2, 3]), None);
    assert_eq!(at(&[1, 2, 3, 4, 5], &[2, 3, 4]), Some(11));
}

#[test]
fn stalled_leader_names_its_successor() {
    let mut node = stalled_leader(&[1, 2, 3, 4, 5], false);
    assert!(steps_down_at(&mut node, &[2, 3, 4], 1).is_some());
    let mut messages = node.ready().messages;
    messages.retain(|message| message.message_type == MessageType::TimeoutNow);
    assert_eq!(messages.iter().map(|message| message.to).collect::<Vec<_>>(), [4]);
}

#[test]
fn leader_stays_if_the_others_stall_just_after_its_last_entry() {
    let mut node = stalled_leader(&[1, 2, 3], false);
    [2, 3].into_iter().for_each(|id| acknowledge(&mut node, id, START + 1));
    assert_eq!(steps_down_at(&mut node, &[], 1), None);
    assert_eq!(node.last_index().0, START + 2, "one probe");
}

#[test]
fn hung_leader_steps_down_later_for_slow_followers() {
    let at = steps_down_at(&mut stalled_leader(&[1, 2, 3], false), &[2, 3], 12);
    assert!(at.is_some_and(|tick| (48..100).contains(&tick)), "{at:?}");
}

#[test]
fn follower_that_waits_for_a_snapshot_does_not_keep_a_stalled_leader() {
    let mut node = stalled_leader(&[1, 2, 3], false);
    let response = message(MessageType::AppResp, 3, 1, node.term().0);
    node.step(Message { index: START, reject: true, ..response }).unwrap();
    assert_eq!(steps_down_at(&mut node, &[2], 1), Some(11));
}

#[test]
fn slow_leader_tolerates_silent_followers_for_a_limited_time() {
    assert_eq!(steps_down_at(&mut stalled_leader(&[1, 2, 3], true), &[2], 30), None);
    assert_eq!(steps_down_at(&mut stalled_leader(&[1, 2, 3], true), &[], 1), Some(60));
}

#[test]
fn slow_follower_tolerates_a_silent_leader_for_a_limited_time() {
    let mut node = follower(&[1, 2, 3], true);
    node.step(append((2, 1), 2, (1, START), &[2])).unwrap();
    let job = node.ready().append.unwrap();
    (0..12).for_each(|_| node.tick());
    do_append(&mut node, job);
    (0..23).for_each(|_| node.tick());
    assert_eq!(node.soft_state().role, Role::Follower);
    (0..70).for_each(|_| node.tick());
    assert_eq!(node.soft_state().role, Role::Candidate);
}
