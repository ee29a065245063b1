//! What is told of applied entries, and when.

use std::path::Path;
use std::sync::Arc;

use apply::{Parts, Quota, Settings};
use backend::Committer;
use env::{Monotonic, WallTime};
use membership::{Attributes, Change, Member};
use prost::Message as _;
use proto::membershippb::ClusterVersionSetRequest;
use proto::raftpb::ConfState;
use proto::version;
use simenv::{SimClock, SimDisk};
use types::{MemberId, Term};

use super::*;

/// The applying side of a new member.
fn applying() -> Applying<()> {
    with_committer().0
}

fn with_committer() -> (Applying<()>, Committer) {
    let disk = SimDisk::new();
    disk.put_dir(Path::new("/data"));
    let (mut backend, committer) =
        backend::open(Arc::new(disk), backend::Options::new("/data/db")).unwrap();
    let leases = lease::Leases::open(&backend, 2).unwrap();
    let restored = mvcc::Store::restore(backend.last_committed()).unwrap();
    let auth = auth::Store::open(&mut backend).unwrap();
    let members = membership::Store::open(&backend).unwrap();
    let conf_state = ConfState { voters: vec![1], ..ConfState::default() };
    let (store, term) = (restored.store, Term(0));
    let parts = Parts { backend, store, leases, auth, members, term, conf_state };
    let (member, quota) = (MemberId(1), Quota::Unlimited);
    let settings = Settings { member, quota, persist_checkpoints: false, learners_max: 1 };
    let applier = Applier::new(parts, settings).unwrap();
    (Applying::new(applier, None, 1000, Index(0)), committer)
}

/// The first entries of so many terms; raft is told when they are applied.
fn entries(count: u64) -> Event<()> {
    let entry = |index| Entry { index, term: index, ..Entry::default() };
    let responses = vec![Message::default()];
    Event::Entries { entries: (1..=count).map(entry).collect(), responses }
}

/// Every look at it takes 10 ms.
struct Slow(SimClock);

impl Clock for Slow {
    fn now(&self) -> Monotonic {
        self.0.advance(Duration::from_millis(10));
        self.0.now()
    }

    fn wall(&self) -> WallTime {
        self.0.wall()
    }
}

fn name(action: &Action<()>) -> &'static str {
    match action {
        Action::Publish(..) => "publish",
        Action::Effects(..) => "effects",
        Action::Applied(_) => "applied",
        Action::Done(_) => "done",
        Action::Answer(..) => "answer",
        _ => "other",
    }
}

fn round(applying: &mut Applying<()>, event: Option<Event<()>>) -> Vec<&'static str> {
    let clock = Slow(SimClock::new());
    let actions = applying.round(event.into_iter(), |_| Waiter::Present, &clock).unwrap();
    actions.iter().map(name).collect()
}

#[test]
fn who_waits_for_an_entry_goes_on_behind_its_effects() {
    let told = round(&mut applying(), Some(entries(2)));
    let expected = ["publish", "effects", "effects", "applied", "done", "answer", "answer"];
    assert_eq!(told, expected);
}

#[test]
fn what_is_applied_is_answered_while_much_more_waits() {
    let mut applying = applying();
    let mut told = round(&mut applying, Some(entries(100)));
    let mut rounds = 1;
    while applying.has_more() {
        assert!(!told.contains(&"done"), "raft is told of all at once");
        let answers = told.iter().filter(|name| **name == "answer").count();
        assert!((1..10).contains(&answers), "{answers} answers in a round");
        told = round(&mut applying, None);
        rounds += 1;
    }
    assert!(told.contains(&"done") && rounds > 10, "after {rounds} rounds");
    assert_eq!(applying.view().index, Index(100));
}

#[test]
fn the_last_voter_stays_and_what_comes_behind_its_removal_is_applied() {
    let (me, attributes) = (MemberId(1), Attributes::default());
    let peer_urls = vec!["http://127.0.0.1:23800".to_owned()];
    let member = Member { id: me, peer_urls, is_learner: false, attributes };
    let mut ordered = entries(3);
    if let Event::Entries { entries, .. } = &mut ordered {
        for (entry, change) in entries.iter_mut().zip([Change::Add(member), Change::Remove(me)]) {
            entry.entry_type = EntryType::ConfChange;
            entry.data = change.to_conf_change(7).encode_to_vec().into();
        }
    }
    let mut applying = applying();
    round(&mut applying, Some(ordered));
    let view = applying.view();
    assert_eq!(view.index, Index(3));
    assert!(view.cluster.member(me).is_some() && !view.cluster.is_removed(me));
    assert_eq!(applying.applier().conf_state().voters, [1]);
}

#[test]
fn who_changed_the_members_is_answered_when_raft_takes_the_next_change() {
    let change = Change::Remove(MemberId(9)).to_conf_change_in(&Cluster::default(), 7);
    let mut ordered = entries(100);
    if let Event::Entries { entries, .. } = &mut ordered {
        entries[0].entry_type = EntryType::ConfChange;
        entries[0].data = change.encode_to_vec().into();
    }
    let told = round(&mut applying(), Some(ordered));
    let place = |wanted| told.iter().position(|name| *name == wanted);
    assert!(place("done").is_some() && place("done") < place("answer"), "{told:?}");
}

/// Takes in an event and a tick, and commits what is to be committed.
fn settle(applying: &mut Applying<()>, committer: &mut Committer, event: Event<()>) {
    let clock = SimClock::new();
    let mut events = vec![event, Event::Tick];
    while !events.is_empty() {
        let actions = applying.round(events.drain(..), |_| Waiter::Present, &clock).unwrap();
        for action in actions {
            if let Action::Commit(job) = action {
                committer.prepare(job).unwrap();
                events.push(Event::Committed(committer.finish().unwrap()));
            }
        }
    }
}

fn version_set(index: u64, version: Version) -> Event<()> {
    let set = ClusterVersionSetRequest { ver: version.to_string() };
    let request =
        InternalRaftRequest { cluster_version_set: Some(set), ..InternalRaftRequest::default() };
    let data = request.encode_to_vec().into();
    let entry = Entry { index, term: 1, data, ..Entry::default() };
    Event::Entries { entries: vec![entry], responses: Vec::new() }
}

#[test]
fn a_lower_storage_version_waits_for_the_snapshot_of_the_lower_cluster_version() {
    let (mut applying, mut committer) = with_committer();
    let mut after = |event| {
        settle(&mut applying, &mut committer, event);
        applying.applier.backend().schema_version().unwrap().unwrap()
    };
    after(version_set(1, version::V3_7));
    assert_eq!(after(Event::StorageVersion(version::V3_7)), version::V3_7);
    after(version_set(2, version::V3_6));
    assert_eq!(after(Event::StorageVersion(version::V3_6)), version::V3_7);
    assert_eq!(after(Event::SnapshotSaved(Index(1))), version::V3_7, "one from before");
    assert_eq!(after(Event::SnapshotSaved(Index(2))), version::V3_6);
}
