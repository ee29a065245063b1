//! Directed tests for the marked branches of `step` that the random clusters do not reach.
//!
//! Marks are counted only with the feature `planted-bugs` of `env`. Without it, these tests still
//! check each branch's effect.

use bytes::Bytes;
use env::SeededRng;
use env::coverage::{ARE_COUNTED, RAFT_BRANCHES, take_raft_branches};
use proto::raftpb::{
    ConfChange, ConfChangeType, ConfState, Entry, Message, MessageType, Snapshot, SnapshotMetadata,
};
use raft::tracker::ProgressState;
use raft::{Binding, Config, Error, MemoryStorage, RawNode, ReadOnlyOption, Ready, Role};
use types::{Index, MemberId};

type Node = RawNode<MemoryStorage>;

/// Each mark that the seeds need not reach, with its test.
const DIRECTED: [(&str, fn()); 13] = [
    ("election: won before the own vote is stored", candidate_waits_for_its_own_vote),
    ("follower: keeps its leader for the lease", follower_keeps_a_leader_that_reads_by_lease),
    ("heartbeat: commits beyond the log", heartbeat_beyond_the_log_is_an_error),
    ("progress: an acknowledgement ends a snapshot", replication_resumes_before_the_report),
    ("proposal: bound to another leader", only_the_leader_of_its_term_appends_a_bound_proposal),
    ("proposal: dropped by a removed leader", removed_leader_drops_a_proposal),
    ("proposal: forwarding is disabled", follower_drops_a_proposal_that_it_may_not_forward),
    ("read: too many wait for heartbeats", unconfirmed_reads_are_bounded),
    ("read: too many wait for the first commit", reads_before_the_first_commit_are_bounded),
    ("snapshot: already in the log", matching_snapshot_only_commits),
    ("snapshot: lacks this member", snapshot_without_the_member_is_ignored),
    ("snapshot: stored after a term change", snapshot_is_valid_in_a_later_term),
    ("transfer: replaces another", later_transfer_replaces_the_first),
];

/// The number of reads that a leader queues.
const READS_MAX: usize = 65_536;
/// The index of the snapshot from which member 1 starts.
const START: u64 = 10;

/// Panics unless this thread has reached every marked branch that has no directed test.
pub fn assert_reached_by_this_thread() {
    let reached = take_raft_branches();
    let is_directed = |mark: &str| DIRECTED.iter().any(|(directed, _)| *directed == mark);

    let mut missed = RAFT_BRANCHES.to_vec();
    missed.retain(|mark| !reached.contains(mark) && !is_directed(mark));
    if ARE_COUNTED {
        assert!(missed.is_empty(), "these branches need a directed test: {missed:#?}");
    }
}

#[test]
fn directed_tests_reach_their_branches() {
    for (mark, test) in DIRECTED {
        assert!(RAFT_BRANCHES.contains(&mark), "{mark:?} is not a mark");
        test();
        if ARE_COUNTED {
            let reached = take_raft_branches();
            assert!(reached.contains(&mark), "{mark:?} is not among {reached:#?}");
        }
    }
}

/// A message of term 1 from member 2 to member 1.
fn from_peer(message_type: MessageType) -> Message {
    Message { message_type, from: 2, to: 1, term: 1, ..Message::default() }
}

fn snapshot(index: u64, term: u64, voters: &[u64]) -> Snapshot {
    let conf_state = ConfState { voters: voters.to_vec(), ..ConfState::default() };
    Snapshot { metadata: SnapshotMetadata { conf_state, index, term }, ..Snapshot::default() }
}

/// Member 1 of three voters, in term 0.
fn member(configure: fn(&mut Config)) -> Node {
    let mut storage = MemoryStorage::new();
    storage.apply_snapshot(snapshot(START, 0, &[1, 2, 3])).unwrap();

    let mut config = Config::new(MemberId(1), Box::new(SeededRng::new(1)));
    configure(&mut config);
    RawNode::new(config, storage).unwrap()
}

fn follower(configure: fn(&mut Config)) -> Node {
    let mut node = member(configure);
    node.step(from_peer(MessageType::Heartbeat)).unwrap();
    process_ready(&mut node);
    node
}

/// A leader that has stored its first entry, and has not committed it.
fn leader() -> Node {
    let mut node = member(|_| {});
    node.campaign();
    process_ready(&mut node);
    node.step(from_peer(MessageType::VoteResp)).unwrap();
    process_ready(&mut node);
    node
}

fn process_ready(node: &mut Node) -> Ready {
    let ready = node.ready();
    node.storage_mut().append(&ready.entries);
    node.advance();
    ready
}

/// Steps a snapshot of term 1 that ends one entry after [`START`].
fn receive_snapshot(follower: &mut Node, voters: &[u64]) {
    let snapshot = Some(Box::new(snapshot(START + 1, 1, voters)));
    follower.step(Message { snapshot, ..from_peer(MessageType::Snap) }).unwrap();
}

fn commit_first_entry(leader: &mut Node) {
    leader.step(Message { index: START + 1, ..from_peer(MessageType::AppResp) }).unwrap();
}

/// Responds to the leader's newest heartbeat, and returns the number of confirmed reads.
fn confirm_reads(leader: &mut Node) -> usize {
    let sent = process_ready(leader).messages;
    let heartbeat = sent.into_iter().rfind(|it| it.message_type == MessageType::Heartbeat);
    let context = heartbeat.unwrap().context;
    let response = Message { context, ..from_peer(MessageType::HeartbeatResp) };
    leader.step(response).unwrap();
    process_ready(leader).read_states.len()
}

fn candidate_waits_for_its_own_vote() {
    let mut node = member(|_| {});
    node.campaign();

    for from in [2, 3] {
        node.step(Message { from, ..from_peer(MessageType::VoteResp) }).unwrap();
    }

    assert_eq!(node.soft_state().role, Role::Candidate);
    process_ready(&mut node);
    assert_eq!(node.soft_state().role, Role::Leader);
}

fn follower_keeps_a_leader_that_reads_by_lease() {
    let mut node = follower(|config| {
        config.check_quorum = true;
        config.read_only = ReadOnlyOption::LeaseBased;
    });

    node.forget_leader();

    assert_eq!(node.soft_state().lead, MemberId(2));
}

fn heartbeat_beyond_the_log_is_an_error() {
    let mut node = follower(|_| {});

    let outcome = node.step(Message { commit: START + 1, ..from_peer(MessageType::Heartbeat) });

    assert_eq!(outcome, Err(Error::LogLost { commit: Index(START + 1), last: Index(START) }));
}

fn replication_resumes_before_the_report() {
    let mut node = leader();
    let state = |node: &Node| node.status().progress[&MemberId(2)].state;
    let response = Message { index: START, ..from_peer(MessageType::AppResp) };
    node.step(Message { reject: true, ..response.clone() }).unwrap();
    assert_eq!(state(&node), ProgressState::Snapshot);
    process_ready(&mut node);

    node.step(Message { index: START - 1, ..response.clone() }).unwrap();
    assert_eq!(state(&node), ProgressState::Snapshot, "the next entry is compacted");
    assert_eq!(process_ready(&mut node).messages, [], "the snapshot is not sent again");

    node.step(response).unwrap();
    assert_eq!(state(&node), ProgressState::Replicate);
}

fn only_the_leader_of_its_term_appends_a_bound_proposal() {
    let mut origin = follower(|_| {});
    origin.propose_batch(vec![Bytes::new()], Binding::ToTerm).unwrap();
    let sent = process_ready(&mut origin).messages.pop().unwrap();
    assert_eq!((sent.message_type, sent.term), (MessageType::Prop, 1));
    let bound_to = |term| Message { from: 3, to: 1, term, ..sent.clone() };

    // A follower neither forwards the proposal, nor adopts its term.
    for term in [1, 2] {
        assert_eq!(origin.step(bound_to(term)), Err(Error::ProposalDropped));
        assert!(!origin.has_ready());
    }

    // The same member leads the terms 1 and 3.
    let mut node = leader();
    assert_eq!(node.step(bound_to(1)), Ok(()));
    node.step(Message { term: 2, ..from_peer(MessageType::Heartbeat) }).unwrap();
    node.campaign();
    process_ready(&mut node);
    node.step(Message { term: 3, ..from_peer(MessageType::VoteResp) }).unwrap();
    let outcomes = [1, 2, 3, 4].map(|term| node.step(bound_to(term)).is_ok());
    assert_eq!(outcomes, [false, false, true, false]);
    assert_eq!(node.last_index(), Index(START + 4), "two first entries, and two proposals");
}

fn removed_leader_drops_a_proposal() {
    let mut node = leader();
    let change_type = ConfChangeType::RemoveNode;
    let removal = ConfChange { change_type, node_id: 1, ..ConfChange::default() };

    node.apply_conf_change(Index(START + 1), removal.into()).unwrap();

    assert_eq!(node.propose(Bytes::new()), Err(Error::ProposalDropped));
}

fn follower_drops_a_proposal_that_it_may_not_forward() {
    let mut node = follower(|config| config.disable_proposal_forwarding = true);

    assert_eq!(node.propose(Bytes::new()), Err(Error::ProposalDropped));
    assert!(!node.has_ready());
}

fn unconfirmed_reads_are_bounded() {
    let mut node = leader();
    commit_first_entry(&mut node);

    for _ in 0..=READS_MAX {
        node.read_index(Bytes::new());
    }

    assert_eq!(confirm_reads(&mut node), READS_MAX);
}

fn reads_before_the_first_commit_are_bounded() {
    let mut node = leader();

    for _ in 0..=READS_MAX {
        node.read_index(Bytes::new());
    }
    commit_first_entry(&mut node);

    assert_eq!(confirm_reads(&mut node), READS_MAX);
}

fn matching_snapshot_only_commits() {
    let mut node = follower(|_| {});
    let entry = |index| Entry { index, term: 1, ..Entry::default() };
    let entries = vec![entry(START + 1), entry(START + 2)];
    node.step(Message { index: START, entries, ..from_peer(MessageType::App) }).unwrap();
    process_ready(&mut node);

    receive_snapshot(&mut node, &[1, 2, 3]);

    assert_eq!((node.hard_state().commit, node.last_index()), (START + 1, Index(START + 2)));
    assert_eq!(process_ready(&mut node).messages[0].index, START + 1);
}

fn snapshot_without_the_member_is_ignored() {
    let mut node = follower(|_| {});

    receive_snapshot(&mut node, &[2, 3]);

    let ready = process_ready(&mut node);
    assert_eq!((ready.snapshot, ready.messages[0].index), (None, START));
}

fn snapshot_is_valid_in_a_later_term() {
    let mut node = follower(|_| {});
    receive_snapshot(&mut node, &[1, 2, 3]);
    let received = node.ready().snapshot.unwrap();

    node.step(Message { term: 2, ..from_peer(MessageType::Heartbeat) }).unwrap();
    node.storage_mut().apply_snapshot(received).unwrap();
    node.advance();

    assert_eq!(node.applied(), Index(START + 1));
}

fn later_transfer_replaces_the_first() {
    let mut node = leader();

    node.transfer_leader(MemberId(2));
    node.transfer_leader(MemberId(3));

    assert_eq!(node.status().lead_transferee, MemberId(3));
}
