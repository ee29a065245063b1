//! Tests the order and timing of the apply core's actions.

use apply::{Parts, Quota, Settings};
use backend::Committer;
use backend_fixtures::empty_backend;
use env::{Monotonic, WallTime};
use membership::{Attributes, Change, Cluster, Member};
use prost::Message as _;
use proto::membershippb::ClusterVersionSetRequest;
use proto::raftpb::ConfState;
use proto::version;
use simenv::SimClock;
use types::{MemberId, Term};

use super::*;

/// The apply core of a new member.
fn new_core() -> ApplyCore<()> {
    with_committer().0
}

fn with_committer() -> (ApplyCore<()>, Committer) {
    let (backend, committer) = empty_backend();
    (ApplyCore::new(new_applier(backend), None, 1000, Index(0)), committer)
}

pub(super) fn new_applier(mut backend: backend::Backend) -> Applier {
    let leases = lease::Leases::open(&backend, 2).unwrap();
    let restored = mvcc::Store::restore(backend.last_committed()).unwrap();
    let auth = auth::Store::open(&mut backend).unwrap();
    let members = membership::Store::open(&backend).unwrap();
    let conf_state = ConfState { voters: vec![1], ..ConfState::default() };
    let store = restored.store;
    let term = Term(0);
    let parts = Parts { backend, store, leases, auth, members, term, conf_state };
    let member = MemberId(1);
    let quota = Quota::Unlimited;
    let settings = Settings { member, quota, persist_checkpoints: false, learners_max: 1 };
    Applier::new(parts, settings).unwrap()
}

/// `count` entries, each the first of its term, with one response for raft.
fn entries(count: u64) -> ApplyEvent<()> {
    let entry = |index| Entry { index, term: index, ..Entry::default() };
    let responses = vec![Message::default()];
    ApplyEvent::Entries { entries: (1..=count).map(entry).collect(), responses }
}

/// A clock that advances 10 ms on every read.
struct SlowClock(SimClock);

impl Clock for SlowClock {
    fn now(&self) -> Monotonic {
        self.0.advance(Duration::from_millis(10));
        self.0.now()
    }

    fn wall(&self) -> WallTime {
        self.0.wall()
    }
}

fn name(action: &ApplyAction<()>) -> &'static str {
    match action {
        ApplyAction::Publish(..) => "publish",
        ApplyAction::Effects(..) => "effects",
        ApplyAction::Applied(_) => "applied",
        ApplyAction::AckToRaft(_) => "done",
        ApplyAction::Respond(..) => "respond",
        _ => "other",
    }
}

fn round(core: &mut ApplyCore<()>, event: Option<ApplyEvent<()>>) -> Vec<&'static str> {
    let clock = SlowClock(SimClock::new());
    let actions = core.round(event.into_iter(), |_| Waiter::Present, &clock).unwrap();
    actions.iter().map(name).collect()
}

#[test]
fn effects_precede_the_applied_index_and_callers_precede_the_ack_to_raft() {
    let actions = round(&mut new_core(), Some(entries(2)));
    let expected = ["publish", "effects", "effects", "applied", "respond", "respond", "done"];
    assert_eq!(actions, expected);
}

#[test]
fn results_are_delivered_while_a_backlog_is_applied() {
    let mut core = new_core();
    let mut actions = round(&mut core, Some(entries(100)));
    let mut rounds = 1;
    while core.has_more() {
        assert!(!actions.contains(&"done"), "the whole batch is acknowledged at once");
        let responses = actions.iter().filter(|name| **name == "respond").count();
        assert!((1..10).contains(&responses), "{responses} responses in a round");
        actions = round(&mut core, None);
        rounds += 1;
    }
    assert!(actions.contains(&"done") && rounds > 10, "after {rounds} rounds");
    assert_eq!(core.applier.view().index, Index(100));
}

#[test]
fn removal_of_the_last_voter_is_rejected_and_later_entries_apply() {
    let me = MemberId(1);
    let attributes = Attributes::default();
    let peer_urls = vec!["http://127.0.0.1:23800".to_owned()];
    let member = Member { id: me, peer_urls, is_learner: false, attributes };
    let mut ordered = entries(3);
    if let ApplyEvent::Entries { entries, .. } = &mut ordered {
        for (entry, change) in entries.iter_mut().zip([Change::Add(member), Change::Remove(me)]) {
            entry.entry_type = EntryType::ConfChange;
            entry.data = change.to_conf_change(7).encode_to_vec().into();
        }
    }
    let mut core = new_core();
    round(&mut core, Some(ordered));
    let view = core.applier.view();
    assert_eq!(view.index, Index(3));
    assert!(view.cluster.member(me).is_some() && !view.cluster.is_removed(me));
    assert_eq!(core.applier.conf_state().voters, [1]);
}

#[test]
fn conf_change_result_and_the_ack_to_raft_share_a_round() {
    let change = Change::Remove(MemberId(9)).to_conf_change_in(&Cluster::default(), 7);
    let mut ordered = entries(100);
    if let ApplyEvent::Entries { entries, .. } = &mut ordered {
        entries[0].entry_type = EntryType::ConfChange;
        entries[0].data = change.encode_to_vec().into();
    }
    let actions = round(&mut new_core(), Some(ordered));
    // A round's results reach the clients only after all of its actions.
    assert!(actions.contains(&"done") && actions.contains(&"respond"), "{actions:?}");
}

/// Processes an event and a tick, and runs the resulting commits.
fn settle(core: &mut ApplyCore<()>, committer: &mut Committer, event: ApplyEvent<()>) {
    let clock = SimClock::new();
    let mut events = vec![event, ApplyEvent::Tick];
    while !events.is_empty() {
        let actions = core.round(events.drain(..), |_| Waiter::Present, &clock).unwrap();
        for action in actions {
            if let ApplyAction::Commit(job) = action {
                committer.prepare(job).unwrap();
                events.push(ApplyEvent::Committed(committer.finish().unwrap()));
            }
        }
    }
}

fn version_set(index: u64, version: Version) -> ApplyEvent<()> {
    let set = ClusterVersionSetRequest { ver: version.to_string() };
    let request =
        InternalRaftRequest { cluster_version_set: Some(set), ..InternalRaftRequest::default() };
    let data = request.encode_to_vec().into();
    let entry = Entry { index, term: 1, data, ..Entry::default() };
    ApplyEvent::Entries { entries: vec![entry], responses: Vec::new() }
}

#[test]
fn a_lower_storage_version_waits_for_the_snapshot_of_the_lower_cluster_version() {
    let (mut core, mut committer) = with_committer();
    let mut after = |event| {
        settle(&mut core, &mut committer, event);
        core.applier.backend().schema_version().unwrap().unwrap()
    };
    after(version_set(1, version::V3_7));
    assert_eq!(after(ApplyEvent::StorageVersion(version::V3_7)), version::V3_7);
    after(version_set(2, version::V3_6));
    assert_eq!(after(ApplyEvent::StorageVersion(version::V3_6)), version::V3_7);
    assert_eq!(after(ApplyEvent::SnapshotSaved(Index(1))), version::V3_7, "one from before");
    assert_eq!(after(ApplyEvent::SnapshotSaved(Index(2))), version::V3_6);
}
