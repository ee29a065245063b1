//! Members that lost their data and restart under their old ID exit, and members that are new do not.
#![allow(clippy::unwrap_used)]

mod support;

use std::sync::Arc;
use std::time::Duration;

use env::{RealClock, RealDisk};
use node::ClusterState;
use prost::Message as _;
use proto::raftpb::Entry;
use raft::confchange::ConfChangeEntry;
use support::cluster::{Cluster, url};
use support::{get, put, soon, until, until_ok};
use types::MemberId;

/// A cluster of three with one follower stopped and wiped, and that follower's number.
async fn with_wiped_follower(name: &str) -> (Cluster, usize) {
    let mut cluster = Cluster::found_with(name, 3, |options| options.election_ticks = 40);
    let knows_all = |node: &node::Node| {
        let view = node.view();
        view.cluster.members().filter(|member| !member.attributes.client_urls.is_empty()).count()
            == 3
    };
    until("all have published", || cluster.running().all(knows_all)).await;
    let wiped = cluster.follower().await;
    cluster.stop(wiped);
    wipe(&cluster, wiped);
    (cluster, wiped)
}

#[tokio::test(flavor = "multi_thread")]
async fn wiped_member_is_refused_if_any_peer_knows_it() {
    let (mut cluster, wiped) = with_wiped_follower("wiped").await;
    for down in (1..=3).filter(|number| *number != wiped) {
        cluster.stop(down);
        let refused = cluster.start(wiped).err().unwrap().to_string();
        assert!(refused.contains("has already been bootstrapped"), "{refused}");
        assert!(refused.contains("etcdctl member remove"), "{refused}");
        cluster.start(down).unwrap();
    }
    cluster.stop_all();
}

#[tokio::test(flavor = "multi_thread")]
async fn wiped_member_that_reached_no_peer_exits_at_the_leaders_heartbeat() {
    let (mut cluster, wiped) = with_wiped_follower("heartbeat").await;
    cluster.wire.isolate(&url(wiped));
    cluster.start(wiped).unwrap();
    cluster.wire.heal();
    let reason: String = soon("the failure", cluster.node(wiped).failed()).await;
    assert!(reason.contains("etcdctl member remove"), "{reason}");
    cluster.stop(wiped);
    cluster.wire.isolate(&url(wiped));
    assert_eq!(cluster.start(wiped).err().unwrap().to_string(), reason);
    cluster.stop_all();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_joined_and_lost_its_data_is_refused() {
    let mut cluster = Cluster::found("lost", 1);
    let learner = cluster.add_learner().await;
    all_have_started(&cluster, 2).await;
    cluster.stop(learner);
    std::fs::remove_dir_all(&cluster.options[learner - 1].paths.data).unwrap();
    let refused = cluster.start(learner).err().unwrap().to_string();
    assert!(refused.contains("was started before, and its data is not here"), "{refused}");
    cluster.stop_all();
}

/// Takes a member's data away.
fn wipe(cluster: &Cluster, number: usize) {
    std::fs::remove_dir_all(&cluster.options[number - 1].paths.data).unwrap();
}

/// Puts as soon as there is a leader.
async fn until_put(cluster: &Cluster, number: usize, value: &str) {
    until_ok("a put", async || put(cluster.node(number), "k", value).await).await;
}

/// Waits until all that run know so many members that have said where they serve.
async fn all_have_started(cluster: &Cluster, count: usize) {
    let know_all = |node: &node::Node| {
        node.view().cluster.members().filter(|member| member.is_started()).count() == count
    };
    until("all have started", || cluster.running().all(know_all)).await;
}

/// An earlier first start ended when it had made the log, and nothing in it.
fn leave_an_empty_log(cluster: &Cluster, number: usize, ids: (u64, u64)) {
    drop(begin_log(cluster, number, ids));
}

fn begin_log(cluster: &Cluster, number: usize, (of, me): (u64, u64)) -> wal::Wal {
    let paths = &cluster.options[number - 1].paths;
    std::fs::create_dir_all(&paths.snap).unwrap();
    let metadata = proto::etcdserverpb::Metadata { node_id: Some(me), cluster_id: Some(of) };
    let options = wal::Options::new(Arc::new(RealClock::new()));
    wal::Wal::create(Arc::new(RealDisk), &paths.wal, &metadata.encode_to_vec(), options).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wiped_founder_whose_first_start_ended_early_is_refused() {
    let mut cluster = Cluster::found("early-end", 3);
    let leader = cluster.leader().await;
    let wiped = (leader % 3) + 1;
    soon("a ready member", cluster.node(wiped).ready()).await;
    let (of, me) = cluster.node(wiped).ids();
    until("another knows it", || {
        !cluster.node(leader).view().cluster.member(me).unwrap().attributes.client_urls.is_empty()
    })
    .await;
    cluster.stop(wiped);
    wipe(&cluster, wiped);
    leave_an_empty_log(&cluster, wiped, (of.get(), me.get()));
    let refused = cluster.start(wiped).err().unwrap().to_string();
    assert!(refused.contains("has already been bootstrapped"), "{refused}");
    let initial = cluster.options[wiped - 1].clone();
    cluster.options[wiped - 1].cluster_state = ClusterState::Existing;
    let refused = cluster.start(wiped).err().unwrap().to_string();
    assert!(refused.contains("was started before, and its data is not here"), "{refused}");
    cluster.options[wiped - 1] = initial;
    cluster.options[wiped - 1].initial_cluster_token = "another".to_owned();
    let refused = cluster.start(wiped).err().unwrap().to_string();
    assert!(refused.contains("which is not what the flags say"), "{refused}");
    cluster.stop_all();
}

/// Of the first write of two founders there is only the beginning: no hard state, and not of all
/// entries anything.
#[tokio::test(flavor = "multi_thread")]
async fn founders_whose_first_write_was_cut_short_begin_anew() {
    let mut cluster = Cluster::found("cut-short", 3);
    cluster.leader().await;
    let ids: Vec<_> = cluster.running().map(|node| node.ids()).collect();
    let entry = |(index, (_, id)): (u64, &(_, MemberId))| {
        let member = membership::Member { id: *id, ..membership::Member::default() };
        let change = ConfChangeEntry::V1(membership::Change::Add(member).to_conf_change(0));
        let (entry_type, data) = change.encode();
        Entry { index, term: 1, entry_type, data }
    };
    let founding: Vec<Entry> = (1..).zip(&ids).map(entry).collect();
    cluster.stop_all_and_wipe();
    for (number, kept) in [(1, 3), (2, 1)] {
        let (of, me) = ids[number - 1];
        let mut log = begin_log(&cluster, number, (of.get(), me.get()));
        log.append(None, &founding[..kept]).unwrap();
        log.flush(wal::Sync::Required).unwrap();
    }
    (1..=3).for_each(|number| cluster.start(number).unwrap());
    soon("a leader", until_put(&cluster, 1, "v")).await;
    cluster.stop(1);
    cluster.start(1).unwrap();
    assert_eq!(soon("an answer", get(cluster.node(1), "k")).await.as_deref(), Some("v"));
    cluster.stop_all();
}

/// The leader's log ends with its snapshot, so nothing but heartbeats follows that.
#[tokio::test(flavor = "multi_thread")]
async fn who_joins_an_idle_cluster_by_a_snapshot_serves_and_votes() {
    let mut cluster = Cluster::found("idle", 2);
    all_have_started(&cluster, 2).await;
    for number in 1..=2 {
        cluster.stop(number);
        let options = &mut cluster.options[number - 1];
        (options.snapshot_count, options.catchup_entries) = (0, 0);
        cluster.start(number).unwrap();
    }
    for number in 1..=2 {
        soon("a ready member", cluster.node(number).ready()).await;
    }
    let third = cluster.add(false).await;
    cluster.start(third).unwrap();
    soon("a ready member", cluster.node(third).ready()).await;
    assert!(cluster.wire.snapshots() > 0);
    let leader = cluster.leader().await;
    cluster.stop(leader);
    soon("a leader", until_put(&cluster, third, "v")).await;
    cluster.stop_all();
}

#[tokio::test(flavor = "multi_thread")]
async fn two_of_two_go_on_though_one_has_just_joined() {
    let mut cluster = Cluster::found("two", 1);
    put(cluster.node(1), "k", "v").await.unwrap();
    let second = cluster.add(false).await;
    // The one that knew everything has to be elected by the one that knows nothing yet.
    cluster.stop(1);
    cluster.start(1).unwrap();
    cluster.start(second).unwrap();
    let value = soon("an answer", get(cluster.node(second), "k")).await;
    assert_eq!(value.as_deref(), Some("v"));
    cluster.stop_all();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wiped_founder_that_others_had_joined_votes_for_none_of_them() {
    let mut cluster = Cluster::found("alone", 1);
    let [founder, unknowing] = [1, cluster.add(false).await];
    cluster.start(unknowing).unwrap();
    all_have_started(&cluster, 2).await;
    let holder = cluster.add(false).await;
    cluster.start(holder).unwrap();
    all_have_started(&cluster, 3).await;
    cluster.stop(unknowing);
    until_put(&cluster, founder, "acknowledged").await;
    cluster.stop(founder);
    cluster.stop(holder);
    wipe(&cluster, founder);
    // Six election timeouts.
    cluster.options[unknowing - 1].settings.request_timeout = Duration::from_secs(3);
    cluster.start(unknowing).unwrap();
    cluster.start(founder).unwrap();
    assert!(put(cluster.node(unknowing), "k", "other").await.is_err());
    assert_eq!(cluster.node(unknowing).raft().leader, MemberId(0));
    cluster.start(holder).unwrap();
    let reason: String = soon("the failure", cluster.node(founder).failed()).await;
    assert!(reason.contains("is not known here"), "{reason}");
    let value = soon("an answer", get(cluster.node(unknowing), "k")).await;
    assert_eq!(value.as_deref(), Some("acknowledged"));
    // The next start does not serve what it has until it is told again.
    cluster.stop(founder);
    let refused = cluster.start(founder).err().unwrap().to_string();
    assert!(refused.contains("its data is not here"), "{refused}");
    cluster.stop_all();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_founder_alone_that_lost_its_data_serves_nothing_before_the_leader_tells_it() {
    let mut cluster = Cluster::found("listens", 1);
    for count in 2..=3 {
        let joined = cluster.add(false).await;
        cluster.start(joined).unwrap();
        all_have_started(&cluster, count).await;
    }
    cluster.stop(1);
    wipe(&cluster, 1);
    until_put(&cluster, 2, "v").await;
    cluster.start(1).unwrap();
    let served = put(cluster.node(1), "k", "lost").await;
    assert!(served.is_err(), "{served:?}");
    let reason: String = soon("the failure", cluster.node(1).failed()).await;
    assert!(reason.contains("is not known here"), "{reason}");
    cluster.stop_all();
}

/// A second member was killed with so much of the first one's log, and none of it applied. Without its
/// vote there is no leader.
async fn votes_after_an_early_kill(name: &str, commit: u64, has_flags: bool) {
    let mut cluster = Cluster::found(name, 1);
    until_put(&cluster, 1, "v").await;
    let second = cluster.add(false).await;
    let (of, first) = cluster.node(1).ids();
    let members = cluster.node(1).view().cluster.clone();
    let me = members.members().find(|member| member.id != first).unwrap().id;
    let founder = membership::Change::Add(members.member(first).unwrap().clone());
    let (entry_type, data) = ConfChangeEntry::V1(founder.to_conf_change(0)).encode();
    let founding = [Entry { index: 1, term: 1, entry_type, data }];
    let mut log = begin_log(&cluster, second, (of.get(), me.get()));
    let state = proto::raftpb::HardState { term: 2, vote: 0, commit };
    log.append(Some(state), &founding[..commit as usize]).unwrap();
    log.flush(wal::Sync::Required).unwrap();
    drop(log);
    if !has_flags {
        cluster.options[second - 1].initial_cluster = format!("m{second}={}", url(second));
    }
    cluster.stop(1);
    cluster.start(1).unwrap();
    cluster.start(second).unwrap();
    let value = soon("an answer", get(cluster.node(second), "k")).await;
    assert_eq!(value.as_deref(), Some("v"));
    cluster.stop_all();
}

/// It had heard who leads, and had no entry yet.
#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_joined_and_knows_only_a_term_votes() {
    votes_after_an_early_kill("term", 0, true).await;
}

/// Its database lists no members.
#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_joined_and_was_killed_before_it_applied_anything_votes() {
    votes_after_an_early_kill("unapplied", 1, true).await;
}

/// Its log and its flags name nobody either.
#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_knows_no_peer_votes() {
    votes_after_an_early_kill("called", 0, false).await;
}

/// One of the three who founded a cluster of five is away when the other two start.
#[tokio::test(flavor = "multi_thread")]
async fn late_founders_of_five_vote_though_one_of_the_others_is_away() {
    let mut cluster = Cluster::found("late-founders", 5);
    cluster.stop_all_and_wipe();
    (1..=3).for_each(|number| cluster.start(number).unwrap());
    until_put(&cluster, 1, "v").await;
    cluster.stop(3);
    (4..=5).for_each(|number| cluster.start(number).unwrap());
    soon("a leader", until_put(&cluster, 1, "w")).await;
    let value = soon("an answer", get(cluster.node(5), "k")).await;
    assert_eq!(value.as_deref(), Some("w"));
    cluster.stop_all();
}

/// Of three members one is away when a fourth starts, without which there is no quorum any more.
#[tokio::test(flavor = "multi_thread")]
async fn a_fourth_member_votes_though_one_of_the_others_is_away() {
    let mut cluster = Cluster::found("fourth", 3);
    until_put(&cluster, 1, "v").await;
    all_have_started(&cluster, 3).await;
    let fourth = cluster.add(false).await;
    cluster.stop(3);
    cluster.start(fourth).unwrap();
    soon("a leader", until_put(&cluster, 1, "w")).await;
    cluster.stop_all();
}

/// The leader that added it is gone, and of the other two one has not heard of that.
#[tokio::test(flavor = "multi_thread")]
async fn a_fourth_member_votes_though_one_of_the_others_has_missed_that_it_was_added() {
    let mut cluster = Cluster::found("missed", 3);
    until_put(&cluster, 1, "v").await;
    all_have_started(&cluster, 3).await;
    let leader = cluster.leader().await;
    let (knowing, lagging) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    cluster.wire.starve(&url(lagging));
    let fourth = cluster.add(false).await;
    assert_eq!(cluster.node(lagging).view().cluster.members().count(), 3);
    cluster.stop(leader);
    // Who joins goes by the first of the others who answers.
    cluster.stop(lagging);
    cluster.start(fourth).unwrap();
    cluster.wire.heal();
    cluster.start(lagging).unwrap();
    soon("a leader", until_put(&cluster, knowing, "w")).await;
    cluster.stop_all();
}

/// A member that published with an empty WAL would be refused at its next start.
#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_joined_is_not_known_before_it_has_stored_anything() {
    let mut cluster = Cluster::found("not-known", 1);
    until_put(&cluster, 1, "v").await;
    let learner = cluster.add(true).await;
    cluster.wire.starve(&url(learner));
    cluster.start(learner).unwrap();
    until("it knows the leader", || cluster.node(learner).raft().leader != MemberId(0)).await;
    let me = cluster.node(learner).ids().1;
    let is_known = || cluster.node(1).view().cluster.member(me).unwrap().is_started();
    let known = tokio::time::timeout(Duration::from_secs(1), until("it is known", is_known));
    assert!(known.await.is_err(), "others know it, and its log is empty");
    cluster.stop(learner);
    cluster.wire.heal();
    cluster.start(learner).unwrap();
    soon("a ready member", cluster.node(learner).ready()).await;
    cluster.stop_all();
}

/// Earlier releases left this file in the directories of new members.
#[tokio::test(flavor = "multi_thread")]
async fn directories_with_a_probation_file_open() {
    let mut cluster = Cluster::found("marks", 3);
    until_put(&cluster, 1, "v").await;
    for (number, content) in [(1, ""), (2, ""), (3, "passed")] {
        cluster.stop(number);
        let file = cluster.options[number - 1].paths.data.join("member/probation");
        std::fs::write(file, content).unwrap();
    }
    (1..=2).for_each(|number| cluster.start(number).unwrap());
    soon("a leader", until_put(&cluster, 1, "w")).await;
    cluster.start(3).unwrap();
    assert_eq!(soon("a read", get(cluster.node(3), "k")).await.as_deref(), Some("w"));
    cluster.stop_all();
}
