//! Tests of a member through the driver's interface.

use proto::raftpb::{ConfChangeSingle, ConfChangeType, ConfChangeV2};
use types::MemberId;

use super::*;
use crate::testing::{
    START, acknowledge, append, asynchronous, do_append, elect, member, member_in, message,
    storage, work,
};
use crate::{LogRead, MemoryStorage, Peer, StorageError};

const NEW: u64 = START + 1;

/// A leader with `step_down_on_stalled_append` enabled.
fn leader_with_stall_detection() -> RawNode<MemoryStorage> {
    let mut node = member(1, &[1, 2, 3], |config| {
        asynchronous(config);
        config.step_down_on_stalled_append = true;
    });
    node.campaign();
    let vote = node.ready().append.unwrap();
    do_append(&mut node, vote);
    node.step(message(MessageType::VoteResp, 2, 1, node.term().0)).unwrap();
    node
}

/// Ticks after both followers have stored the whole log.
fn tick_with_fast_followers(node: &mut RawNode<MemoryStorage>) {
    let last = node.last_index().0;
    [2, 3].into_iter().for_each(|id| acknowledge(node, id, last));
    node.tick();
}

#[test]
fn stalled_leader_steps_down_and_does_not_campaign_until_storage_responds() {
    let mut node = leader_with_stall_detection();
    let stuck = node.ready().append.unwrap();
    (0..10).for_each(|_| tick_with_fast_followers(&mut node));
    assert!(node.status().is_leader(), "an election timeout is not over");
    tick_with_fast_followers(&mut node);
    assert_eq!(node.soft_state().role, Role::Follower);
    let term = node.term();
    (0..100).for_each(|_| node.tick());
    assert_eq!(node.term(), term, "it does not campaign");
    do_append(&mut node, stuck);
    node.campaign();
    assert_eq!(node.soft_state().role, Role::Candidate);
}

/// Each append is dispatched while the previous one is being written, so it is pending for the
/// duration of two writes.
#[test]
fn leader_with_slow_storage_does_not_step_down() {
    let mut node = leader_with_stall_detection();
    let mut stored = node.ready().append.unwrap();
    for _ in 0..20 {
        node.propose(Bytes::from_static(b"data")).unwrap();
        let next = node.ready().append.unwrap();
        (0..7).for_each(|_| tick_with_fast_followers(&mut node));
        do_append(&mut node, stored);
        stored = next;
    }
    assert!(node.status().is_leader());
}

#[test]
fn candidate_requests_votes_and_leads_only_after_its_vote_is_persisted() {
    let mut node = member(1, &[1, 2, 3], asynchronous);
    node.campaign();
    let term = node.term().0;
    let ready = node.ready();
    assert_eq!(ready.messages, [], "vote requests must wait for the hard state");
    for voter in [2, 3] {
        node.step(message(MessageType::VoteResp, voter, 1, term)).unwrap();
    }
    assert_eq!(node.soft_state().role, Role::Candidate);
    let sent = do_append(&mut node, ready.append.unwrap());
    let sent: Vec<_> = sent.iter().map(|m| (m.message_type, m.to, m.term)).collect();
    assert_eq!(sent, [(MessageType::Vote, 2, term), (MessageType::Vote, 3, term)]);
    assert!(node.status().is_leader());
}

#[test]
fn stalled_leader_stays_if_sole_voter_or_step_down_is_disabled() {
    let settings: [(&[u64], bool); 2] = [(&[1], true), (&[1, 2, 3], false)];
    for (voters, on) in settings {
        let mut node = member(1, voters, |config| {
            asynchronous(config);
            config.step_down_on_stalled_append = on;
        });
        node.campaign();
        let vote = node.ready().append.unwrap();
        do_append(&mut node, vote);
        if voters.len() > 1 {
            node.step(message(MessageType::VoteResp, 2, 1, node.term().0)).unwrap();
        }
        assert!(node.ready().append.is_some());
        let tick = if on { RawNode::tick } else { tick_with_fast_followers };
        (0..100).for_each(|_| tick(&mut node));
        assert!(node.status().is_leader(), "voters {voters:?}");
    }
}

/// While entries A are being written, B replaces them and then A replaces B. When the first write
/// of A is acknowledged, B has yet to overwrite it, so reads must not go to the storage yet.
#[test]
fn append_response_from_before_two_overwrites_leaves_entries_unstable() {
    let mut node = member(1, &[1, 2, 3], asynchronous);
    node.step(append((2, 1), 2, (1, START), &[2, 2])).unwrap();
    let first = node.ready().append.unwrap();
    node.step(append((3, 1), 3, (1, START), &[3, 3])).unwrap();
    let second = node.ready().append.unwrap();
    node.step(append((2, 1), 4, (1, START), &[2, 2])).unwrap();
    let third = node.ready().append.unwrap();
    do_append(&mut node, first);
    assert_eq!(node.unstable_size(), 6, "both entries stay in memory");
    do_append(&mut node, second);
    assert_eq!(node.storage().term(Index(NEW)), Ok(Term(3)), "the storage now holds B");
    assert_eq!(node.log_term(Index(NEW)), Ok(Term(2)));
    do_append(&mut node, third);
    assert_eq!(node.unstable_size(), 0);
}

#[test]
fn snapshot_is_installed_despite_a_term_change() {
    let mut node = member(1, &[1, 2, 3], asynchronous);
    let mut snapshot = crate::testing::storage(&[1, 2, 3]).snapshot().unwrap();
    snapshot.metadata.index = 50;
    snapshot.metadata.term = 2;
    let install = message(MessageType::Snap, 2, 1, 2);
    node.step(Message { snapshot: Some(Box::new(snapshot)), ..install }).unwrap();
    let job = node.ready().append.unwrap();
    node.step(message(MessageType::Heartbeat, 3, 1, 7)).unwrap();
    do_append(&mut node, job);
    assert_eq!(node.status().applied, Index(50));
}

#[test]
fn conf_change_superseded_by_a_snapshot_is_ignored() {
    let mut node = member(1, &[1, 2, 3], asynchronous);
    let mut snapshot = crate::testing::storage(&[1, 2, 3, 4]).snapshot().unwrap();
    snapshot.metadata.index = 50;
    let install = message(MessageType::Snap, 2, 1, 2);
    node.step(Message { snapshot: Some(Box::new(snapshot)), ..install }).unwrap();
    let remove = proto::raftpb::ConfChange {
        change_type: proto::raftpb::ConfChangeType::RemoveNode,
        node_id: 4,
        ..Default::default()
    };
    let state = node.apply_conf_change(Index(40), remove.clone().into()).unwrap();
    assert_eq!(state.voters, [1, 2, 3, 4]);
    let state = node.apply_conf_change(Index(51), remove.into()).unwrap();
    assert_eq!(state.voters, [1, 2, 3]);
}

#[test]
fn a_read_waits_for_the_first_commit_of_the_leaders_term() {
    let mut node = member(1, &[1, 2, 3], |_| {});
    let term = elect(&mut node, 2);
    node.read_index(Bytes::from_static(b"early"));
    assert!(work(&mut node).read_states.is_empty());
    acknowledge(&mut node, 2, NEW);
    let sent = work(&mut node);
    let heartbeat = sent.messages.iter().find(|m| m.message_type == MessageType::Heartbeat);
    let context = heartbeat.unwrap().context.clone();
    assert!(sent.read_states.is_empty(), "no quorum has confirmed the read");
    let response = message(MessageType::HeartbeatResp, 2, 1, term.0);
    node.step(Message { context, ..response }).unwrap();
    let read = &work(&mut node).read_states[0];
    assert_eq!((read.index, &read.context[..]), (Index(NEW), &b"early"[..]));
}

#[test]
fn sole_voter_confirms_reads_only_after_its_first_commit() {
    let mut node = member(1, &[1], |_| {});
    node.campaign();
    let vote = node.ready();
    node.storage_mut().set_hard_state(vote.hard_state.unwrap());
    node.advance();
    assert!(node.status().is_leader());
    node.read_index(Bytes::from_static(b"early"));
    let first = node.ready();
    assert!(first.read_states.is_empty(), "what was committed before the restart is not known");
    node.storage_mut().append(&first.entries);
    node.advance();
    assert_eq!(work(&mut node).read_states[0].index, Index(NEW));
}

#[test]
fn removed_leader_does_not_confirm_reads_alone() {
    let mut node = member(1, &[1, 2], |_| {});
    elect(&mut node, 2);
    acknowledge(&mut node, 2, NEW);
    work(&mut node);
    let remove = proto::raftpb::ConfChange {
        change_type: proto::raftpb::ConfChangeType::RemoveNode,
        node_id: 1,
        ..Default::default()
    };
    node.apply_conf_change(Index(NEW), remove.into()).unwrap();
    node.read_index(Bytes::from_static(b"late"));
    assert!(work(&mut node).read_states.is_empty());
}

#[test]
fn propose_if_leader_requires_leadership_of_the_given_term() {
    let mut node = member(1, &[1, 2, 3], |_| {});
    let data = || Bytes::from_static(b"x");
    let refused = node.propose_if_leader(Term(1), data());
    assert_eq!(refused, Err(Error::NotLeader { term: Term(1) }));
    let term = elect(&mut node, 2);
    node.propose_if_leader(term, data()).unwrap();
    let later = Term(term.0 + 1);
    assert_eq!(node.propose_if_leader(later, data()), Err(Error::NotLeader { term: later }));
}

#[test]
fn proposals_over_the_limit_are_dropped_until_others_are_applied() {
    let mut node = member(1, &[1, 2, 3], |config| config.uncommitted_size_max = 10);
    elect(&mut node, 2);
    let data = |size| Bytes::from(vec![b'x'; size]);
    node.propose(data(50)).expect("a single proposal of any size is accepted");
    assert_eq!(node.propose(data(1)), Err(Error::ProposalDropped));
    node.propose(Bytes::new()).expect("an empty proposal is always accepted");
    acknowledge(&mut node, 2, NEW + 1);
    work(&mut node);
    node.propose(data(10)).unwrap();
}

/// A leader that has evicted most of its entries from memory.
fn leader_with_evicted_entries(
    entries: &[Entry],
    size_per_message_max: u64,
) -> RawNode<MemoryStorage> {
    let like = crate::testing::storage(&[1, 2, 3]);
    let mut log = MemoryStorage::bounded(30);
    log.apply_snapshot(like.snapshot().unwrap()).unwrap();
    log.append(entries);
    log.set_hard_state(like.initial_state().0);
    let mut config = Config::new(MemberId(1), Box::new(env::SeededRng::new(1)));
    config.applied = Index(START);
    config.size_per_message_max = size_per_message_max;
    let mut node = RawNode::new(config, log).unwrap();
    elect(&mut node, 2);
    work(&mut node);
    node
}

/// Steps a rejection from a follower whose log ends at `last`.
fn reject(node: &mut RawNode<MemoryStorage>, from: u64, prev_index: u64, last: u64) {
    let rejection = message(MessageType::AppResp, from, 1, node.term().0);
    let rejection = Message { index: prev_index, reject: true, reject_hint: last, ..rejection };
    node.step(rejection).unwrap();
}

#[test]
fn follower_that_lost_acknowledged_entries_gets_one_append_per_heartbeat() {
    let mut node = member(1, &[1, 2, 3], |_| {});
    elect(&mut node, 2);
    work(&mut node);
    acknowledge(&mut node, 3, NEW);
    work(&mut node);
    node.report_unreachable(MemberId(3));
    let appends = |node: &mut RawNode<MemoryStorage>| {
        let sent = work(node).messages;
        sent.iter().filter(|m| m.message_type == MessageType::App && m.to == 3).count()
    };
    for _ in 0..3 {
        let response = message(MessageType::HeartbeatResp, 3, 1, node.term().0);
        node.step(response).unwrap();
        assert_eq!(appends(&mut node), 1);
        reject(&mut node, 3, NEW, START - 5);
        assert_eq!(appends(&mut node), 0, "the same append would be rejected again");
    }
}

#[test]
fn evicted_entries_are_requested_once_and_then_sent() {
    let mut node = leader_with_evicted_entries(&crate::testing::entries(NEW, &[1; 20]), 1000);
    reject(&mut node, 3, START + 20, START);
    let ready = work(&mut node);
    let wanted = LogRead { low: Index(NEW), high: Index(NEW + 21), size_max: 1000 };
    assert_eq!(ready.log_reads, [wanted]);
    node.step(message(MessageType::HeartbeatResp, 3, 1, node.term().0)).unwrap();
    assert!(work(&mut node).log_reads.is_empty(), "the read is already outstanding");
    node.storage_mut().insert_fetched(crate::testing::entries(NEW, &[1; 20]));
    node.log_read_done(Index(NEW));
    let sent = work(&mut node).messages;
    let append = sent.iter().find(|m| m.message_type == MessageType::App && m.to == 3).unwrap();
    assert_eq!(append.entries, crate::testing::entries(NEW, &[1; 20]));
}

#[test]
fn each_lagging_follower_has_one_log_read_outstanding() {
    let all = crate::testing::entries(NEW, &[1; 200]);
    let mut node = leader_with_evicted_entries(&all, 20);
    reject(&mut node, 2, START + 200, START);
    reject(&mut node, 3, START + 200, START + 100);
    let mut reads = std::collections::VecDeque::new();
    for _ in 0..20 {
        while node.has_ready() {
            let ready = work(&mut node);
            reads.extend(ready.log_reads);
            for sent in ready.messages {
                let Some(last) = sent.entries.last() else { continue };
                acknowledge(&mut node, sent.to, last.index);
            }
        }
        assert_eq!(reads.len(), 2, "{reads:?}");
        let LogRead { low, high, size_max } = reads.pop_front().unwrap();
        let range = (low.0 - NEW) as usize..(high.0 - NEW).min(200) as usize;
        node.storage_mut().insert_fetched(crate::limit_size(all[range].iter(), size_max));
        node.log_read_done(low);
    }
}

#[test]
fn evicted_committed_entries_are_applied_after_they_are_fetched() {
    let all = crate::testing::entries(NEW, &[1; 5]);
    let mut log = MemoryStorage::bounded(20);
    log.apply_snapshot(crate::testing::storage(&[1]).snapshot().unwrap()).unwrap();
    log.append(&all);
    log.set_hard_state(HardState { term: 1, vote: 0, commit: NEW + 4 });
    let mut config = Config::new(MemberId(1), Box::new(env::SeededRng::new(1)));
    config.applied = Index(START);
    let mut node = RawNode::new(config, log).unwrap();
    let ready = work(&mut node);
    assert!(ready.committed_entries.is_empty() && !node.has_ready(), "the read is not repeated");
    assert_eq!(ready.log_reads[0].low, Index(NEW));
    node.storage_mut().insert_fetched(all[..3].to_vec());
    node.log_read_done(Index(NEW));
    assert_eq!(work(&mut node).committed_entries, all);
}

#[test]
fn follower_drops_appends_over_the_unstable_size_limit() {
    let mut node = member(1, &[1, 2, 3], |config| {
        asynchronous(config);
        config.unstable_size_max = 10;
    });
    node.step(append((2, 1), 2, (1, START), &[2, 2, 2])).unwrap();
    let job = node.ready().append.unwrap();
    node.step(append((2, 1), 2, (2, NEW + 2), &[2])).unwrap();
    assert_eq!((node.last_index(), node.unstable_size()), (Index(NEW + 2), 9));
    do_append(&mut node, job);
    node.step(append((2, 1), 2, (2, NEW + 2), &[2])).unwrap();
    assert_eq!(node.last_index(), Index(NEW + 3));
}

#[test]
fn unapplied_conf_change_prevents_campaigning() {
    let mut node = member(1, &[1, 2, 3], |_| {});
    let mut change = append((2, 1), 2, (1, START), &[2]);
    change.entries[0].entry_type = proto::raftpb::EntryType::ConfChange;
    change.entries[0].data = Bytes::new();
    change.commit = NEW;
    node.step(change).unwrap();
    node.campaign();
    assert_eq!(node.soft_state().role, Role::Follower);
    work(&mut node);
    node.campaign();
    assert_ne!(node.soft_state().role, Role::Follower);
}

#[test]
fn heartbeat_past_the_log_returns_log_lost_and_sends_no_response() {
    let mut node = member(1, &[1, 2, 3], |_| {});
    let heartbeat = message(MessageType::Heartbeat, 2, 1, 2);
    let lost = node.step(Message { commit: START + 5, ..heartbeat }).unwrap_err();
    let commit = Index(START + 5);
    let last = Index(START);
    assert_eq!(lost, Error::LogLost { commit, last });
    assert_eq!(
        lost.to_string(),
        "tocommit(15) is out of range [lastIndex(10)]. Was the raft log corrupted, truncated, or lost?"
    );
    assert!(work(&mut node).messages.is_empty());
    assert_eq!(node.hard_state().commit, START);
}

#[test]
fn invalid_messages_are_rejected() {
    let mut node = member(1, &[1, 2, 3], |_| {});
    let local = message(MessageType::StorageAppendResp, 2, 1, 1);
    assert_eq!(node.step(local), Err(Error::LocalMessage));
    let thread = message(MessageType::AppResp, LOCAL_APPEND_THREAD.0, 1, 1);
    assert_eq!(node.step(thread), Err(Error::LocalMessage));
    let own = message(MessageType::VoteResp, 1, 1, 1);
    assert_eq!(node.step(own), Err(Error::LocalMessage));
    let other = message(MessageType::Heartbeat, 2, 3, 1);
    assert_eq!(node.step(other), Err(Error::WrongRecipient { to: MemberId(3) }));
    let unknown = message(MessageType::AppResp, 9, 1, 1);
    assert_eq!(node.step(unknown), Err(Error::PeerNotFound));
    let termless = message(MessageType::App, 2, 1, 0);
    assert_eq!(node.step(termless), Err(Error::Malformed("no term")));
    let mut gap = append((2, 1), 2, (1, START), &[2, 2]);
    gap.entries[1].index += 1;
    assert_eq!(node.step(gap), Err(Error::Malformed("entries with gaps")));
    assert_eq!(node.term(), Term(1), "the messages had no effect");
}

#[test]
fn read_request_needs_exactly_one_entry() {
    let mut node = member(1, &[1, 2, 3], |_| {});
    elect(&mut node, 2);
    let malformed = Err(Error::Malformed("expected exactly one entry"));

    for (count, expected) in [(0, malformed.clone()), (1, Ok(())), (2, malformed)] {
        let entries = vec![Entry::default(); count];
        let request = Message { entries, ..message(MessageType::ReadIndex, 2, 1, 0) };
        assert_eq!(node.step(request), expected, "{count} entries");
    }
}

#[test]
fn read_response_confirms_a_read_only_with_exactly_one_entry() {
    let mut node = member(1, &[1, 2, 3], |_| {});
    node.step(message(MessageType::Heartbeat, 2, 1, 1)).unwrap();

    for (count, reads) in [(0, 0), (1, 1), (2, 0)] {
        let entries = vec![Entry::default(); count];
        let response = message(MessageType::ReadIndexResp, 2, 1, 1);
        node.step(Message { index: START, entries, ..response }).unwrap();
        assert_eq!(work(&mut node).read_states.len(), reads, "{count} entries");
    }
}

#[test]
fn inflight_byte_limit_must_hold_the_largest_message() {
    // A limit of 0 means no limit.
    for (limit, is_valid) in [(0, true), (99, false), (100, true), (101, true)] {
        let mut config = Config::new(MemberId(1), Box::new(env::SeededRng::new(1)));
        config.size_per_message_max = 100;
        config.inflight_bytes_max = limit;

        let created = RawNode::new(config, storage(&[1]));
        assert_eq!(created.is_ok(), is_valid, "limit {limit}");
    }
}

#[test]
fn follower_ignores_candidates_for_exactly_one_election_timeout() {
    for (ticks, vote) in [(9, 0), (10, 3)] {
        let mut node = member(1, &[1, 2, 3], |config| config.check_quorum = true);
        node.step(message(MessageType::Heartbeat, 2, 1, 1)).unwrap();
        node.set_randomized_election_timeout(15);
        (0..ticks).for_each(|_| node.tick());

        let request = Message { index: START, log_term: 1, ..message(MessageType::Vote, 3, 1, 2) };
        node.step(request).unwrap();
        assert_eq!(node.hard_state().vote, vote, "after {ticks} ticks");
    }
}

#[test]
fn member_reports_whether_it_is_a_voter_and_the_sole_one() {
    // The voters, outgoing voters and learners, and whether member 1 is a voter and the sole one.
    let cases = [
        (vec![1], vec![], vec![], (true, true)),
        (vec![1], vec![], vec![2], (true, true)),
        (vec![1, 2], vec![], vec![], (true, false)),
        (vec![1], vec![1, 2], vec![], (true, false)),
        (vec![2], vec![1], vec![], (true, false)),
        (vec![2], vec![], vec![1], (false, false)),
        (vec![2], vec![], vec![], (false, false)),
    ];
    for (voters, voters_outgoing, learners, expected) in cases {
        let conf_state = ConfState { voters, voters_outgoing, learners, ..ConfState::default() };
        let node = member_in(1, conf_state.clone(), |_| {});
        assert_eq!((node.is_voter(), node.is_sole_voter()), expected, "{conf_state:?}");
    }
}

#[test]
fn only_a_leader_reports_match_indexes() {
    let mut node = member(1, &[1, 2, 3], |_| {});
    assert_eq!(node.match_index(MemberId(2)), None);

    elect(&mut node, 2);
    work(&mut node);
    acknowledge(&mut node, 2, NEW);

    let matched = [2, 3, 9].map(|id| node.match_index(MemberId(id)));
    assert_eq!(matched, [Some(Index(NEW)), Some(Index(0)), None]);
}

#[test]
fn leader_reports_a_transfer_until_it_times_out() {
    let mut node = member(1, &[1, 2, 3], |_| {});
    elect(&mut node, 2);
    assert!(!node.is_transferring());

    node.transfer_leader(MemberId(2));
    assert!(node.is_transferring());

    (0..10).for_each(|_| node.tick());
    assert!(!node.is_transferring());
}

#[test]
fn conf_change_resets_only_the_progress_of_a_replaced_member() {
    let conf_state = ConfState { voters: vec![1, 2], learners: vec![3], ..ConfState::default() };
    let mut node = member_in(1, conf_state, |_| {});
    elect(&mut node, 2);
    work(&mut node);
    acknowledge(&mut node, 2, NEW);
    acknowledge(&mut node, 3, NEW);

    // Only a learner can be replaced: a voter stays a member throughout the joint configuration.
    let steps = [ConfChangeType::RemoveNode, ConfChangeType::AddLearnerNode];
    let changes = steps.map(|change_type| ConfChangeSingle { change_type, node_id: 3 }).to_vec();
    let replacement = ConfChangeEntry::V2(ConfChangeV2 { changes, ..ConfChangeV2::default() });
    node.apply_conf_change(Index(NEW), replacement).unwrap();

    let matched = [1, 2, 3].map(|id| node.status().progress[&MemberId(id)].matched);
    assert_eq!(matched, [Index(NEW), Index(NEW), Index(0)]);
}

#[test]
fn bootstrap_commits_one_conf_change_per_peer() {
    let config = Config::new(MemberId(2), Box::new(env::SeededRng::new(1)));
    let mut node = RawNode::new(config, MemoryStorage::new()).unwrap();
    let peer = |id| Peer { id: MemberId(id), context: Bytes::from(format!("member {id}")) };
    node.bootstrap(&[peer(1), peer(2)]).unwrap();
    let ready = node.ready();
    assert_eq!(ready.hard_state, Some(HardState { term: 1, vote: 0, commit: 2 }));
    assert_eq!(ready.entries, ready.committed_entries);
    let ids: Vec<_> = ready.entries.iter().map(|e| (e.term, e.index)).collect();
    assert_eq!(ids, [(1, 1), (1, 2)]);
    node.storage_mut().append(&ready.entries);
    for entry in &ready.committed_entries {
        let change = ConfChangeEntry::decode(entry).unwrap().unwrap();
        node.apply_conf_change(Index(entry.index), change).unwrap();
    }
    node.advance();
    assert_eq!(node.status().config.conf_state().voters, [1, 2]);
    assert!(node.bootstrap(&[peer(1)]).is_err(), "the log is not empty");
}

#[test]
fn invalid_settings_and_persisted_states_are_rejected() {
    let start = |set: fn(&mut Config), storage| {
        let mut config = Config::new(MemberId(1), Box::new(env::SeededRng::new(1)));
        set(&mut config);
        RawNode::<MemoryStorage>::new(config, storage).err().map(|error| error.to_string())
    };
    let log = || crate::testing::storage(&[1]);
    let text = start(|config| config.heartbeat_tick = 10, log());
    assert_eq!(text.unwrap(), "election tick must be greater than heartbeat tick");
    let text = start(|config| config.id = LOCAL_APPEND_THREAD, log());
    assert_eq!(text.unwrap(), "cannot use local target as id");
    let text = start(|config| config.applied = Index(99), log());
    assert_eq!(text.unwrap(), "applied(99) is out of range [prevApplied(10), committed(10)]");
    let mut beyond = log();
    beyond.set_hard_state(HardState { term: 1, vote: 0, commit: 99 });
    let text = start(|_| {}, beyond);
    assert_eq!(text.unwrap(), "1 state.commit 99 is out of range [10, 10]");
    assert_eq!(start(|_| {}, log()), None);
}

#[test]
fn a_leader_commits_entries_of_earlier_terms_only_with_one_of_its_own() {
    let mut node = member(1, &[1, 2, 3], |_| {});
    node.step(append((2, 1), 2, (1, START), &[2])).unwrap();
    work(&mut node);
    elect(&mut node, 3);
    work(&mut node);
    acknowledge(&mut node, 3, NEW);
    assert_eq!(node.hard_state().commit, START, "a majority has it, and it may yet be lost");
    acknowledge(&mut node, 3, NEW + 1);
    assert_eq!(node.hard_state().commit, NEW + 1);
}

#[test]
fn status_json_matches_etcd() {
    let mut node = member(1, &[1], |_| {});
    node.campaign();
    work(&mut node);
    assert_eq!(
        node.status().to_string(),
        concat!(
            r#"{"id":"1","term":2,"vote":"1","commit":11,"lead":"1","raftState":"StateLeader","#,
            r#""applied":11,"progress":{"1":{"match":11,"next":12,"state":"StateReplicate"}},"#,
            r#""leadtransferee":"0"}"#
        )
    );
    assert_eq!(node.log_term(Index(99)), Err(StorageError::Unavailable));
}

#[test]
fn lease_based_reads_are_confirmed_immediately() {
    let mut node = member(1, &[1, 2, 3], |config| {
        config.check_quorum = true;
        config.read_only = crate::ReadOnlyOption::LeaseBased;
    });
    elect(&mut node, 2);
    acknowledge(&mut node, 2, NEW);
    work(&mut node);
    node.read_index(Bytes::from_static(b"now"));
    let ready = work(&mut node);
    assert_eq!(ready.read_states[0].index, Index(NEW));
    assert!(ready.messages.is_empty());
}

#[test]
fn forwarded_transfer_request_can_be_forwarded_again() {
    let mut node = member(1, &[1, 2, 3], |_| {});
    node.step(message(MessageType::Heartbeat, 2, 1, 3)).unwrap();
    work(&mut node);
    node.step(message(MessageType::TransferLeader, 3, 1, 3)).unwrap();
    let forwarded = message(MessageType::TransferLeader, 3, 2, 3);
    assert_eq!(work(&mut node).messages, [forwarded]);
}

#[test]
fn raw_node_is_send() {
    fn is_send<T: Send>() {}
    is_send::<RawNode<MemoryStorage>>();
}
