//! What a leader commits, for every combination of the entries that the members have stored.

use bytes::Bytes;
use proto::raftpb::ConfState;

use super::model::{
    Node, configurations, grant_all_votes, index_after, is_quorum, peers, receive_log, sequences,
};
use crate::StorageAppend;
use crate::testing::{acknowledge, asynchronous, do_append, member_in};

/// A leader with one stored entry of an earlier term, and the pending writes of two of its own.
fn leader(state: &ConfState) -> (Node, [StorageAppend; 2]) {
    let mut node = member_in(1, state.clone(), asynchronous);
    receive_log(&mut node, &[2], 0);
    node.campaign();
    let vote = node.ready().append.unwrap();
    do_append(&mut node, vote);
    grant_all_votes(&mut node, state);

    let first = node.ready().append.unwrap();
    node.propose(Bytes::from_static(b"data")).unwrap();
    let second = node.ready().append.unwrap();
    (node, [first, second])
}

/// The last entry of the leader's term that a quorum holds. `stored` has each member's count.
fn committed(state: &ConfState, stored: &[(u64, usize)]) -> usize {
    for count in [3, 2] {
        let holders = stored.iter().filter(|(_, held)| *held >= count);
        if is_quorum(state, &Vec::from_iter(holders.map(|(id, _)| *id))) {
            return count;
        }
    }
    0
}

#[test]
fn leader_commits_the_last_entry_of_its_term_that_a_quorum_has_stored() {
    for state in configurations() {
        let peers = peers(&state);
        for counts in sequences(&[0, 1, 2, 3], peers.len()) {
            let (mut node, writes) = leader(&state);
            let mut stored = vec![(1, 1)];
            let check = |node: &Node, stored: &[(u64, usize)]| {
                let expected = index_after(committed(&state, stored));
                assert_eq!(node.hard_state().commit, expected, "{stored:?} in {state:?}");
            };

            for (peer, count) in peers.iter().copied().zip(counts) {
                acknowledge(&mut node, peer, index_after(count));
                // A late acknowledgement changes nothing.
                acknowledge(&mut node, peer, index_after(0));
                stored.push((peer, count));
                check(&node, &stored);
            }

            for write in writes {
                do_append(&mut node, write);
                stored[0].1 += 1;
                check(&node, &stored);
            }
        }
    }
}
