//! Members that lost their data and restart under their old ID exit, and members that are new do
//! not.

use std::sync::Arc;
use std::time::Duration;

use env::{RealClock, RealDisk};
use harness::poll::{DEADLINE, until_async, within_async};
use node::ClusterState;
use prost::Message as _;
use proto::raftpb::Entry;
use raft::confchange::ConfChangeEntry;
use types::MemberId;

use crate::support::cluster::{Cluster, PendingStart, url};
use crate::support::{get, put, soon};

/// A cluster of three with one follower stopped and wiped, and that follower's number.
async fn with_wiped_follower(name: &str) -> (Cluster, usize) {
    let mut cluster = Cluster::with_fixed_leader(name, 3, |_| {}).await;
    all_have_published(&cluster).await;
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
async fn wiped_member_that_reaches_no_peer_waits_without_a_wal_until_one_refuses_it() {
    let (mut cluster, wiped) = with_wiped_follower("silence").await;
    cluster.wire.isolate(&url(wiped));
    let start = begin_waiting(&cluster, wiped).await;
    assert!(!cluster.options[wiped - 1].paths.wal.exists());

    cluster.wire.restore();
    let refused = cluster.finish_start(start).unwrap_err();
    assert!(matches!(refused, node::Error::AlreadyBootstrapped { .. }), "{refused}");
    cluster.stop_all();
}

#[tokio::test(flavor = "multi_thread")]
async fn wiped_majority_waits_for_the_member_that_has_the_data() {
    let mut cluster = Cluster::bootstrap("majority", 3);
    all_have_published(&cluster).await;
    (1..=3).for_each(|number| cluster.stop(number));
    let mut starts = Vec::new();
    for number in [2, 3] {
        wipe(&cluster, number);
        starts.push(begin_waiting(&cluster, number).await);
    }

    cluster.start(1).unwrap();
    for start in starts {
        let refused = cluster.finish_start(start).unwrap_err();
        assert!(matches!(refused, node::Error::AlreadyBootstrapped { .. }), "{refused}");
    }
    cluster.stop_all();
}

#[tokio::test(flavor = "multi_thread")]
async fn volume_that_is_mounted_during_the_wait_ends_the_start_and_keeps_its_data() {
    let mut cluster = Cluster::bootstrap("mounted", 3);
    cluster.put(1, "k", "v").await;
    (1..=3).for_each(|number| cluster.stop(number));
    let data = cluster.options[0].paths.data.clone();
    let volume = data.with_extension("volume");
    std::fs::rename(&data, &volume).unwrap();

    let start = begin_waiting(&cluster, 1).await;
    std::fs::rename(&data, data.with_extension("hidden")).unwrap();
    std::fs::rename(&volume, &data).unwrap();
    let refused = cluster.finish_start(start).unwrap_err();
    assert!(matches!(refused, node::Error::DirectoryChanged { .. }), "{refused}");

    (1..=3).for_each(|number| cluster.start(number).unwrap());
    cluster.put(1, "other", "v").await;
    assert_eq!(get(cluster.node(1), "k").await.as_deref(), Some("v"));
    cluster.stop_all();
}

/// Starts a member, and returns once its peers' responses have not been enough.
async fn begin_waiting(cluster: &Cluster, number: usize) -> PendingStart {
    let start = cluster.begin_start(number);
    until_async("it waits", async || cluster.wire.has_waited(&url(number))).await;
    start
}

#[tokio::test(flavor = "multi_thread")]
async fn wiped_member_that_skipped_the_wait_exits_at_the_leaders_heartbeat() {
    let (mut cluster, wiped) = with_wiped_follower("heartbeat").await;
    cluster.options[wiped - 1].allow_empty_start = true;
    cluster.wire.isolate(&url(wiped));
    cluster.start(wiped).unwrap();
    cluster.wire.restore();
    let reason = soon("the failure", cluster.node(wiped).failed()).await.to_string();
    assert!(reason.contains("etcdctl member remove"), "{reason}");
    cluster.stop(wiped);
    cluster.wire.isolate(&url(wiped));
    assert_eq!(cluster.start(wiped).err().unwrap().to_string(), reason);
    cluster.stop_all();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_joined_and_lost_its_data_is_refused() {
    let mut cluster = Cluster::bootstrap("lost", 1);
    let learner = cluster.add_learner().await;
    all_have_started(&cluster, 2).await;
    cluster.stop(learner);
    std::fs::remove_dir_all(&cluster.options[learner - 1].paths.data).unwrap();
    let refused = cluster.start(learner).err().unwrap().to_string();
    assert!(refused.contains("was started before, and its data is not here"), "{refused}");
    assert!(refused.contains("its volume is mounted. If the data is lost, run"), "{refused}");
    cluster.stop_all();
}

/// Waits until every running member has applied the client URLs of all three.
async fn all_have_published(cluster: &Cluster) {
    let knows_all = |node: &node::Node| {
        let view = node.view();
        view.cluster.members().filter(|member| !member.attributes.client_urls.is_empty()).count()
            == 3
    };
    until_async("all have published", async || cluster.running().all(knows_all)).await;
}

/// Deletes a member's data directory.
fn wipe(cluster: &Cluster, number: usize) {
    std::fs::remove_dir_all(&cluster.options[number - 1].paths.data).unwrap();
}

/// Waits until every running member sees `count` members with published client URLs.
async fn all_have_started(cluster: &Cluster, count: usize) {
    let know_all = |node: &node::Node| {
        node.view().cluster.members().filter(|member| member.is_started()).count() == count
    };
    until_async("all have started", async || cluster.running().all(know_all)).await;
}

/// Simulates a first start that exited after creating an empty WAL.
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
async fn wiped_initial_member_with_an_empty_wal_is_refused() {
    let mut cluster = Cluster::bootstrap("early-end", 3);
    let leader = cluster.leader().await;
    let wiped = (leader % 3) + 1;
    soon("a ready member", cluster.node(wiped).ready()).await;
    let of = cluster.node(wiped).cluster_id();
    let me = cluster.node(wiped).member_id();
    all_have_started(&cluster, 3).await;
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
    assert!(refused.contains("does not match the flags"), "{refused}");
    cluster.stop_all();
}

/// The first write of two initial members was torn: both lack the hard state, and one also lacks
/// some entries.
#[tokio::test(flavor = "multi_thread")]
async fn initial_members_bootstrap_again_after_a_torn_first_write() {
    let mut cluster = Cluster::bootstrap("cut-short", 3);
    cluster.leader().await;
    let ids: Vec<_> = cluster.running().map(|node| (node.cluster_id(), node.member_id())).collect();
    let entry = |(index, (_, id)): (u64, &(_, MemberId))| {
        let member = membership::Member { id: *id, ..membership::Member::default() };
        let change = ConfChangeEntry::V1(membership::Change::Add(member).to_conf_change(0));
        let (entry_type, data) = change.encode();
        Entry { index, term: 1, entry_type, data }
    };
    let bootstrap_entries: Vec<Entry> = (1..).zip(&ids).map(entry).collect();
    cluster.stop_all_and_wipe();
    for (number, kept) in [(1, 3), (2, 1)] {
        let (of, me) = ids[number - 1];
        let mut log = begin_log(&cluster, number, (of.get(), me.get()));
        log.append(None, &bootstrap_entries[..kept]).unwrap();
        log.flush(wal::Sync::Required).unwrap();
    }
    cluster.start_together(1..=3);
    cluster.put(1, "k", "v").await;
    cluster.stop(1);
    cluster.start(1).unwrap();
    assert_eq!(get(cluster.node(1), "k").await.as_deref(), Some("v"));
    cluster.stop_all();
}

/// The leader's log ends at its snapshot, so only heartbeats follow the snapshot.
#[tokio::test(flavor = "multi_thread")]
async fn member_that_joins_an_idle_cluster_by_snapshot_serves_and_votes() {
    let mut cluster = Cluster::bootstrap("idle", 2);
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
    cluster.put(third, "k", "v").await;
    cluster.stop_all();
}

#[tokio::test(flavor = "multi_thread")]
async fn two_member_cluster_elects_right_after_a_join() {
    let mut cluster = Cluster::bootstrap("two", 1);
    put(cluster.node(1), "k", "v").await.unwrap();
    let second = cluster.add(false).await;
    // The member with the whole log needs the vote of the member with an empty one.
    cluster.stop(1);
    cluster.start(1).unwrap();
    cluster.start(second).unwrap();
    let value = get(cluster.node(second), "k").await;
    assert_eq!(value.as_deref(), Some("v"));
    cluster.stop_all();
}

#[tokio::test(flavor = "multi_thread")]
async fn wiped_first_member_votes_for_no_later_member() {
    let mut cluster = Cluster::bootstrap("alone", 1);
    let [first, unknowing] = [1, cluster.add(false).await];
    cluster.start(unknowing).unwrap();
    all_have_started(&cluster, 2).await;
    let holder = cluster.add(false).await;
    cluster.start(holder).unwrap();
    all_have_started(&cluster, 3).await;
    cluster.stop(unknowing);
    cluster.put(first, "k", "acknowledged").await;
    cluster.stop(first);
    cluster.stop(holder);
    wipe(&cluster, first);
    // Six election timeouts.
    cluster.options[unknowing - 1].election_ticks = 10;
    cluster.options[unknowing - 1].settings.request_timeout = Duration::from_secs(3);
    cluster.start(unknowing).unwrap();
    cluster.start(first).unwrap();
    assert!(put(cluster.node(unknowing), "k", "other").await.is_err());
    assert_eq!(cluster.node(unknowing).raft().leader, MemberId(0));
    cluster.start(holder).unwrap();
    let reason = soon("the failure", cluster.node(first).failed()).await.to_string();
    assert!(reason.contains("unknown member"), "{reason}");
    let value = get(cluster.node(unknowing), "k").await;
    assert_eq!(value.as_deref(), Some("acknowledged"));
    // The next start is refused, instead of serving until a leader reveals the loss again.
    cluster.stop(first);
    let refused = cluster.start(first).err().unwrap().to_string();
    assert!(refused.contains("its data is not here"), "{refused}");
    cluster.stop_all();
}

#[tokio::test(flavor = "multi_thread")]
async fn wiped_first_member_serves_nothing_before_it_detects_the_leader() {
    let mut cluster = Cluster::bootstrap("listens", 1);
    for count in 2..=3 {
        let joined = cluster.add(false).await;
        cluster.start(joined).unwrap();
        all_have_started(&cluster, count).await;
    }
    cluster.stop(1);
    wipe(&cluster, 1);
    cluster.put(2, "k", "v").await;
    // The member listens for three ticks, which must outlast any delay of the heartbeat.
    cluster.options[0].settings.tick = DEADLINE;
    cluster.start(1).unwrap();
    let served = put(cluster.node(1), "k", "lost").await;
    assert!(served.is_err(), "{served:?}");
    let reason = soon("the failure", cluster.node(1).failed()).await.to_string();
    assert!(reason.contains("unknown member"), "{reason}");
    cluster.stop_all();
}

/// A second member was killed with `commit` entries of the first one's log, none of them applied.
/// No leader can be elected without its vote.
async fn votes_after_an_early_kill(name: &str, commit: u64, has_flags: bool) {
    let mut cluster = Cluster::bootstrap(name, 1);
    cluster.put(1, "k", "v").await;
    let second = cluster.add(false).await;
    let of = cluster.node(1).cluster_id();
    let first = cluster.node(1).member_id();
    let members = cluster.node(1).view().cluster.clone();
    let me = members.members().find(|member| member.id != first).unwrap().id;
    let change = membership::Change::Add(members.member(first).unwrap().clone());
    let (entry_type, data) = ConfChangeEntry::V1(change.to_conf_change(0)).encode();
    let bootstrap_entries = [Entry { index: 1, term: 1, entry_type, data }];
    let mut log = begin_log(&cluster, second, (of.get(), me.get()));
    let state = proto::raftpb::HardState { term: 2, vote: 0, commit };
    log.append(Some(state), &bootstrap_entries[..commit as usize]).unwrap();
    log.flush(wal::Sync::Required).unwrap();
    drop(log);
    if !has_flags {
        cluster.options[second - 1].initial_cluster = format!("m{second}={}", url(second));
    }
    cluster.stop(1);
    cluster.start(1).unwrap();
    cluster.start(second).unwrap();
    let value = get(cluster.node(second), "k").await;
    assert_eq!(value.as_deref(), Some("v"));
    cluster.stop_all();
}

/// The member had stored a term, but no entry yet.
#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_joined_and_knows_only_a_term_votes() {
    votes_after_an_early_kill("term", 0, true).await;
}

/// Its database lists no members.
#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_joined_and_was_killed_before_it_applied_anything_votes() {
    votes_after_an_early_kill("unapplied", 1, true).await;
}

/// Neither its log nor its flags name a peer.
#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_knows_no_peer_votes() {
    votes_after_an_early_kill("called", 0, false).await;
}

/// One of the first four members of a five-member cluster is down when the last one starts.
#[tokio::test(flavor = "multi_thread")]
async fn late_initial_member_of_five_votes_while_a_peer_is_down() {
    let mut cluster = Cluster::bootstrap("late-founders", 5);
    cluster.stop_all_and_wipe();
    cluster.start_together(1..=4);
    cluster.put(1, "k", "v").await;
    cluster.stop(3);
    cluster.start(5).unwrap();
    cluster.stop(4);
    cluster.put(1, "k", "w").await;
    let value = get(cluster.node(5), "k").await;
    assert_eq!(value.as_deref(), Some("w"));
    cluster.stop_all();
}

/// One of three members is down when a fourth starts, so the quorum needs the fourth.
#[tokio::test(flavor = "multi_thread")]
async fn fourth_member_votes_while_a_peer_is_down() {
    let mut cluster = Cluster::bootstrap("fourth", 3);
    cluster.put(1, "k", "v").await;
    all_have_started(&cluster, 3).await;
    let fourth = cluster.add(false).await;
    cluster.stop(3);
    cluster.start(fourth).unwrap();
    cluster.put(1, "k", "w").await;
    cluster.stop_all();
}

/// The leader that added the member is down, and one of the other two has missed the addition.
#[tokio::test(flavor = "multi_thread")]
async fn fourth_member_votes_although_a_peer_missed_its_addition() {
    let mut cluster = Cluster::bootstrap("missed", 3);
    cluster.put(1, "k", "v").await;
    all_have_started(&cluster, 3).await;
    let leader = cluster.leader().await;
    let (knowing, lagging) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    cluster.wire.starve(&url(lagging));
    let fourth = cluster.add(false).await;
    assert_eq!(cluster.node(lagging).view().cluster.members().count(), 3);
    cluster.stop(leader);
    // A joining member trusts the first peer that responds.
    cluster.stop(lagging);
    let start = begin_waiting(&cluster, fourth).await;
    cluster.wire.restore();
    cluster.start(lagging).unwrap();
    cluster.finish_start(start).unwrap();
    cluster.put(knowing, "k", "w").await;
    cluster.stop_all();
}

/// A member that published with an empty WAL would be refused at its next start.
#[tokio::test(flavor = "multi_thread")]
async fn joined_member_does_not_publish_before_it_stores_an_entry() {
    let mut cluster = Cluster::bootstrap("not-known", 1);
    cluster.put(1, "k", "v").await;
    let learner = cluster.add(true).await;
    cluster.wire.starve(&url(learner));
    cluster.start(learner).unwrap();
    until_async("it knows the leader", async || cluster.node(learner).raft().leader != MemberId(0))
        .await;
    let me = cluster.node(learner).member_id();
    let is_known = || cluster.node(1).view().cluster.member(me).unwrap().is_started();
    let known = within_async(Duration::from_secs(1), "it is known", async || is_known());
    assert!(known.await.is_err(), "others know it, and its log is empty");
    cluster.stop(learner);
    cluster.wire.restore();
    cluster.start(learner).unwrap();
    soon("a ready member", cluster.node(learner).ready()).await;
    cluster.stop_all();
}

/// Earlier releases left the file `probation` in the directories of new members.
#[tokio::test(flavor = "multi_thread")]
async fn directories_with_a_legacy_marker_file_open() {
    let mut cluster = Cluster::bootstrap("marks", 3);
    cluster.put(1, "k", "v").await;
    for (number, content) in [(1, ""), (2, ""), (3, "passed")] {
        cluster.stop(number);
        let file = cluster.options[number - 1].paths.data.join("member/probation");
        std::fs::write(file, content).unwrap();
    }
    (1..=2).for_each(|number| cluster.start(number).unwrap());
    cluster.put(1, "k", "w").await;
    cluster.start(3).unwrap();
    assert_eq!(get(cluster.node(3), "k").await.as_deref(), Some("w"));
    cluster.stop_all();
}
