//! `etcdctl snapshot save` succeeds only for a member that is current.

use std::process::{Command, Stdio};

use e2e::clusters::started;
use e2e::operator::Shell;
use harness::{Background, Cluster, Finished, Port, poll};
use serde_json::{Value, json};

use super::put;
use crate::operations::{go, oxetcd};

const WARNING: &str = "Warning: this learner cannot confirm that it is current";

fn save(shell: &Shell, endpoint: &str) -> Finished {
    shell.run(&format!("etcdctl --endpoints={endpoint} snapshot save 'my db'"))
}

fn saved_revision(shell: &Shell) -> i64 {
    let status = shell.run("etcdutl snapshot status 'my db' -w json").stdout;
    serde_json::from_slice::<Value>(&status).unwrap()["revision"].as_i64().unwrap()
}

/// Asserts that a save fails and keeps the old file, and that the printed command saves `revision`.
#[track_caller]
fn assert_needs_consent(shell: &Shell, endpoint: &str, revision: i64) {
    shell.ok("echo old > 'my db'");
    let line = format!("etcdctl --endpoints={endpoint} snapshot save 'my db'");
    let refused = shell.run(&format!("ETCDCTL_COMMAND_TIMEOUT=3s {line}"));
    assert_ne!(refused.code, 0, "{}", refused.out());
    assert_eq!(shell.run("cat my*").out(), "old\n");

    let error = refused.err();
    let printed = error.lines().find_map(|line| line.strip_prefix("  ")).expect(&error);
    shell.ok(printed);
    assert_eq!(saved_revision(shell), revision);
}

/// A voter and a learner of one program. Returns the learner's endpoint too.
fn with_learner(program: std::path::PathBuf, shell: &Shell) -> (Cluster, String) {
    let mut cluster = started(vec![program.clone()], &["--unsafe-no-fsync"]);
    let position = cluster.add(program).unwrap();
    let voter = cluster.member(0).endpoint();
    let learner = cluster.member(position);
    let flags = format!("--learner --peer-urls={}", learner.peer_url());
    shell.ok(&format!("etcdctl --endpoints={voter} member add {} {flags}", learner.name()));
    learner.start().unwrap();
    let endpoint = learner.endpoint();
    (cluster, endpoint)
}

#[test]
fn member_without_a_quorum_is_saved_only_on_request() {
    for program in [oxetcd(), go()] {
        let shell = Shell::default();
        let mut cluster = started(vec![program; 2], &["--unsafe-no-fsync"]);
        let endpoint = cluster.member(0).endpoint();
        let revision = put(&endpoint, 1);
        assert_eq!(save(&shell, &endpoint).code, 0);

        cluster.member(1).kill().unwrap();

        assert_needs_consent(&shell, &endpoint, revision);
        let mut of_go = harness::go_etcdctl_at(&endpoint);
        harness::succeed(of_go.args(["snapshot", "save"]).arg(cluster.folder().join("go.db")));
    }
}

/// A proxy answers a member list itself.
#[test]
fn member_behind_a_grpc_proxy_confirms_too() {
    for program in [oxetcd(), go()] {
        let shell = Shell::default();
        let mut cluster = started(vec![oxetcd(); 2], &["--unsafe-no-fsync"]);
        let member = cluster.member(0).endpoint();
        let revision = put(&member, 1);

        let port = Port::take().unwrap();
        let proxy = format!("127.0.0.1:{}", port.number());
        let line = format!("grpc-proxy start --endpoints={member} --listen-addr={proxy}");
        let mut command = Command::new(program);
        command.args(line.split(' ')).current_dir(cluster.folder()).stderr(Stdio::null());
        let _proxy = Background(command.spawn().unwrap());
        poll::until("a save through the proxy", || save(&shell, &proxy).code == 0);

        cluster.member(1).kill().unwrap();

        assert_needs_consent(&shell, &proxy, revision);
    }
}

#[test]
fn save_outlasts_an_election_and_works_under_alarms() {
    let shell = Shell::default();
    let mut cluster = started(vec![oxetcd(); 3], &["--unsafe-no-fsync"]);
    let leader = e2e::runtime().block_on(e2e::clusters::wait_for_leader(&cluster));
    let endpoint = cluster.member((leader + 1) % 3).endpoint();
    let revision = put(&endpoint, 1);
    for alarm in ["NOSPACE", "CORRUPT"] {
        let body = json!({"action": "ACTIVATE", "memberID": "1", "alarm": alarm});
        shell.ok(&format!("curl -sf --noproxy '*' {endpoint}/v3/maintenance/alarm -d '{body}'"));
    }

    cluster.member(leader).pause().unwrap();
    let saved = save(&shell, &endpoint);

    assert_eq!(saved.code, 0, "{}", saved.err());
    assert_eq!(saved_revision(&shell), revision);
}

#[test]
fn learner_confirms_like_a_voter_and_still_refuses_the_member_list() {
    let shell = Shell::default();
    let (mut cluster, learner) = with_learner(oxetcd(), &shell);
    let revision = put(&cluster.member(0).endpoint(), 1);

    let saved = save(&shell, &learner);
    assert!(saved.code == 0 && !saved.err().contains(WARNING), "{}", saved.err());
    assert_eq!(saved_revision(&shell), revision);
    let listed = shell.run(&format!("etcdctl --endpoints={learner} member list"));
    assert!(listed.err().contains("not supported for learner"), "{}", listed.err());

    cluster.member(0).kill().unwrap();
    assert_needs_consent(&shell, &learner, revision);
}

#[test]
fn go_learner_is_saved_with_a_warning() {
    let shell = Shell::default();
    let (_cluster, learner) = with_learner(go(), &shell);

    poll::until("the learner is saved", || {
        let saved = save(&shell, &learner);
        (saved.code == 0 && saved.err().contains(WARNING)).then_some(()).ok_or(saved.err())
    });
}
