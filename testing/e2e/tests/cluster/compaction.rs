//! Compactions in a mixed cluster: their hashes equal Go etcd's, and Go's bbolt accepts the file.

use e2e::clusters::{Membership, stopped, wait_for_leader};
use e2e::{Api, runtime, server_under_test};
use harness::{Cluster, poll, reference};
use proto::etcdserverpb::{AlarmRequest, CompactionRequest, DeleteRangeRequest};

/// Members 0 and 1 run the check when they lead. Member 2 has it off, and hashes only on demand.
fn cluster() -> Cluster {
    let go = reference().unwrap().program("etcd");
    let mut cluster = stopped(vec![go, server_under_test(), server_under_test()], &[]);
    for position in 0..2 {
        let flags = ["enabled=true", "time=100ms"];
        let flags = flags.map(|flag| format!("--experimental-compact-hash-check-{flag}"));
        cluster.member(position).options.arguments.extend(flags);
    }
    cluster.start().unwrap();
    cluster
}

/// Overwrites and deletes some keys with values of 1 to 5 kB, and compacts at the last deletion.
async fn write_and_compact(api: &Api, round: usize) -> i64 {
    for number in 0..40 {
        let key = format!("key{}", (number * 7 + round * 11) % 29 + round * 5);
        api.put(key.as_bytes(), &vec![round as u8; 1000 * (1 + number % 5)]).await.unwrap();
        if number % 10 == 9 {
            let request = DeleteRangeRequest { key: key.into(), ..DeleteRangeRequest::default() };
            api.kv.clone().delete_range(request).await.unwrap();
        }
    }
    let revision = api.revision().await;
    api.kv.clone().compact(CompactionRequest { revision, physical: true }).await.unwrap();
    revision
}

async fn wait_for_log(cluster: &Cluster, position: usize, message: &str, field: &str, value: i64) {
    poll::until_async(&format!("{message} at {value} on member {position}"), async || {
        let log = cluster.members()[position].log();
        log.iter().any(|line| line.message == message && line.fields[field] == value)
    })
    .await;
}

#[test]
fn compaction_hashes_match_go_etcd_with_either_leader() {
    let mut cluster = cluster();
    runtime().block_on(async {
        let endpoints = cluster.endpoints();
        let go = Api::connect(&endpoints[0], None).await;
        let mut revisions = Vec::new();
        for leader in 0..2 {
            let id = Membership::through(&endpoints[leader]).id().await;
            poll::until_async("the transfer of leadership", async || {
                let current = wait_for_leader(&cluster).await;
                Membership::through(&endpoints[current]).move_leader(id).await
            })
            .await;
            for round in 0..3 {
                revisions.push(write_and_compact(&go, leader * 3 + round).await);
            }
            let checked = "successfully checked hash on whole cluster";
            wait_for_log(&cluster, leader, checked, "revision", *revisions.last().unwrap()).await;
        }
        for endpoint in &endpoints[1..] {
            let api = Api::connect(endpoint, None).await;
            for &revision in &revisions {
                let [expected, found] = [go.hash_kv(revision).await, api.hash_kv(revision).await]
                    .map(|hash| hash.map(|hash| (hash.hash, hash.compact_revision)).unwrap());
                assert_eq!(found, expected, "at {revision}");
            }
        }
        let alarms = go.maintenance.clone().alarm(AlarmRequest::default()).await.unwrap();
        assert_eq!(alarms.into_inner().alarms, []);
    });
    cluster.member(2).terminate().unwrap();
    let database = cluster.member(2).options.data_dir.join("member/snap/db");
    harness::succeed(harness::go_etcdutl().args(["snapshot", "status"]).arg(database));
}
