//! Members that lost their data and come back under their old id: what a quorum acknowledged with
//! their help is not forgotten.
#![allow(clippy::unwrap_used)]

mod support;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use env::{RealClock, RealDisk};
use node::ClusterState;
use prost::Message as _;
use proto::raftpb::Entry;
use raft::confchange::ConfChangeEntry;
use support::cluster::{Cluster, url};
use support::{get, get_here, put, soon, until, until_ok};
use types::MemberId;

#[tokio::test(flavor = "multi_thread")]
async fn a_founder_takes_no_part_before_it_is_known_to_be_new() {
    let mut cluster = Cluster::found("wiped", 3);
    let leader = cluster.leader().await;
    put(cluster.node(leader), "k", "v").await.unwrap();
    for number in 1..=3 {
        soon("a ready member", cluster.node(number).ready()).await;
    }
    let wiped = (leader % 3) + 1;
    until("all know it", || {
        let id = cluster.node(wiped).ids().1;
        cluster.running().all(|node| node.view().cluster.member(id).unwrap().is_started())
    })
    .await;
    // With the others in reach, a start without data is refused.
    cluster.stop(wiped);
    std::fs::remove_dir_all(&cluster.options[wiped - 1].paths.data).unwrap();
    let refused = cluster.start(wiped).err().unwrap().to_string();
    assert!(refused.ends_with("has already been bootstrapped"), "{refused}");
    // Without them it starts, votes for nobody, and ends when they say that they know it.
    let others: Vec<usize> = (1..=3).filter(|number| *number != wiped).collect();
    for number in &others {
        cluster.stop(*number);
    }
    std::fs::remove_dir_all(&cluster.options[wiped - 1].paths.data).ok();
    cluster.start(wiped).unwrap();
    cluster.start(others[0]).unwrap();
    let reason: String = soon("the failure", cluster.node(wiped).failed()).await;
    assert!(reason.ends_with("has already been bootstrapped"), "{reason}");
    assert_eq!(cluster.node(others[0]).raft().leader, MemberId(0));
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

fn copy(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap().map(Result::unwrap) {
        let (from, to) = (entry.path(), to.join(entry.file_name()));
        if from.is_dir() { copy(&from, &to) } else { std::fs::copy(&from, &to).map(drop).unwrap() }
    }
}

/// Starts a member for the first time, of which one member hears nothing, and acknowledges something
/// that they and one more hold. Then that one is away; the member loses its data, and comes back with
/// the one who has never heard of it. Neither may lead the other, and what was acknowledged is there
/// once its other holder is back.
async fn nothing_is_forgotten(mut cluster: Cluster, [first, holder, unknowing]: [usize; 3]) {
    for options in &mut cluster.options {
        // Six election timeouts.
        options.settings.request_timeout = Duration::from_secs(3);
    }
    let data = cluster.options[unknowing - 1].paths.data.clone();
    let before = data.with_extension("before");
    cluster.stop(unknowing);
    copy(&data, &before);
    cluster.start(unknowing).unwrap();
    cluster.start(first).unwrap();
    soon("a ready member", cluster.node(first).ready()).await;
    cluster.stop(unknowing);
    std::fs::remove_dir_all(&data).unwrap();
    std::fs::rename(&before, &data).unwrap();
    until_put(&cluster, first, "acknowledged").await;

    let id = cluster.node(first).ids().1;
    cluster.stop(first);
    cluster.stop(holder);
    wipe(&cluster, first);
    cluster.start(unknowing).unwrap();
    let view = cluster.node(unknowing).view();
    let told = &view.cluster.member(id).unwrap().attributes.client_urls;
    assert!(told.is_empty(), "the test is about who has not heard of it");
    cluster.start(first).unwrap();
    // Each of these waits for a leader as long as callers do.
    assert!(put(cluster.node(unknowing), "k", "other").await.is_err());
    assert!(put(cluster.node(first), "k", "other").await.is_err());
    assert_eq!(cluster.node(unknowing).raft().leader, MemberId(0));
    cluster.start(holder).unwrap();
    let value = soon("an answer", get(cluster.node(unknowing), "k")).await;
    assert_eq!(value.as_deref(), Some("acknowledged"));
    cluster.stop_all();
}

/// Puts as soon as there is a leader.
async fn until_put(cluster: &Cluster, number: usize, value: &str) {
    until_ok("a put", async || put(cluster.node(number), "k", value).await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wiped_founder_votes_for_nobody_who_was_away_when_it_was_started() {
    let mut cluster = Cluster::found("away", 3);
    cluster.stop_all_and_wipe();
    let [first, holder, unknowing] = [1, 2, 3];
    cluster.start(holder).unwrap();
    cluster.start(unknowing).unwrap();
    until_put(&cluster, holder, "old").await;
    nothing_is_forgotten(cluster, [first, holder, unknowing]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wiped_member_that_joined_votes_for_nobody_who_was_away_when_it_was_started() {
    let mut cluster = Cluster::found("away-joiner", 2);
    let [holder, unknowing] = [1, 2];
    let first = cluster.add(false).await;
    nothing_is_forgotten(cluster, [first, holder, unknowing]).await;
}

/// Waits until all that run know so many members that have said where they serve.
async fn all_have_started(cluster: &Cluster, count: usize) {
    let know_all = |node: &node::Node| {
        node.view().cluster.members().filter(|member| member.is_started()).count() == count
    };
    until("all have started", || cluster.running().all(know_all)).await;
}

/// Waits until no member is on probation, so that none will be after a restart.
async fn no_mark_is_left(cluster: &Cluster) {
    let marks: Vec<_> = cluster.options.iter().map(|options| options.paths.probation()).collect();
    until("no mark is left", || marks.iter().all(|mark| !mark.exists())).await;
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
        cluster.node(leader).view().cluster.member(me).unwrap().is_started()
    })
    .await;
    cluster.stop(wiped);
    wipe(&cluster, wiped);
    leave_an_empty_log(&cluster, wiped, (of.get(), me.get()));
    let refused = cluster.start(wiped).err().unwrap().to_string();
    assert!(refused.ends_with("has already been bootstrapped"), "{refused}");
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

#[tokio::test(flavor = "multi_thread")]
async fn probation_ends_with_a_leader_and_leaves_no_mark() {
    let mut cluster = Cluster::found("mark", 3);
    put(cluster.node(1), "k", "v").await.unwrap();
    let learner = cluster.add(true).await;
    cluster.start(learner).unwrap();
    no_mark_is_left(&cluster).await;
    cluster.stop_all();
}

/// The leader's log ends with its snapshot, so nothing but heartbeats follows that.
#[tokio::test(flavor = "multi_thread")]
async fn who_joins_an_idle_cluster_by_a_snapshot_serves_and_votes() {
    let mut cluster = Cluster::found("idle", 2);
    all_have_started(&cluster, 2).await;
    no_mark_is_left(&cluster).await;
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
    no_mark_is_left(&cluster).await;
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
    std::fs::write(cluster.options[second - 1].paths.probation(), []).unwrap();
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
async fn a_member_that_joined_and_knows_only_a_term_votes_once_it_is_known_to_be_new() {
    votes_after_an_early_kill("term", 0, true).await;
}

/// Its database names nobody whom it could ask.
#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_joined_and_was_killed_before_it_applied_anything_asks_the_others() {
    votes_after_an_early_kill("unapplied", 1, true).await;
}

/// Its log and its flags name nobody either.
#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_knows_nobody_asks_those_who_call_it() {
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
    no_mark_is_left(&cluster).await;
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
    no_mark_is_left(&cluster).await;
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

/// Sets the election timeout, in ticks.
fn keep_a_leader_for(options: &mut node::Options, ticks: u32) {
    (options.election_ticks, options.settings.election) = (ticks, ticks * options.tick);
}

/// Of four, one is removed; then the leader and the fourth are a quorum. The other two believe in four
/// voters still, and one of them has the removal in its log.
#[tokio::test(flavor = "multi_thread")]
async fn a_wiped_member_does_not_go_by_voters_that_an_entry_may_have_changed() {
    let mut cluster = Cluster::found_with("changing", 3, |options| {
        options.settings.request_timeout = Duration::from_secs(3);
        options.settings.strict_reconfig_check = false;
        // A leader of another term would not know that the holder has stored the removal.
        keep_a_leader_for(options, 100);
        options.unsafe_no_fsync = true;
    });
    until_put(&cluster, 1, "v").await;
    all_have_started(&cluster, 3).await;
    no_mark_is_left(&cluster).await;
    let leader = cluster.leader().await;
    // Who joins goes by the first of the others, which has to know of it.
    let (holder, removed) = [(2, 3), (1, 3), (1, 2)][leader - 1];
    cluster.wire.starve(&url(removed));
    let fourth = cluster.add(false).await;
    cluster.wire.starve(&url(fourth));
    cluster.start(fourth).unwrap();
    let added = cluster.node(leader).raft().changed;
    let removal = membership::Change::Remove(cluster.node(removed).ids().1);
    assert!(cluster.node(leader).change_members(removal).await.is_err(), "two of four store it");
    assert!(cluster.node(holder).raft().changed > added);
    cluster.stop(holder);
    cluster.wire.feed(&url(fourth));
    until_put(&cluster, leader, "acknowledged").await;
    [leader, removed, fourth].into_iter().for_each(|number| cluster.stop(number));
    wipe(&cluster, fourth);
    cluster.wire.heal();
    cluster.options.iter_mut().for_each(|options| keep_a_leader_for(options, 10));

    cluster.start(holder).unwrap();
    until("it knows four", || cluster.node(holder).view().cluster.members().count() == 4).await;
    cluster.start(fourth).unwrap();
    cluster.start(removed).unwrap();
    for _ in 0..3 {
        assert!(put(cluster.node(holder), "k", "other").await.is_err());
    }
    assert_eq!(cluster.node(holder).raft().leader, MemberId(0));
    cluster.start(leader).unwrap();
    until("it leads again", || cluster.node(leader).raft().is_leader).await;
    until_ok("a read", async || cluster.node(holder).linearize().await).await;
    assert_eq!(get_here(cluster.node(holder), "k").as_deref(), Some("acknowledged"));
    cluster.stop_all();
}

/// It was known to be new, got nothing that it could store, was started again, and lost power.
#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_joined_is_not_known_before_it_has_stored_anything() {
    let mut cluster = Cluster::found("not-known", 1);
    until_put(&cluster, 1, "v").await;
    let learner = cluster.add(true).await;
    cluster.wire.starve(&url(learner));
    cluster.start(learner).unwrap();
    let mark = cluster.options[learner - 1].paths.probation();
    until("it is known to be new", || std::fs::metadata(&mark).unwrap().len() > 0).await;
    cluster.stop(learner);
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
    no_mark_is_left(&cluster).await;
    cluster.stop_all();
}

/// An operator knows what those in reach cannot tell.
#[tokio::test(flavor = "multi_thread")]
async fn a_member_whose_mark_says_so_is_new_though_another_is_away() {
    let mut cluster = Cluster::found("by-hand", 2);
    until_put(&cluster, 1, "v").await;
    no_mark_is_left(&cluster).await;
    let third = cluster.add(false).await;
    cluster.stop(2);
    let mark = cluster.options[third - 1].paths.probation();
    std::fs::create_dir_all(mark.parent().unwrap()).unwrap();
    std::fs::write(mark, "passed").unwrap();
    cluster.start(third).unwrap();
    until_put(&cluster, 1, "w").await;
    cluster.stop_all();
}

/// etcd goes on with the data of a member on probation, and leaves its mark.
#[tokio::test(flavor = "multi_thread")]
async fn marks_that_were_left_on_too_many_members_do_not_keep_them_from_a_leader() {
    let mut cluster = Cluster::found("marks", 3);
    until_put(&cluster, 1, "v").await;
    no_mark_is_left(&cluster).await;
    for number in 1..=3 {
        cluster.stop(number);
    }
    for options in &cluster.options[1..] {
        std::fs::write(options.paths.probation(), []).unwrap();
    }
    for number in 1..=3 {
        cluster.start(number).unwrap();
    }
    until_put(&cluster, 1, "w").await;
    no_mark_is_left(&cluster).await;
    cluster.stop_all();
}

/// Two of three that nobody had led yet go on without the third, whose data is lost, though only one
/// of them has stored what their first leader began with.
#[tokio::test(flavor = "multi_thread")]
async fn founders_that_were_known_to_be_new_stay_so_over_a_restart() {
    let mut cluster = Cluster::found("stay-new", 3);
    cluster.stop_all_and_wipe();
    let usual = cluster.options.clone();
    for options in &mut cluster.options {
        (options.election_ticks, options.skip_first_ticks) = (10_000, false);
    }
    (1..=3).for_each(|number| cluster.start(number).unwrap());
    let marks: Vec<_> = cluster.options.iter().map(|options| options.paths.probation()).collect();
    let has_passed = |mark: &PathBuf| std::fs::metadata(mark).is_ok_and(|found| found.len() > 0);
    until("all are known to be new", || marks.iter().all(has_passed)).await;
    (1..=3).for_each(|number| cluster.stop(number));
    cluster.options = usual;

    let data = cluster.options[1].paths.data.clone();
    let before = data.with_extension("before");
    copy(&data, &before);
    (1..=2).for_each(|number| cluster.start(number).unwrap());
    until_put(&cluster, 1, "first").await;
    (1..=2).for_each(|number| cluster.stop(number));
    std::fs::remove_dir_all(&data).unwrap();
    std::fs::rename(&before, &data).unwrap();
    (1..=2).for_each(|number| cluster.start(number).unwrap());
    soon("a second leader", until_put(&cluster, 1, "second")).await;
    cluster.stop_all();
}
