//! The peer transport against Go etcd: a scripted follower in a cluster of Go members.

mod follower;

use std::io::Cursor;

use bytes::Bytes;
use e2e::STABLE_LEADER;
use follower::Follower;
use harness::{Cluster, ClusterOptions, Network, Port, http_get_at, poll, reference};
use peer::SnapshotOutcome;
use proto::raftpb::{ConfState, Message, MessageType, Snapshot, SnapshotMetadata};

/// A cluster of stopped Go members, whose initial cluster also lists the scripted follower.
fn cluster_with_follower(count: usize, arguments: &[&str]) -> (Cluster, Port, String) {
    let options = ClusterOptions {
        programs: vec![reference().unwrap().program("etcd"); count],
        arguments: arguments
            .iter()
            .chain([&STABLE_LEADER])
            .map(|&argument| argument.to_owned())
            .collect(),
        network: Network::Loopback,
    };
    let mut cluster = Cluster::new(&options).unwrap();
    let port = Port::take().unwrap();
    let initial = format!("{},oxetcd={}", cluster.initial_cluster(), port.url());
    for position in 0..count {
        cluster.member(position).address.initial_cluster.clone_from(&initial);
    }
    (cluster, port, initial)
}

fn put(cluster: &Cluster, key: &str, value: &str) {
    let mut command = harness::go_etcdctl_at(&cluster.endpoints()[0]);
    command.args(["put", key, value]);
    let done = harness::finish(command);
    assert_eq!(done.out(), "OK\n", "{}", done.err());
}

/// A metric's value.
fn value_of(metrics: &str, name: &str) -> Option<f64> {
    metrics.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok())
}

fn contains(data: &[u8], part: &[u8]) -> bool {
    data.windows(part.len()).any(|window| window == part)
}

/// Warnings caused by a busy machine, or by flags that every test uses.
const NOT_ABOUT_PEERS: [&str; 8] = [
    "apply request took too long",
    "request stats",
    "slow fdatasync",
    "waiting for ReadIndex response took too long, retrying",
    "leader failed to send out heartbeat on time; took too long, leader is overloaded",
    "this member was paused",
    "Running http and grpc server on single port. This is not recommended for production.",
    "simple token is not cryptographically signed",
];

#[test]
fn an_oxetcd_follower_serves_a_go_leader_without_a_warning() {
    let (mut cluster, port, initial) = cluster_with_follower(1, &[]);
    let follower = Follower::start("oxetcd", &initial, &port, cluster.folder());
    // Go logs an error for a readiness probe that times out during the first election.
    cluster.member(0).spawn().unwrap();
    let is_serving = |line: &harness::LogLine| line.message == "ready to serve client requests";
    poll::until("the Go member serves", || cluster.members()[0].log().iter().any(is_serving));
    cluster.member(0).wait_ready().unwrap();
    let (leader, oxetcd) = (follower.ids["m1"], follower.ids["oxetcd"]);
    assert_eq!(follower.leader(), leader);
    let values: Vec<String> = (0..20).map(|number| format!("value-{number:04}")).collect();
    for value in &values {
        put(&cluster, "key", value);
    }
    put(&cluster, "large", &"x".repeat(100_000));
    // Each put was acknowledged by a quorum of two, so the follower has it and it is committed.
    follower.wait_until("all is committed", |state| state.commit == state.last());
    {
        let state = follower.state.lock().unwrap();
        let data = state.data();
        let position = |value: &String| {
            data.iter().position(|data| contains(data, value.as_bytes())).expect("a value is there")
        };
        let positions: Vec<usize> = values.iter().map(position).collect();
        assert!(positions.is_sorted(), "{positions:?}");
        assert!(data.iter().any(|data| data.len() > 100_000));
    }
    // Wait until the idle streams have outlived their 5 s timeout and probe results were recorded.
    // Go counts link heartbeats as coming from member 0: 30 bytes each, on two streams.
    let metrics = || http_get_at(cluster.members()[0].address.client, "/metrics").unwrap().body;
    let kept_alive = "etcd_network_peer_received_bytes_total{From=\"0\"}";
    let bytes = || value_of(&metrics(), kept_alive).unwrap_or(0.0);
    poll::until("links are kept alive", || bytes() >= 4.0 * 2.0 * 30.0);
    let counted = || value_of(&follower.registry.render(), kept_alive).unwrap_or(0.0);
    poll::until("oxetcd counts the heartbeats too", || counted() >= 4.0 * 2.0 * 20.0);
    let probed = format!("etcd_network_peer_round_trip_time_seconds_count{{To=\"{leader}\"}}");
    let probe_count = || value_of(&follower.registry.render(), &probed);
    poll::until("probe results are recorded", || probe_count().is_some_and(|count| count >= 2.0));
    put(&cluster, "late", "late");
    let state = follower.state.lock().unwrap();
    for kind in ["msgapp", "message"] {
        let path = format!("/raft/stream/{kind}/{leader}");
        assert_eq!(
            state.served.get(&path),
            Some(&1),
            "streams were opened again: {:?}",
            state.served
        );
    }
    assert!(state.served["/raft/probing"] > 1);
    let down =
        format!("etcd_network_disconnected_peers_total{{Local=\"{oxetcd}\",Remote=\"{leader}\"}}");
    let faults: Vec<_> = cluster.members()[0]
        .log()
        .into_iter()
        .filter(|line| {
            line.is_warning_or_worse() && !NOT_ABOUT_PEERS.contains(&line.message.as_str())
        })
        .collect();
    assert!(faults.is_empty(), "{faults:#?}");
    // At most once: the Go member was not running yet when the follower started.
    assert!(value_of(&follower.registry.render(), &down).unwrap_or(0.0) <= 1.0);
}

/// Of three initial members, the scripted follower starts after the entries that it needs are
/// compacted.
#[test]
fn snapshots_transfer_in_both_directions() {
    let prefix =
        if reference().unwrap().version.starts_with("3.5.") { "experimental-" } else { "" };
    let catch_up = format!("--{prefix}snapshot-catchup-entries=5");
    let (mut cluster, port, initial) =
        cluster_with_follower(2, &["--snapshot-count=10", &catch_up]);
    cluster.start().unwrap();
    for number in 0..30 {
        put(&cluster, &format!("key-{number}"), "value");
    }
    let follower = Follower::start("oxetcd", &initial, &port, cluster.folder());
    follower.wait_until("a snapshot came", |state| !state.snapshots.is_empty());
    let leader = follower.leader();
    let snapshot = follower.state.lock().unwrap().snapshots[0].snapshot.clone().unwrap();
    let index = snapshot.metadata.index;
    assert!(index > 30 && contains(&snapshot.data, b"peerURLs"), "{snapshot:?}");
    let database = std::fs::read(cluster.folder().join(format!("{index:016x}.snap.db"))).unwrap();
    assert_eq!(database[16..20], 0xed0c_daed_u32.to_le_bytes());
    assert!(contains(&database, b"key-29"));
    // Replication continues after the snapshot.
    put(&cluster, "later", "later");
    follower.wait_until("entries follow", |state| {
        state.data().iter().any(|data| contains(data, b"later")) && state.commit > index
    });

    // The follower's snapshot has a stale term, so Go receives all of it, responds, and ignores it.
    let metadata = SnapshotMetadata {
        conf_state: ConfState {
            voters: snapshot.metadata.conf_state.voters,
            ..ConfState::default()
        },
        index: 3,
        term: 1,
    };
    let message = Message {
        message_type: MessageType::Snap,
        from: follower.ids["oxetcd"].get(),
        to: leader.get(),
        term: 1,
        snapshot: Some(Box::new(Snapshot { data: Bytes::from_static(b"{}"), metadata })),
        ..Message::default()
    };
    let content: Vec<u8> = (0..3_000_001_u32).map(|byte| (byte % 251) as u8).collect();
    let size = content.len() as u64;
    follower.transport.send_snapshot(message, size, Box::new(Cursor::new(content.clone())));
    follower.wait_until("the snapshot has an outcome", |state| !state.sent.is_empty());
    assert_eq!(follower.state.lock().unwrap().sent, [SnapshotOutcome::Finished]);
    let name = follower.ids.iter().find(|(_, id)| **id == leader).unwrap().0;
    let member = cluster.members().iter().find(|member| member.name() == name).unwrap();
    let path = member.options.data_dir.join("member/snap/0000000000000003.snap.db");
    assert!(std::fs::read(path).unwrap() == content);
    put(&cluster, "latest", "latest");
}

#[test]
fn a_removed_follower_is_notified() {
    let (mut cluster, port, initial) = cluster_with_follower(2, &[]);
    let follower = Follower::start("oxetcd", &initial, &port, cluster.folder());
    cluster.start().unwrap();
    follower.leader();
    let mut command = harness::go_etcdctl_at(&cluster.endpoints()[0]);
    let oxetcd = follower.ids["oxetcd"].to_string();
    command.args(["member", "remove", &oxetcd]);
    // Go rejects membership changes until its peer connections are 5 s old.
    poll::until("the member is removed", || harness::finish(&mut command).code == 0);
    follower.wait_until("the follower learns of its removal", |state| state.is_removed);
}
