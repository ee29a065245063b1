//! The v2 store is replicated, expired and recovered alike on members with and without
//! `--enable-v2`.

use auth::Identity;
use harness::poll::until_async;
use node::{MaxClusterVersion, Node, V2Error};
use proto::etcdserverpb::InternalRaftRequest;
use proto::membershippb::ClusterVersionSetRequest;
use proto::version::{V3_5, V3_7, Version};
use v2store::{Action, Code, Method, Request};

use crate::support::cluster::{Cluster, url};
use crate::support::{put, soon};

/// A cluster in which only member 1 serves v2.
async fn bootstrap(name: &str, size: usize) -> Cluster {
    let cluster = Cluster::with_fixed_leader(name, size, |options| {
        options.settings.enable_v2 = options.name == "m1";
    })
    .await;
    for node in cluster.running() {
        soon("a ready member", node.ready()).await;
        until_async("version 3.5", async || node.view().cluster.version() == Some(V3_5)).await;
    }
    cluster
}

async fn restart(cluster: &mut Cluster, number: usize) -> &Node {
    if cluster.members[number - 1].is_some() {
        cluster.stop(number);
    }
    cluster.start(number).unwrap();
    soon("a ready member", cluster.node(number).ready()).await;
    cluster.node(number)
}

fn set(path: &str) -> Request {
    Request { method: Method::Put, path: path.into(), value: "v".into(), ..Request::default() }
}

/// Appends `count` in-order keys, so that a request that is applied twice or never shows.
async fn append(node: &Node, count: usize) {
    for _ in 0..count {
        node.v2().request(Request { method: Method::Post, ..set("/1/q") }).await.unwrap();
    }
}

/// Asserts that all members have the same index and the same `count` in-order keys.
async fn assert_agreement(cluster: &Cluster, count: usize) {
    for node in cluster.running() {
        soon("a linearizable read", node.linearize()).await.unwrap();
    }
    let expected = cluster.node(1).v2().get("/1/q", true).unwrap();
    assert_eq!(expected.node.nodes.len(), count);
    for node in cluster.running() {
        assert_eq!(node.v2().get("/1/q", true).unwrap(), expected);
    }
}

async fn set_version(node: &Node, version: Version) {
    let cluster_version_set = Some(ClusterVersionSetRequest { ver: version.to_string() });
    let request = InternalRaftRequest { cluster_version_set, ..InternalRaftRequest::default() };
    node.propose(Identity::default(), request).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn store_survives_restarts_snapshots_repair_and_a_forced_cluster() {
    let mut cluster = bootstrap("v2-recovery", 3).await;
    append(cluster.node(1), 3).await;
    restart(&mut cluster, 2).await;
    assert_agreement(&cluster, 3).await;

    let lagging = 3;
    let mut watcher = cluster.node(lagging).v2().watch("/1/other", false, false, 0).unwrap();
    cluster.wire.isolate(&url(lagging));
    append(cluster.node(1), 60).await;
    cluster.wire.restore();
    assert_eq!(soon("a snapshot closes watchers", watcher.next()).await, None);
    append(cluster.node(1), 2).await;
    restart(&mut cluster, lagging).await;
    assert_agreement(&cluster, 65).await;

    cluster.stop(lagging);
    std::fs::remove_dir_all(&cluster.options[lagging - 1].paths.snap).unwrap();
    restart(&mut cluster, lagging).await;
    assert_agreement(&cluster, 65).await;

    let index = cluster.node(1).v2().index();
    (1..=3).for_each(|number| cluster.stop(number));
    cluster.options[0].force_new_cluster = true;
    cluster.options[0].election_ticks = 10;
    restart(&mut cluster, 1).await;
    assert_agreement(&cluster, 65).await;
    assert_eq!(cluster.node(1).v2().index(), index + 5, "two removals and the attributes");
    cluster.stop_all();
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_without_the_flag_expires_keys() {
    let mut cluster = bootstrap("v2-expiry", 1).await;
    let v2 = cluster.node(1).v2();
    let expiration = v2.now() + 1_000_000_000;
    let request = Request { expiration, ..set("/1/k") };
    let created = v2.request(request).await.unwrap();
    assert_eq!(created.etcd_index, 4);
    assert!(created.node.ttl == 1 || v2.now() >= expiration, "{created:?}");
    cluster.options[0].settings.enable_v2 = false;
    let node = restart(&mut cluster, 1).await;
    let mut watcher = node.v2().watch("/1/k", false, false, 5).unwrap();
    assert_eq!(soon("the expiry", watcher.next()).await.unwrap().action, Action::Expire);
    assert!(!node.v2().is_served() && node.v2().request(set("/1/k")).await.is_err());
    cluster.stop_all();
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_paths_and_deep_paths_are_not_proposed() {
    let cluster = bootstrap("v2-paths", 1).await;
    let deep = "/1".repeat(v2store::DEPTH_MAX + 1);
    for (path, code) in [
        ("/0/version", Code::RootReadOnly),
        ("/1/../0/members", Code::RootReadOnly),
        (&deep, Code::InvalidField),
    ] {
        let result = cluster.node(1).v2().request(set(path)).await;
        assert!(matches!(result, Err(V2Error::Store(error)) if error.code == code));
    }
    cluster.stop_all();
}

#[tokio::test(flavor = "multi_thread")]
async fn data_holds_the_cluster_version_and_is_kept_above_it() {
    let mut cluster = bootstrap("v2-held", 1).await;
    append(cluster.node(1), 2).await;
    let settings = &mut cluster.options[0].settings;
    (settings.enable_v2, settings.max_cluster_version) = (false, MaxClusterVersion::At(V3_7));
    let node = restart(&mut cluster, 1).await;
    // The new leader decides on the version long before these writes have finished.
    for _ in 0..25 {
        put(node, "k", "v").await.unwrap();
    }
    assert_eq!(node.view().cluster.version(), Some(V3_5));

    // A Go leader would not hold the version.
    set_version(node, V3_7).await;
    cluster.options[0].settings.enable_v2 = true;
    for _ in 0..2 {
        let node = restart(&mut cluster, 1).await;
        assert!(!node.v2().is_served());
        for _ in 0..25 {
            put(node, "k", "v").await.unwrap();
        }
        assert_agreement(&cluster, 2).await;
    }
    cluster.stop_all();
}

#[tokio::test(flavor = "multi_thread")]
async fn version_rises_without_data_and_a_downgrade_resets_the_store() {
    let mut cluster = bootstrap("v2-released", 1).await;
    append(cluster.node(1), 2).await;
    let delete = Request { method: Method::Delete, recursive: true, ..set("/1/q") };
    cluster.node(1).v2().request(delete).await.unwrap();
    let settings = &mut cluster.options[0].settings;
    (settings.enable_v2, settings.max_cluster_version) = (false, MaxClusterVersion::At(V3_7));
    let node = restart(&mut cluster, 1).await;
    until_async("version 3.7", async || node.view().cluster.version() == Some(V3_7)).await;

    cluster.options[0].settings.enable_v2 = true;
    let node = restart(&mut cluster, 1).await;
    assert!(!node.v2().is_served());
    set_version(node, V3_5).await;
    assert_eq!(node.v2().request(set("/1/k")).await.unwrap().etcd_index, 4);
    cluster.stop_all();
}

#[tokio::test(flavor = "multi_thread")]
async fn only_large_reads_leave_the_callers_thread() {
    let cluster = bootstrap("v2-large-reads", 1).await;
    let v2 = cluster.node(1).v2();
    v2.request(set("/1/small/key")).await.unwrap();
    v2.request(Request { value: "v".repeat(300 << 10), ..set("/1/large/key") }).await.unwrap();

    let own_thread = std::thread::current().id();
    let describe = move |event: v2store::Event| {
        (event.node.nodes.len(), std::thread::current().id() == own_thread)
    };
    for method in [Method::Get, Method::QuorumGet] {
        for (path, is_inline) in [("/1/small", true), ("/1/large", false)] {
            let request = Request { method, path: path.into(), ..Request::default() };
            let read = v2.request_for(&service::Caller::default(), request, describe).await;
            assert_eq!(read.unwrap(), (1, is_inline), "{method:?} {path}");
        }
    }
}
