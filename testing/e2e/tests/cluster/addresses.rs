//! Clusters from `etcdutl init` whose hosts have a second address, or get new ones.

use e2e::operator::Shell;
use harness::{Background, Namespaces, Tool};

const INIT: &str = "etcdutl init --members=a=10.0.0.1,b=10.0.0.2 --out=pki";
const REJECTED: &str = "rejected the source address 10.0.0.99";

/// Enters a private network that has 10.0.0.0/15, and whose kernel dials from 10.0.0.99.
fn enter_network() -> (Namespaces, Shell) {
    let network = Namespaces::new(0).unwrap();
    network.enter().unwrap();
    for line in
        ["address add 10.0.0.99/32 dev lo", "route add local 10.0.0.0/15 dev lo src 10.0.0.99"]
    {
        let mut ip = Tool::ip().unwrap().command(None);
        assert!(ip.args(line.split(' ')).status().unwrap().success(), "{line}");
    }

    let mut shell = Shell::default();
    shell.ok(INIT);
    shell.setup = ". pki/root.env".to_owned();
    (network, shell)
}

fn start(shell: &Shell, file: &str) -> Background {
    shell.spawn(&format!("exec etcd --config-file=pki/{file}.yaml"))
}

#[test]
#[ignore = "needs root"]
fn cluster_forms_and_a_rejected_source_address_is_named() {
    let (_network, shell) = enter_network();
    shell.ok("grep -v feature-gates pki/b/etcd.yaml >pki/b/unbound.yaml");
    let _first = start(&shell, "a/etcd");
    let unbound = start(&shell, "b/unbound");
    shell.wait_for("grep 'waiting to join' background.log", |log| log.contains(REJECTED));
    drop(unbound);

    let bound = start(&shell, "b/etcd");
    shell.wait_for_health();
    drop(bound);

    let _unbound = start(&shell, "b/unbound");
    shell.wait_for("etcdctl doctor -w json", |report| report.contains(REJECTED));
}

#[test]
#[ignore = "needs root"]
fn cluster_is_rebuilt_after_all_addresses_changed() {
    let (_network, shell) = enter_network();
    let start_all = || ["a/etcd", "b/etcd"].map(|file| start(&shell, file));
    let members = start_all();
    shell.wait_for_health();
    shell.wait_for("etcdctl put key kept", |output| output.contains("OK"));
    drop(members);

    let manual = include_str!("../../../../docs/members.md");
    let (_, section) = manual.split_once("# All addresses changed").unwrap();
    let commands = section.split("```").nth(1).unwrap().trim_start_matches("sh");
    shell.ok(commands);
    shell.ok(&commands.replace(r"1\b/10.1.0.1", r"2\b/10.1.0.2"));
    let members = start_all();
    shell.wait_for("etcdctl doctor -w json", |it| it.contains("the old addresses are gone"));
    drop(members);

    shell.ok("mv pki/a/data old-a; mv pki/b/data old-b");
    let plan = shell.run("etcdutl recover plan old-a").out().replace("\\\n", "");
    let restore = plan.lines().find(|line| line.starts_with("etcdutl snapshot restore")).unwrap();
    shell.ok(&format!("{} --data-dir=pki/a/data", restore.replace("10.0.0.", "10.1.0.")));
    let _members = start_all();
    shell.wait_for("etcdctl member list", |it| it.contains("10.1.0.2:2379, false"));
    shell.wait_for("etcdctl get key", |output| output.contains("kept"));
}
