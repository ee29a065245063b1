//! Tests the raft core's actions and their timing.

use std::collections::VecDeque;
use std::rc::{Rc, Weak};

use env::{SeededRng, WallTime};
use prost::Message as _;
use proto::etcdserverpb::{InternalRaftRequest, PutRequest, Request};
use proto::membershippb::{ClusterVersionSetRequest, DowngradeInfoSetRequest};
use proto::raftpb::{ConfChange, EntryType, SnapshotMetadata};
use raft::{Config, StorageWrites};

use super::*;
use crate::pipeline::raft::read_index::READ_RETRY_INTERVAL;

/// A read. Its caller holds a second reference for as long as it waits.
type Read = Rc<()>;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(7);

/// Member 1 of a cluster of `voters`, with no known leader.
fn member(voters: &[u64]) -> RaftCore<Read> {
    member_in_term(voters, 0)
}

/// Like [`member`], with a stored term. Its last entry has term 1.
fn member_in_term(voters: &[u64], term: u64) -> RaftCore<Read> {
    let conf_state = ConfState { voters: voters.to_vec(), ..ConfState::default() };
    let metadata = SnapshotMetadata { conf_state, index: 10, term: 1 };
    let mut storage = MemoryStorage::new();
    storage.apply_snapshot(Snapshot { metadata, ..Snapshot::default() }).unwrap();
    if term > 0 {
        storage.set_hard_state(proto::raftpb::HardState { term, vote: 0, commit: 10 });
    }
    let mut config = Config::new(MemberId(1), Box::new(SeededRng::new(1)));
    config.applied = Index(10);
    config.storage_writes = StorageWrites::Asynchronous;
    let raw = RawNode::new(config, storage).unwrap();
    let ids = RequestIds::new(MemberId(1), WallTime(0));
    RaftCore::new(MemberId(1), raw, ids, |read| Rc::strong_count(read) == 1, REQUEST_TIMEOUT)
}

/// Completes every append immediately.
fn stored(actions: Vec<RaftAction<Read>>) -> Vec<RaftEvent<Read>> {
    let appends = actions.into_iter().filter_map(|action| match action {
        RaftAction::Append(append) => Some(RaftEvent::Appended(append)),
        _ => None,
    });
    appends.collect()
}

fn vote_requests(actions: &[RaftAction<Read>]) -> usize {
    let sent = actions.iter().filter_map(|action| match action {
        RaftAction::Send(messages) => Some(messages),
        _ => None,
    });
    sent.flatten().filter(|message| message.message_type == MessageType::Vote).count()
}

#[test]
fn a_vote_request_is_not_sent_before_its_term_is_stored() {
    let mut member = member(&[1, 2, 3]);
    let now = Monotonic(0);
    let mut actions = Vec::new();
    while member.status().term == Term(0) {
        actions.extend(member.round(now, [RaftEvent::Tick].into_iter()));
    }
    assert_eq!(vote_requests(&actions), 0);
    assert_eq!(vote_requests(&member.round(now, stored(actions).into_iter())), 2);
}

#[test]
fn only_a_sole_voter_that_committed_in_its_term_has_a_local_read_index() {
    let mut alone = member_in_term(&[1], 1);
    let now = Monotonic(0);
    let mut events = Vec::new();
    while alone.status().committed == Index(10) {
        assert_eq!(alone.local_read_index(), None);
        events = stored(alone.round(now, events.into_iter()));
    }
    assert_eq!(alone.local_read_index(), Some(Index(11)));

    let change = ConfChangeEntry::V1(ConfChange { node_id: 2, ..ConfChange::default() });
    let conf_state = ConfState { voters: vec![1, 2], ..ConfState::default() };
    let added = RaftEvent::ConfChange { index: Index(11), change: Some(change), conf_state };
    alone.round(now, [added].into_iter());
    assert!(alone.status().is_leader);
    assert_eq!(alone.local_read_index(), None);
}

#[test]
fn leader_only_proposal_is_dropped_in_a_later_term() {
    let mut member = member(&[1]);
    let now = Monotonic(0);
    let mut events = Vec::new();
    while !member.status().is_leader {
        events = stored(member.round(now, events.into_iter()));
    }
    let (term, last) = member.status().last;
    let mut deadlines = lease::Deadlines::new(lease::Options::default());
    for (of, proposed) in [(Term(term.get() - 1), 0), (term, 1)] {
        deadlines.promote(of, now, [], Duration::ZERO);
        let term = deadlines.term().unwrap();
        let revoke = RaftEvent::ProposeIfLeader { term, data: Bytes::from_static(b"revoke") };
        member.round(now, [revoke].into_iter());
        assert_eq!(member.status().last.1, Index(last.get() + proposed), "of {of}");
    }
}

#[test]
fn abandoned_reads_are_dropped_while_there_is_no_leader() {
    let mut member = member(&[1, 2, 3]);
    let mut now = Monotonic(0);
    let waiting = Read::default();
    member.round(now, [RaftEvent::Read(Rc::clone(&waiting))].into_iter());
    let mut left: Vec<Weak<()>> = Vec::new();
    for _ in 0..100 {
        now = now + Duration::from_millis(50);
        let callers: Vec<Read> = (0..10).map(|_| Read::default()).collect();
        left.extend(callers.iter().map(Rc::downgrade));
        member.round(now, callers.iter().cloned().map(RaftEvent::Read));
        drop(callers);
        // The reads of one attempt, plus those that arrived during it.
        let held = left.iter().filter(|read| read.strong_count() > 0).count();
        assert!(held <= 110, "{held} reads are held, and one caller waits");
    }
    assert_eq!(Rc::strong_count(&waiting), 2, "its caller still waits");
    drop(waiting);
    let late = now + READ_RETRY_INTERVAL;
    member.round(late, std::iter::empty());
    assert!(left.iter().all(|read| read.strong_count() == 0));
    assert!(!member.reads.is_in_flight());
}

/// A heartbeat from member 2 as the leader.
fn heartbeat() -> RaftEvent<Read> {
    let message_type = MessageType::Heartbeat;
    let term = 5;
    RaftEvent::Message(Box::new(Message {
        message_type,
        from: 2,
        to: 1,
        term,
        ..Message::default()
    }))
}

/// The proposals forwarded to the leader.
fn forwarded(actions: Vec<RaftAction<Read>>) -> Vec<Message> {
    let sent = actions.into_iter().filter_map(|action| match action {
        RaftAction::Send(messages) => Some(messages),
        _ => None,
    });
    sent.flatten().filter(|message| message.message_type == MessageType::Prop).collect()
}

#[test]
fn large_proposals_are_forwarded_in_separate_messages() {
    let mut member = member(&[1, 2, 3]);
    let now = Monotonic(0);
    let led = member.round(now, [heartbeat()].into_iter());
    member.round(now, stored(led).into_iter());
    let sizes = [700, 1500, 100, 200, 300, 600];
    let propose = |size: &usize| RaftEvent::Propose { id: 0, data: vec![0; size << 10].into() };
    let actions = member.round(now, sizes.iter().map(propose));
    let forwarded = forwarded(actions).into_iter();
    let forwarded = forwarded
        .map(|message| message.entries.iter().map(|entry| entry.data.len() >> 10).collect());
    let expected: [Vec<usize>; 4] = [vec![700], vec![1500], vec![100, 200, 300], vec![600]];
    assert_eq!(forwarded.collect::<Vec<Vec<usize>>>(), expected);
}

/// The leader of a three-member cluster.
fn leader() -> RaftCore<Read> {
    let mut member = member(&[1, 2, 3]);
    let mut events = Vec::new();
    while member.status().term == Term(0) {
        events = stored(member.round(Monotonic(0), [RaftEvent::Tick].into_iter()));
    }
    let message_type = MessageType::VoteResp;
    let term = member.status().term.get();
    let vote = Message { message_type, term, from: 2, to: 1, ..Message::default() };
    events.push(RaftEvent::Message(Box::new(vote)));
    while !events.is_empty() {
        events = stored(member.round(Monotonic(0), events.into_iter()));
    }
    assert!(member.status().is_leader);
    member
}

/// How many entries the leader appends when a peer forwards a put followed by this entry.
fn taken(member: &mut RaftCore<Read>, entry_type: EntryType, data: &[u8]) -> u64 {
    let put = InternalRaftRequest { put: Some(PutRequest::default()), ..Default::default() };
    let put = Entry { data: put.encode_to_vec().into(), ..Entry::default() };
    let other = Entry { entry_type, data: data.to_vec().into(), ..Entry::default() };
    let message_type = MessageType::Prop;
    let entries = vec![put, other];
    let proposal = Message { message_type, entries, from: 2, to: 1, ..Message::default() };
    let before = member.status().last.1.get();
    member.round(Monotonic(0), [RaftEvent::Message(Box::new(proposal))].into_iter());
    member.status().last.1.get() - before
}

/// A cluster version in each of the three forms in which members propose it.
fn versions(version: &str) -> [Vec<u8>; 3] {
    let legacy = Request {
        id: Some(7),
        method: Some("PUT".to_owned()),
        path: Some("/0/version".to_owned()),
        val: Some(version.to_owned()),
        ..Request::default()
    };
    let cluster_version_set = Some(ClusterVersionSetRequest { ver: version.to_owned() });
    let set = InternalRaftRequest { cluster_version_set, ..Default::default() };
    let data = legacy.encode_to_vec();
    let wrapped = InternalRaftRequest { v2: Some(legacy), ..Default::default() };
    [set.encode_to_vec(), data, wrapped.encode_to_vec()]
}

#[test]
fn unappliable_forwarded_proposal_is_dropped() {
    let mut member = leader();
    for data in versions("3.5.0") {
        assert_eq!(taken(&mut member, EntryType::Normal, &data), 2, "{data:?}");
    }
    let unknown = InternalRaftRequest { id: 1, ..Default::default() }.encode_to_vec();
    let downgrade = DowngradeInfoSetRequest { enabled: true, ver: "x".to_owned() };
    let downgrade =
        InternalRaftRequest { downgrade_info_set: Some(downgrade), ..Default::default() };
    let others = [vec![0xff], unknown, downgrade.encode_to_vec()];
    for data in versions("x").into_iter().chain(others) {
        assert_eq!(taken(&mut member, EntryType::Normal, &data), 0, "{data:?}");
    }
    let change = ConfChangeEntry::V1(ConfChange::default());
    let joint = ConfChangeEntry::V2(change.clone().into_v2()).encode();
    assert_eq!(taken(&mut member, joint.0, &joint.1), 0);
    assert_eq!(taken(&mut member, EntryType::ConfChange, &[0xff]), 0);
    assert_eq!(
        taken(&mut member, EntryType::ConfChange, &[]),
        0,
        "the log takes none without data"
    );
    assert_eq!(taken(&mut member, EntryType::ConfChange, &change.encode().1), 2);
}

#[test]
fn proposal_forwarded_during_a_transfer_is_appended_once() {
    let mut member = leader();
    let last = member.status().last.1.get();
    member.round(Monotonic(0), [RaftEvent::Transfer(MemberId(2))].into_iter());
    assert_eq!(taken(&mut member, EntryType::Normal, &versions("3.5.0")[0]), 0);
    // The transferee never takes over.
    while member.raw.is_transferring() {
        assert_eq!(member.status().last.1.get(), last);
        member.round(Monotonic(0), [RaftEvent::Tick].into_iter());
    }
    for _ in 0..3 {
        assert_eq!(member.status().last.1.get(), last + 2);
        member.round(Monotonic(0), [RaftEvent::Tick].into_iter());
    }
}

#[test]
fn thawed_leader_takes_proposals_only_after_a_new_confirmation() {
    let mut member = leader().noticing_freezes(Duration::from_secs(1));
    let (Term(term), Index(index)) = member.status().last;
    let response = |message_type, context| {
        let message = Message { message_type, context, term, index, ..Message::default() };
        RaftEvent::Message(Box::new(Message { from: 2, to: 1, ..message }))
    };
    member.round(Monotonic(0), [response(MessageType::AppResp, Bytes::new())].into_iter());
    let put = || RaftEvent::Propose { id: 7, data: Bytes::from_static(b"put") };
    let now = Monotonic(0) + Duration::from_secs(5);
    let queued = [response(MessageType::HeartbeatResp, Bytes::new()), put()];
    let actions = member.round(now, queued.into_iter());
    let [RaftAction::Dropped(7), RaftAction::Send(sent)] = &actions[..] else {
        panic!("the put was not dropped");
    };
    let confirmation = response(MessageType::HeartbeatResp, sent.last().unwrap().context.clone());
    member.round(now, [confirmation].into_iter());
    member.round(now, [put()].into_iter());
    assert_eq!(member.status().last.1, Index(index + 1));
}

/// A put forwarded by member 3.
fn proposed(value: Vec<u8>) -> Message {
    let put = Some(PutRequest { value: value.into(), ..PutRequest::default() });
    let put = InternalRaftRequest { put, ..Default::default() };
    let entries = vec![Entry { data: put.encode_to_vec().into(), ..Entry::default() }];
    Message { message_type: MessageType::Prop, entries, from: 3, to: 1, ..Message::default() }
}

#[test]
fn buffered_proposals_go_to_the_next_leader_unless_expired() {
    let mut member = member(&[1, 2, 3]);
    let begin = Monotonic(0);
    let later = Monotonic(0) + Duration::from_secs(1);
    for (now, value) in [(begin, b"early"), (later, b"later")] {
        let proposal = RaftEvent::Message(Box::new(proposed(value.to_vec())));
        assert_eq!(forwarded(member.round(now, [proposal].into_iter())), []);
    }
    let now = begin + REQUEST_TIMEOUT;
    let expected = Message { to: 2, ..proposed(b"later".to_vec()) };
    assert_eq!(forwarded(member.round(now, [heartbeat()].into_iter())), [expected]);
    assert_eq!(forwarded(member.round(now, [heartbeat()].into_iter())), []);
}

#[test]
fn forwarded_proposal_buffer_is_bounded() {
    let mut member = member(&[1, 2, 3]);
    let proposals = (0..40).map(|_| RaftEvent::Message(Box::new(proposed(vec![0; 1 << 20]))));
    member.round(Monotonic(0), proposals);
    let sent = forwarded(member.round(Monotonic(0), [heartbeat()].into_iter()));
    assert_eq!(sent.len(), 15, "of 1 MiB and a little each");
}

#[test]
fn follower_campaigns_after_its_leaders_removal_and_again_after_a_split_vote() {
    let failover = Failover::new(Duration::from_millis(100), Duration::from_secs(5));
    let mut member = member_in_term(&[1, 2, 3], 1).replacing_leaders(Some(failover), None);
    let message = |message_type, from, term, reject| {
        RaftEvent::Message(Box::new(Message {
            message_type,
            from,
            to: 1,
            term,
            reject,
            ..Message::default()
        }))
    };
    let heartbeat = || message(MessageType::Heartbeat, 3, 1, false);
    let change_type = proto::raftpb::ConfChangeType::RemoveNode;
    let change =
        Some(ConfChangeEntry::V1(ConfChange { change_type, node_id: 3, ..ConfChange::default() }));
    let conf_state = ConfState { voters: vec![1, 2], ..ConfState::default() };
    let removal = RaftEvent::ConfChange { index: Index(11), change, conf_state };
    member.round(Monotonic(0), [heartbeat(), removal].into_iter());
    // This one was still queued.
    member.round(Monotonic(0), [heartbeat()].into_iter());
    for term in [2, 3] {
        let now = member.due().unwrap();
        assert!(now < Monotonic(0) + Duration::from_millis(200));
        let appended = stored(member.round(now, std::iter::empty()));
        assert_eq!(vote_requests(&member.round(now, appended.into_iter())), 1);
        assert_eq!((member.status().term, member.due()), (Term(term), None));
        member.round(now, [message(MessageType::VoteResp, 2, term, true)].into_iter());
    }
}

fn from_member_2(message: Message) -> RaftEvent<Read> {
    RaftEvent::Message(Box::new(Message { from: 2, to: 1, ..message }))
}

/// Runs a round with one event.
fn after(member: &mut RaftCore<Read>, event: RaftEvent<Read>) -> Vec<RaftAction<Read>> {
    member.round(Monotonic(0), [event].into_iter())
}

/// An append of term 5 with one entry, which follows the entry `index` of `log_term`.
fn append_after(index: u64, log_term: u64, commit: u64) -> RaftEvent<Read> {
    let entries = vec![Entry { index: index + 1, term: 5, ..Entry::default() }];
    let message_type = MessageType::App;
    from_member_2(Message {
        message_type,
        term: 5,
        index,
        log_term,
        entries,
        commit,
        ..Message::default()
    })
}

/// A follower that has stored the entries 11 and 12. Only the first is committed.
fn follower(voters: &[u64]) -> RaftCore<Read> {
    let mut member = member(voters);
    for append in [append_after(10, 1, 11), append_after(11, 5, 11)] {
        let actions = after(&mut member, append);
        member.round(Monotonic(0), stored(actions).into_iter());
    }
    member
}

#[test]
fn entry_commits_only_once_a_quorum_has_synced_it() {
    for is_leader_first in [true, false] {
        let mut member = leader();
        let proposed = after(&mut member, RaftEvent::Propose { id: 7, data: "put".into() });
        let (Term(term), Index(index)) = member.status().last;
        let message_type = MessageType::AppResp;
        let response = from_member_2(Message { message_type, term, index, ..Message::default() });
        let own = stored(proposed).pop().unwrap();
        let [first, second] = if is_leader_first { [own, response] } else { [response, own] };

        after(&mut member, first);
        assert!(member.status().committed < Index(index));
        after(&mut member, second);
        assert_eq!(member.status().committed, Index(index));
    }
}

#[test]
fn snapshot_is_installed_once_stored_and_before_later_entries_are_applied() {
    let mut member = member(&[1, 2, 3]);
    let conf_state = ConfState { voters: vec![1, 2, 3], ..ConfState::default() };
    let metadata = SnapshotMetadata { conf_state, index: 20, term: 5 };
    let snapshot = Some(Box::new(Snapshot { metadata, ..Snapshot::default() }));
    let message =
        Message { message_type: MessageType::Snap, term: 5, snapshot, ..Message::default() };
    let for_apply = |action: &RaftAction<Read>| match action {
        RaftAction::Install(snapshot) => Some(snapshot.metadata.index),
        RaftAction::Apply { entries, .. } => Some(entries[0].index),
        _ => None,
    };

    let mut actions = after(&mut member, from_member_2(message));
    actions.extend(after(&mut member, append_after(20, 5, 21)));
    assert_eq!(actions.iter().find_map(for_apply), None);

    let actions = member.round(Monotonic(0), stored(actions).into_iter());
    assert_eq!(actions.iter().filter_map(for_apply).collect::<Vec<_>>(), [20, 21]);
}

#[test]
fn only_committed_entries_are_offered_for_a_peers_repair() {
    let member = follower(&[1, 2, 3]);
    let offered = [11, 12, 13].map(|index| member.committed(Index(index)).map(|entry| entry.index));
    assert_eq!(offered, [Some(11), None, None]);
}

#[test]
fn rolled_back_member_ignores_the_appends_of_the_leader_that_revealed_it() {
    // In the last case, the member is not a voter.
    for (voters, expected) in [(&[1, 2][..], true), (&[1, 2, 3], false), (&[2, 3], false)] {
        let mut member = follower(voters);
        let message_type = MessageType::Heartbeat;
        let heartbeat = Message { message_type, term: 5, commit: 13, ..Message::default() };

        let actions = after(&mut member, from_member_2(heartbeat));
        let [RaftAction::RolledBack { is_one_of_two, .. }] = actions[..] else {
            panic!("the rollback is not reported");
        };
        assert_eq!(is_one_of_two, expected, "of {voters:?}");
        assert!(after(&mut member, append_after(13, 5, 13)).is_empty());
    }
}

#[test]
fn conflict_is_reported_only_for_a_committed_entry() {
    for (index, log_term, expected) in [(11, 5, false), (12, 4, false), (11, 4, true)] {
        let mut member = follower(&[1, 2, 3]);
        after(&mut member, append_after(index, log_term, 11));
        assert_eq!(member.status().has_conflict, expected, "at {index} of term {log_term}");
    }
}

#[test]
fn log_is_trimmed_only_once_a_snapshot_covers_the_index() {
    let mut member = follower(&[1, 2, 3]);
    assert!(after(&mut member, RaftEvent::TrimLog(Index(11))).is_empty());

    let metadata = SnapshotMetadata { conf_state: ConfState::default(), index: 11, term: 5 };
    let snapshot = Box::new(Snapshot { metadata, ..Snapshot::default() });
    let actions = after(&mut member, RaftEvent::SnapshotSaved { snapshot, compact_to: Index(1) });
    assert!(matches!(actions[..], [RaftAction::Release(Index(12))]));
    assert_eq!(member.raw.storage().first_index(), Index(12));
}

#[test]
fn only_proposals_of_an_earlier_term_are_orphaned() {
    let mut member = member(&[1, 2, 3]);
    // The applied entry has term 1.
    member.orphans.accepted(Term(0), Binding::None, [7].into_iter());
    member.orphans.accepted(Term(1), Binding::None, [8].into_iter());

    let lost: Vec<_> = (0..4).map(|_| member.orphans.tick(&member.raw)).collect();
    assert_eq!(lost, [vec![], vec![], vec![7], vec![]]);
}

const NONE: Vec<u64> = Vec::new();

/// A follower that has forwarded the proposal 7 to member 2 in term 5, and that message's term.
fn forwarder(is_accepted: bool) -> (RaftCore<Read>, u64) {
    let mut member = follower(&[1, 2, 3]).binding_proposals(move |_| is_accepted);
    let sent = forwarded(after(&mut member, RaftEvent::Propose { id: 7, data: "put".into() }));
    (member, sent[0].term)
}

/// The first append of term 6. It follows the entry `index` of term 5.
fn next_term_after(index: u64, commit: u64) -> RaftEvent<Read> {
    let entries = vec![Entry { index: index + 1, term: 6, ..Entry::default() }];
    let append = Message { entries, index, log_term: 5, term: 6, commit, ..Message::default() };
    from_member_2(Message { message_type: MessageType::App, ..append })
}

/// Stores and applies what `event` brings, and lets `ticks` pass. Returns the lost and the orphaned
/// proposals.
fn verdicts(member: &mut RaftCore<Read>, event: RaftEvent<Read>, ticks: usize) -> [Vec<u64>; 2] {
    let [mut lost, mut orphaned] = [Vec::new(), Vec::new()];
    let mut events = VecDeque::from_iter(std::iter::repeat_with(|| RaftEvent::Tick).take(ticks));
    events.push_front(event);
    while let Some(event) = events.pop_front() {
        for action in after(member, event) {
            match action {
                RaftAction::Append(append) => events.push_front(RaftEvent::Appended(append)),
                RaftAction::Apply { responses, .. } => {
                    events.push_front(RaftEvent::Applied(responses));
                }
                RaftAction::Lost(ids) => lost.extend(ids),
                RaftAction::Orphaned(ids) => orphaned.extend(ids),
                _ => {}
            }
        }
    }
    [lost, orphaned]
}

#[test]
fn bound_proposal_is_lost_only_once_an_entry_of_a_later_term_is_applied() {
    let (mut member, term) = forwarder(true);
    assert_eq!(term, 5);

    assert_eq!(verdicts(&mut member, next_term_after(12, 12), 5), [NONE, NONE]);
    assert!(member.orphans.awaits_apply(member.status().term));

    assert_eq!(verdicts(&mut member, next_term_after(12, 13), 0), [vec![7], NONE]);
    assert!(!member.orphans.awaits_apply(member.status().term));
}

#[test]
fn proposal_to_a_leader_without_support_is_never_lost() {
    let (mut member, term) = forwarder(false);
    assert_eq!(term, 0);
    assert_eq!(verdicts(&mut member, next_term_after(12, 13), 5), [NONE, vec![7]]);
}

#[test]
fn bound_proposal_is_never_lost_across_a_snapshot() {
    let (mut member, _) = forwarder(true);
    let conf_state = ConfState { voters: vec![1, 2, 3], ..ConfState::default() };
    let metadata = SnapshotMetadata { conf_state, index: 20, term: 6 };
    let snapshot = Some(Box::new(Snapshot { metadata, ..Snapshot::default() }));
    let message =
        Message { message_type: MessageType::Snap, term: 6, snapshot, ..Message::default() };

    assert_eq!(verdicts(&mut member, from_member_2(message), 5), [NONE, vec![7]]);
}

#[test]
fn change_of_members_is_never_bound() {
    let mut member = follower(&[1, 2, 3]).binding_proposals(|_| true);
    let change = ConfChangeEntry::V1(ConfChange { node_id: 4, ..ConfChange::default() });
    let sent = forwarded(after(&mut member, RaftEvent::ProposeConfChange { id: 7, change }));

    assert_eq!(sent[0].term, 0);
    assert_eq!(verdicts(&mut member, next_term_after(12, 13), 5), [NONE, vec![7]]);
}

#[test]
fn bound_proposal_outlasts_an_aborted_transfer() {
    let mut member = leader();
    let (Term(term), Index(last)) = member.status().last;
    after(&mut member, RaftEvent::Transfer(MemberId(2)));
    after(&mut member, RaftEvent::Message(Box::new(Message { term, ..proposed(Vec::new()) })));
    assert_eq!(member.status().last.1, Index(last));

    while member.raw.is_transferring() {
        after(&mut member, RaftEvent::Tick);
    }
    assert_eq!(member.status().last.1, Index(last + 1));
}
