//! Procedures, clients and alerts that were made for Go etcd.

use std::process::Command;

use e2e::clusters::started;
use e2e::gateway_client::{
    Exchange, base64, call, metric, post, put, start, wait_for_storage_version,
};
use e2e::{ETCDCTL_TIMEOUTS, Member, runtime};
use env::RealDisk;
use harness::pki::{Ca, Profile};
use harness::{Cluster, Finished, Port, poll};
use proto::etcdserverpb::InternalRaftRequest;
use proto::raftpb::{Entry, EntryType};
use serde_json::json;

use super::{go, oxetcd};

/// Runs a line that must succeed, in the member's folder and with oxetcd's tools on the path.
#[track_caller]
fn bash(member: &Member, line: &str) -> Finished {
    let mut command = Command::new("bash");
    let line = format!("PATH={:?}:$PATH; {line}", harness::oxetcd().unwrap());
    command.current_dir(member.folder()).args(["-c", &line]);
    harness::succeed(command)
}

/// The entries on which Go 3.7 panics: those after the last snapshot that are no v3 request.
fn v2_entries(member: &Member) -> usize {
    let dir = member.options.data_dir.join("member/wal");
    let last = wal::valid_snapshot_entries(&RealDisk, &dir).unwrap().pop().unwrap();
    let is_v2 = |entry: &&Entry| {
        let request = proto::decode::<InternalRaftRequest>(entry.data.clone());
        entry.entry_type == EntryType::Normal && !request.is_ok_and(|it| it.v2.is_none())
    };
    wal::read_only(&RealDisk, &dir, &last).unwrap().entries.iter().filter(is_v2).count()
}

fn wait_for_version(member: &Member, version: &str) {
    poll::until(version, || {
        let reply = harness::http_get(member.client_port(), "/version").unwrap();
        reply.body.contains(&format!("\"etcdcluster\":\"{version}"))
    });
}

#[test]
fn upgrade_from_3_5_leaves_no_v2_entry_after_the_last_snapshot() {
    let mut member = Member::started("upgraded", go(), &[]);
    wait_for_version(&member, "3.5");
    member.terminate();
    assert!(v2_entries(&member) > 0);
    member.options.program = oxetcd();
    member.options.arguments.push("--max-cluster-version=3.7".to_owned());
    member.start();
    wait_for_version(&member, "3.7");
    wait_for_storage_version(&member);
    member.terminate();
    assert_eq!(v2_entries(&member), 0);
}

/// A voter and a learner at cluster version 3.5, and the learner's ID.
fn with_learner() -> (Cluster, u64) {
    let mut cluster = started(vec![oxetcd()], &["--max-cluster-version=3.5", "--enable-v2"]);
    let (voter, position) = (cluster.endpoints().remove(0), cluster.add(oxetcd()).unwrap());
    let request = json!({ "peerURLs": [cluster.member(position).peer_url()], "isLearner": true });
    let added = call(&voter, "/v3/cluster/member/add", &request);
    cluster.start().unwrap();
    (cluster, added["member"]["ID"].as_str().unwrap().parse().unwrap())
}

#[test]
fn learner_refuses_with_the_code_on_which_the_client_tries_another_endpoint() {
    let (cluster, _) = with_learner();
    let endpoints = cluster.endpoints();
    for _ in 0..20 {
        let mut get = Command::new(go().with_file_name("etcdctl"));
        get.args(["--endpoints", &endpoints.join(","), "get", "k"]).args(ETCDCTL_TIMEOUTS);
        harness::succeed(get);
    }
    let put = async { e2e::Api::connect(&endpoints[1], None).await.put(b"k", b"v").await };
    assert_eq!(runtime().block_on(put).unwrap_err().code(), tonic::Code::FailedPrecondition);
    assert_eq!(post(&endpoints[1], "/v3/kv/put", &[], r#"{"key":"aw=="}"#).0, 503);
}

#[test]
fn learner_forwards_a_v2_membership_change() {
    let (mut cluster, id) = with_learner();
    let (learner, second) = (cluster.member(1), Port::take().unwrap());
    let body = json!({ "peerURLs": [learner.peer_url(), second.url()] }).to_string();
    let (request, headers) =
        (format!("PUT /v2/members/{id:x}"), ["content-type: application/json"]);
    let mut update = Exchange::send(&learner.endpoint(), &request, &headers, body.as_bytes());
    assert_eq!(update.head().status, 204);
    let list =
        call(&cluster.endpoints()[0], "/v3/cluster/member/list", &json!({"linearizable": true}));
    assert!(list.to_string().contains(&second.url()), "{list}");
}

/// A member at revision 6, whose writes are only in the WAL.
fn with_uncommitted_writes() -> Member {
    let member = start("uncommitted", &["--backend-batch-interval=1h"]);
    wait_for_storage_version(&member);
    call(&member, "/v3/maintenance/hash", &json!({}));
    (1..=5).for_each(|number| put(&member, "k", &number.to_string()));
    member
}

#[test]
fn offline_tools_warn_while_the_wal_is_ahead() {
    let mut member = with_uncommitted_writes();
    let results = |member: &Member| {
        ["snapshot status", "hashkv"]
            .map(|it| bash(member, &format!("etcdutl {it} data/member/snap/db")))
    };
    member.kill();
    for result in results(&member) {
        assert!(result.err().contains("the WAL is ahead of the database"), "{}", result.err());
    }
    member.start();
    member.terminate();
    for result in results(&member) {
        assert_eq!((result.out().split(", ").nth(1), &*result.err()), (Some("6"), ""));
    }
}

#[test]
fn running_members_database_is_restored_with_its_last_write() {
    let member = with_uncommitted_writes();
    bash(&member, "etcdutl snapshot restore --skip-hash-check data/member/snap/db --data-dir=new");
    assert_eq!(bash(&member, "etcdutl get new k").out(), "k\n5\n");
}

#[test]
fn copy_of_a_running_members_database_is_restored_with_a_warning() {
    let member = with_uncommitted_writes();
    bash(&member, "cp data/member/snap/db copy");
    let restored = bash(&member, "etcdutl snapshot restore --skip-hash-check copy --data-dir=new");
    assert!(restored.err().contains("writes are missing"), "{}", restored.err());
}

#[test]
fn running_members_v2_store_is_checked() {
    let checked = bash(&start("checked", &[]), "etcdutl check v2store --data-dir=data");
    assert!(checked.out().starts_with("No custom content"));
}

#[test]
fn v2_backup_goes_beside_other_files() {
    let member = start("backed-up", &["--enable-v2"]);
    bash(&member, "mkdir all && echo kept >all/other");
    bash(&member, "etcdutl backup --with-v3=false --data-dir=data --backup-dir=all");
    assert_eq!(bash(&member, "ls all; cat all/other").out(), "member\nother\nkept\n");
}

#[test]
fn completion_scripts_of_gos_tools_get_their_candidates() {
    let member = Member::new("completion", oxetcd(), &[]);
    for (line, expected) in [
        ("etcdctl __complete member pro", "promote\n:4\n"),
        ("etcdctl __completeNoDesc get k --endp", "--endpoints\n:4\n"),
        ("etcdutl __complete snapshot status ''", ":0\n"),
    ] {
        assert_eq!(bash(&member, line).out(), expected);
    }
}

#[test]
fn configuration_and_keys_are_read_from_pipes() {
    let (mut member, port) = (Member::new("piped", oxetcd(), &[]), Port::take().unwrap());
    let ca = Ca::new(member.folder(), "ca").unwrap();
    let issued = ca.issue("server", &Profile::loopback("server")).unwrap();
    let (url, peer) = (format!("https://127.0.0.1:{}", port.number()), member.peer_url());
    let config = json!({
        "data-dir": member.options.data_dir,
        "listen-client-urls": format!("http://{},{url}", member.endpoint()),
        "advertise-client-urls": url,
        "listen-peer-urls": peer,
        "auth-token": "jwt,sign-method=HS256,priv-key=/dev/fd/5",
        "client-transport-security": { "cert-file": issued.cert_file, "key-file": "/dev/fd/6" },
    });
    let script = format!(
        "#!/bin/bash\nexec {:?} --config-file <(echo '{config}') 5< <(seq 32) 6< <(cat {:?})\n",
        oxetcd(),
        issued.key_file
    );
    member.options.program = e2e::script(&member.folder().join("etcd"), &script);
    member.start();
    let etcdctl = format!("etcdctl --endpoints={url} {}", ETCDCTL_TIMEOUTS.join(" "));
    bash(&member, &format!("{etcdctl} --cacert <(cat {:?}) put k v", ca.cert_file));
    let get = format!("{etcdctl} --cacert=/dev/null --insecure-skip-tls-verify get k");
    assert_eq!(bash(&member, &get).out(), "k\nv\n");
}

#[test]
fn watch_is_counted_once_its_client_has_the_response() {
    let member = start("counted", &[]);
    let mut watches = Vec::new();
    for count in 1..=5 {
        let mut watch = Exchange::duplex(&member, "/v3/watch");
        watch.write_chunk(&json!({ "create_request": { "key": base64("k") } }).to_string());
        assert_eq!(watch.head().status, 200);
        assert_eq!(watch.json()["result"]["created"], true);
        for name in ["watcher_total", "watch_stream_total"] {
            assert_eq!(metric(&member, &format!("etcd_debugging_mvcc_{name} ")), f64::from(count));
        }
        watches.push(watch);
    }
}

#[test]
fn commit_histogram_has_a_sample_for_each_100_ms_of_writes() {
    let member = with_uncommitted_writes();
    let samples = || metric(&member, "etcd_disk_backend_commit_duration_seconds_count ");
    let before = samples();
    // The age of the batch is the input of this test.
    std::thread::sleep(std::time::Duration::from_millis(500));
    call(&member, "/v3/maintenance/hash", &json!({}));
    assert!(samples() >= before + 5.0, "{before}, then {}", samples());
}
