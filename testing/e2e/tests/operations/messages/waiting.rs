//! A member that waits to join says so to probes and tools.

use e2e::operator::{Shell, member};
use harness::{Port, http_get};

use super::{START, assert_has};

#[test]
fn a_waiting_member_tells_probes_and_tools_that_it_waits() {
    let mut shell = Shell::default();
    let mut ports = Vec::new();
    let members = ["a", "b"].map(|name| member(name, &mut ports)).join(",");
    let metrics = Port::take().unwrap();
    shell.ok(&format!("etcdutl init --members={members} --out=pki"));
    shell.ok(&format!("echo 'listen-metrics-urls: {}' >>pki/a/etcd.yaml", metrics.url()));
    shell.setup = ". pki/root.env".to_owned();
    let _first = shell.spawn(&format!("exec {START}"));
    shell.wait_for("cat background.log", |log| log.contains("waiting to join"));

    let get = |path| http_get(metrics.number(), path);
    let ready = get("/readyz").unwrap();
    assert_eq!((ready.status, get("/livez").unwrap().status), (503, 200));
    assert_has(&ready.body, &["waiting to join"]);
    let samples = "oxetcd_out_of_service{reason=\"joining\"} 1\netcd_server_has_leader 0\n";
    assert_eq!(get("/metrics").unwrap().body, samples);
    assert!(get("/v3/kv/range").is_err(), "a data request is reset");

    // A write to this member alone is repeated until its deadline.
    let only_first = "ETCDCTL_ENDPOINTS=${ETCDCTL_ENDPOINTS%%,*} ETCDCTL_COMMAND_TIMEOUT=2s";
    shell.wait_for(&format!("{only_first} etcdctl put k v 2>&1"), |text| {
        text.contains("waiting to join") && text.contains("Error: context deadline exceeded")
    });
    shell.wait_for("ETCDCTL_COMMAND_TIMEOUT=2s etcdctl doctor", |text| {
        text.contains("CRITICAL member-waiting") && text.contains("does not respond")
    });

    let second = shell.spawn("exec etcd --config-file=pki/b/etcd.yaml");
    shell.wait_for("etcdctl doctor", |text| text.contains("voters up: 2 of 2"));

    // The fix for a stopped member has flags, which a configuration file overrides.
    drop(second);
    shell.wait_for("etcdctl doctor", |text| {
        text.contains("NOTE config-file-in-use") && text.contains("pki/a/etcd.yaml")
    });
}
