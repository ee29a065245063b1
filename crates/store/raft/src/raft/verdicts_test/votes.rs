//! Which votes a member grants, and when a candidate has won.

use proto::raftpb::{Message, MessageType};

use super::model::{
    LOG_TERM_MAX, Node, configuration, configurations, index_after, is_quorum, last_term, logs,
    peers, receive_log, sequences,
};
use crate::Role;
use crate::testing::{member_in, message, work};

const CANDIDATE: u64 = 2;
/// The voter's term before the request.
const TERM: u64 = LOG_TERM_MAX + 1;

/// What the voter has done in its term.
#[derive(Clone, Copy, PartialEq, Debug)]
enum Past {
    Nothing,
    VotedForTheCandidate,
    VotedForAnother,
    FollowsALeader,
}

fn request(kind: MessageType, from: u64, term: u64, log: &[u64]) -> Message {
    let index = index_after(log.len());
    Message { index, log_term: last_term(log), ..message(kind, from, 1, term) }
}

fn voter(log: &[u64], past: Past, is_learner: bool) -> Node {
    let state = if is_learner {
        configuration(&[2, 3], &[], &[1])
    } else {
        configuration(&[1, 2, 3], &[], &[])
    };
    let mut node = member_in(1, state, |_| {});
    receive_log(&mut node, log, 0);

    let event = match past {
        Past::Nothing => message(MessageType::HeartbeatResp, 3, 1, TERM),
        Past::VotedForTheCandidate => request(MessageType::Vote, CANDIDATE, TERM, log),
        Past::VotedForAnother => request(MessageType::Vote, 3, TERM, log),
        Past::FollowsALeader => message(MessageType::Heartbeat, 3, 1, TERM),
    };
    node.step(event).unwrap();
    work(&mut node);
    node
}

/// Section 5.4.1 of the raft paper: the later last term wins, and of equal ones the longer log.
fn is_more_up_to_date(one: &[u64], other: &[u64]) -> bool {
    if last_term(one) == last_term(other) {
        one.len() > other.len()
    } else {
        last_term(one) > last_term(other)
    }
}

/// Steps `request`, and checks the response and the state that the voter keeps.
fn check_response(mut node: Node, request: &Message, is_granted: bool) {
    let before = node.hard_state();
    let name = format!("{request:?} to {before:?} with last index {}", node.last_index());

    node.step(request.clone()).unwrap();

    let mut expected = before;
    if request.message_type == MessageType::Vote {
        if request.term > before.term {
            expected.term = request.term;
            expected.vote = 0;
        }
        if is_granted {
            expected.vote = CANDIDATE;
        }
    }
    assert_eq!(node.hard_state(), expected, "{name}");

    // A pre-candidate would ignore a grant with the voter's lower term.
    let term = if is_granted { request.term } else { expected.term };
    let responses = work(&mut node).messages;
    let responses: Vec<_> = responses.iter().map(|m| (m.to, m.term, !m.reject)).collect();
    assert_eq!(responses, [(CANDIDATE, term, is_granted)], "{name}");
}

#[test]
fn vote_is_granted_once_per_term_to_a_log_that_is_up_to_date() {
    use Past::{FollowsALeader, Nothing, VotedForAnother, VotedForTheCandidate};

    let logs = logs();
    for (number, own) in logs.iter().enumerate() {
        // A learner may have been promoted without knowing it, so it votes like a voter.
        let is_learner = number % 2 == 1;
        for candidates in &logs {
            for past in [Nothing, VotedForTheCandidate, VotedForAnother, FollowsALeader] {
                for term in [TERM, TERM + 1] {
                    let is_free = term > TERM || past == Nothing || past == VotedForTheCandidate;
                    let is_granted = is_free && !is_more_up_to_date(own, candidates);

                    for kind in [MessageType::Vote, MessageType::PreVote] {
                        let request = request(kind, CANDIDATE, term, candidates);
                        check_response(voter(own, past, is_learner), &request, is_granted);
                    }
                }
            }
        }
    }
}

#[test]
fn candidate_wins_with_a_quorum_and_gives_up_when_none_is_left() {
    for state in configurations() {
        let peers = peers(&state);
        for votes in sequences(&[None, Some(true), Some(false)], peers.len()) {
            let mut node = member_in(1, state.clone(), |_| {});
            node.campaign();
            work(&mut node);

            let mut granted = vec![1];
            let mut possible = [&[1], &peers[..]].concat();
            for (peer, vote) in peers.iter().copied().zip(&votes) {
                let Some(is_granted) = *vote else { continue };
                if is_granted {
                    granted.push(peer);
                } else {
                    possible.retain(|id| *id != peer);
                }

                // The network may duplicate a response.
                let response = message(MessageType::VoteResp, peer, 1, node.term().0);
                for _ in 0..2 {
                    node.step(Message { reject: !is_granted, ..response.clone() }).unwrap();
                }
            }

            let expected = if is_quorum(&state, &granted) {
                Role::Leader
            } else if is_quorum(&state, &possible) {
                Role::Candidate
            } else {
                Role::Follower
            };
            assert_eq!(node.soft_state().role, expected, "{votes:?} in {state:?}");
        }
    }
}

/// Pre-votes bind no voter, so several members can collect a quorum of them for the same term.
#[test]
fn quorum_of_pre_votes_only_starts_the_election() {
    let mut node = member_in(1, configuration(&[1, 2, 3], &[], &[]), |it| it.pre_vote = true);
    let next_term = node.term().0 + 1;
    node.campaign();
    work(&mut node);

    node.step(message(MessageType::PreVoteResp, 2, 1, next_term)).unwrap();
    work(&mut node);
    node.step(message(MessageType::PreVoteResp, 3, 1, next_term)).unwrap();

    assert_eq!((node.soft_state().role, node.term().0), (Role::Candidate, next_term));
}
