//! A new member serves and votes on slow networks. While a peer is down, it does so as soon as
//! etcd's would only with `--allow-empty-start`.

use std::time::Duration;

use harness::poll::until_async;
use membership::Change;
use node::ClusterState;

use crate::support::cluster::{Cluster, url};
use crate::support::wire::Latency;
use crate::support::{get, soon};

/// Members that have never run, with an election timeout of ten heartbeats.
fn unstarted(name: &str, size: usize, heartbeat: Duration) -> Cluster {
    let mut cluster = Cluster::bootstrap(name, size);
    cluster.stop_all_and_wipe();
    for options in &mut cluster.options {
        options.election_ticks = 10;
        options.settings.tick = heartbeat;
        options.settings.election = 10 * heartbeat;
        options.settings.request_timeout = Duration::from_secs(5) + 20 * heartbeat;
    }
    cluster
}

async fn all_serve(mut cluster: Cluster, latency: Latency) {
    cluster.wire.set_latency(latency);
    cluster.start_together(1..=3);
    cluster.put(1, "k", "v").await;
    for node in cluster.running() {
        soon("a ready member", node.ready()).await;
        assert_eq!(get(node, "k").await.as_deref(), Some("v"));
    }
    cluster.stop_all();
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_forms_when_each_connection_takes_over_a_second() {
    let cluster = unstarted("slow-connect", 3, Duration::from_millis(100));
    all_serve(cluster, Latency { connect: Duration::from_millis(1200), ..Latency::default() })
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_forms_and_serves_reads_with_a_600_ms_round_trip() {
    let round_trip = Duration::from_millis(600);
    let cluster = unstarted("slow-link", 3, round_trip);
    all_serve(cluster, Latency { connect: round_trip, one_way: round_trip / 2 }).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn replacement_member_votes_while_a_second_old_member_is_down() {
    let mut cluster = Cluster::bootstrap_with("replace", 3, |options| {
        options.settings.strict_reconfig_check = false;
    });
    cluster.put(1, "k", "v").await;
    for node in cluster.running() {
        soon("a ready member", node.ready()).await;
    }
    let removed = cluster.node(3).member_id();
    cluster.stop(3);
    cluster.put(1, "k", "v").await;
    cluster.node(1).cluster().change_members(Change::Remove(removed)).await.unwrap();
    // Raft drops a configuration change until the leader has applied the previous one.
    cluster.put(cluster.leader().await, "k", "v").await;
    let replacement = cluster.add(false).await;
    cluster.options[replacement - 1].initial_cluster =
        [1, 2, replacement].map(|number| format!("m{number}={}", url(number))).join(",");
    cluster.options[replacement - 1].allow_empty_start = true;
    cluster.stop(2);
    until_async("the quorum is lost", async || !cluster.node(1).has_leader()).await;
    cluster.start(replacement).unwrap();
    cluster.put(replacement, "k", "w").await;
    cluster.stop_all();
}

#[tokio::test(flavor = "multi_thread")]
async fn late_initial_member_votes_while_another_is_down() {
    let mut cluster = unstarted("late", 3, Duration::from_millis(50));
    cluster.options.iter_mut().for_each(|it| it.allow_empty_start = true);
    (1..=2).for_each(|number| cluster.start(number).unwrap());
    cluster.put(1, "k", "v").await;
    cluster.stop(2);
    until_async("the quorum is lost", async || !cluster.node(1).has_leader()).await;
    cluster.start(3).unwrap();
    cluster.put(3, "k", "w").await;
    cluster.stop_all();
}

#[tokio::test(flavor = "multi_thread")]
async fn initial_member_that_never_ran_may_join_as_existing() {
    let mut cluster = unstarted("late-existing", 3, Duration::from_millis(50));
    cluster.options[..2].iter_mut().for_each(|it| it.allow_empty_start = true);
    (1..=2).for_each(|number| cluster.start(number).unwrap());
    until_async("a cluster version", async || {
        cluster.running().all(|node| node.view().cluster.version().is_some())
    })
    .await;
    cluster.options[2].cluster_state = ClusterState::Existing;
    cluster.start(3).unwrap();
    soon("a ready member", cluster.node(3).ready()).await;
    cluster.stop_all();
}
