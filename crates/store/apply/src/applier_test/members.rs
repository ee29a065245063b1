//! Members, the cluster version and the v2 store: applied, replayed and in a snapshot's data.

use backend::Bucket;
use backend::schema::storage_version;
use membership::{Change, Cluster};
use prost::Message as _;
use proto::etcdserverpb as pb;
use proto::raftpb::{ConfState, Entry};
use proto::version::{MIN_CLUSTER, V3_5, V3_6, V3_7};
use types::MemberId;

use super::replica::{Replica, SETTINGS};
use super::requests::*;
use crate::{Effect, Replayed, Response, V2, snapshot_data};

/// Successive changes, each with whether it is valid, and the voters after it.
fn changes() -> [(Change, bool, &'static [u64]); 9] {
    [
        (Change::Add(voter(1)), true, &[1]),
        (Change::Remove(MemberId(1)), false, &[1]),
        (Change::Add(learner(2)), true, &[1]),
        (Change::Add(learner(3)), false, &[1]),
        (Change::Update { id: MemberId(2), peer_urls: voter(9).peer_urls }, true, &[1]),
        (Change::Promote(MemberId(2)), true, &[1, 2]),
        (Change::Remove(MemberId(1)), true, &[2]),
        (Change::Add(voter(1)), false, &[2]),
        (Change::Add(learner(3)), true, &[2]),
    ]
}

#[test]
fn raft_gets_exactly_the_valid_membership_changes() {
    let mut replica = Replica::empty(SETTINGS);
    let mut of_raft = ConfState::default();

    for (proposed, is_valid, voters) in changes() {
        let state = replica.state();
        let digest = replica.digests().members;
        let applied = replica.apply(conf_change(&proposed));

        let for_raft = applied.effects.iter().find(|it| matches!(it, Effect::ConfChange { .. }));
        let Some(Effect::ConfChange { change, conf_state }) = for_raft else {
            panic!("{proposed:?}")
        };
        if let Some(change) = change {
            of_raft = raft::confchange::apply_to_conf_state(&of_raft, change).unwrap();
        }
        assert_eq!(of_raft.voters, voters, "{proposed:?}");
        assert_eq!(*conf_state, of_raft, "{proposed:?}");
        assert_eq!(*replica.applier.conf_state(), of_raft, "{proposed:?}");
        assert_eq!(applied.request_id, 7);
        assert_eq!(applied.outcome.is_ok(), is_valid, "{proposed:?}");
        assert_eq!(replica.state() != state, is_valid, "{proposed:?}");
        assert_eq!(replica.digests().members != digest, is_valid, "{proposed:?}");
    }
}

#[test]
fn second_or_refused_learner_depends_on_the_limit() {
    for (learners_max, expected) in [(0, [true, true]), (1, [false, true]), (2, [false, true])] {
        let mut replica = Replica::empty(crate::Settings { learners_max, ..SETTINGS });
        let mut depends_on_limit = |member| {
            let applied = replica.apply(conf_change(&Change::Add(member)));
            applied.effects.iter().any(|it| matches!(it, Effect::DependsOnLearnerLimit))
        };
        assert!(!depends_on_limit(voter(1)));
        assert_eq!([learner(2), learner(3)].map(depends_on_limit), expected, "{learners_max}");
    }
}

#[test]
fn replay_from_any_snapshot_reaches_the_applied_membership_and_v2_store() {
    let mut entries =
        changes().map(|(change, is_valid, _)| (conf_change(&change), is_valid)).to_vec();
    entries.extend([
        (Entry::default(), false),
        (legacy("/0/version", "3.4.0"), true),
        (normal(&set_version("3.5.0")), true),
        (normal(&publish(2, "m2")), true),
        (legacy("/0/members/3/attributes", r#"{"name":"m3","clientURLs":["http://m3"]}"#), true),
        (legacy("/1/a", "value"), true),
        (normal(&Request { v2: Some(v2_put("/1/b", "value")), ..Request::default() }), true),
    ]);

    let mut replica = Replica::empty(SETTINGS);
    let mut replays = Vec::new();
    for (entry, changes_v2) in entries {
        let data = replica.applier.snapshot_data();
        let cluster = snapshot_data::cluster(&data, &Cluster::default()).unwrap();
        let conf_state = replica.applier.conf_state().clone();
        replays.push(Replayed::at(&data, cluster, conf_state, env::WallTime(0)));

        let v2_index = replica.applier.v2.lock().index();
        replica.apply(entry.clone());
        let applier = &replica.applier;
        assert_eq!(applier.v2.lock().index() > v2_index, changes_v2, "{entry:?}");

        for replayed in &mut replays {
            replayed.entry(&entry, SETTINGS.learners_max).unwrap();
            assert_eq!(replayed.cluster, *applier.cluster());
            assert_eq!(replayed.conf_state, *applier.conf_state());
            assert_eq!(replayed.v2.lock().index(), applier.v2.lock().index());
        }
    }
    let cluster = replica.applier.cluster();
    assert_eq!(cluster.member(MemberId(3)).unwrap().attributes.name, "m3");
}

#[test]
fn v2_data_survives_an_upgrade_but_cannot_be_written_after_it() {
    let mut replica = Replica::empty(SETTINGS);
    assert!(!snapshot_data::has_v2_data(&replica.applier.snapshot_data()));
    replica.apply(legacy("/1/kept", "value"));

    for (version, is_written) in
        [("3.5.0", true), ("3.6.0", false), ("3.7.0", false), ("3.5.0", true)]
    {
        replica.run(&[set_version(version)]);
        assert!(snapshot_data::has_v2_data(&replica.applier.snapshot_data()), "{version}");

        let outcome = replica.apply(legacy("/1/key", version)).outcome;
        assert!(matches!(outcome, Ok(Response::V2(it)) if it.is_ok() == is_written), "{version}");
    }
}

#[test]
fn members_agree_on_the_v2_store_after_a_downgrade() {
    let mut steady = Replica::populated();
    steady.run(&[publish(1, "old"), publish(1, "new")]);
    steady.commit();
    let mut restarted = steady.restarted();
    assert_eq!(restarted.applier.snapshot_data(), steady.applier.snapshot_data());

    steady.run(&[set_version("3.5.0")]);
    restarted.run(&[set_version("3.5.0")]);
    assert_eq!(restarted.applier.snapshot_data(), steady.applier.snapshot_data());
}

#[test]
fn v2_ttl_counts_from_the_wall_time() {
    const SECOND: u64 = 1_000_000_000;
    let expiration = Some((1_800_000_060 * SECOND).cast_signed());
    let data = pb::Request { expiration, ..v2_put("/1/key", "value") }.encode_to_vec().into();
    let mut replica = Replica::empty(SETTINGS);
    replica.applier.set_wall_time(env::WallTime(1_800_000_000 * SECOND));

    let outcome = replica.apply(Entry { data, ..Entry::default() }).outcome;
    let Ok(Response::V2(event)) = outcome else { panic!("{outcome:?}") };
    assert_eq!(event.unwrap().node.ttl, 60);
}

#[test]
fn only_an_upgrade_from_3_5_leaves_the_v2_api() {
    assert!(V2::is_left(Some(V3_5), V3_6));
    for (from, to) in
        [(None, V3_7), (Some(MIN_CLUSTER), V3_7), (Some(V3_5), V3_5), (Some(V3_6), V3_7)]
    {
        assert!(!V2::is_left(from, to), "{from:?} to {to}");
    }
}

#[test]
fn snapshot_data_has_the_membership_of_databases_up_to_3_5() {
    let mut replica = Replica::populated();
    assert!(snapshot_data::is_authority(replica.applier.backend()).unwrap());
    replica.applier.backend().put(Bucket::Meta, storage_version::KEY, "3.6.0");
    assert!(!snapshot_data::is_authority(replica.applier.backend()).unwrap());

    replica
        .run(&[request!(downgrade_info_set { enabled: true, ver: "3.5.0" }), set_version("3.5.0")]);
    assert!(snapshot_data::is_authority(replica.applier.backend()).unwrap());
    let cluster = replica.applier.cluster();
    assert_eq!(
        snapshot_data::cluster(&replica.applier.snapshot_data(), cluster).unwrap(),
        *cluster
    );
}
