//! Runs the loop of `docs/upgrading.md` under writes, as a migration and then as an upgrade.

use std::io::{BufRead, BufReader, Write};
use std::process::{Command, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::time::Duration;

use harness::{Background, Cluster, workspace_folder};

use super::super::{etcdctl_may_time_out, oxetcd};
use super::retry;
use super::state::State;

const WRITE_INTERVAL: Duration = Duration::from_millis(200);

/// The functions that the manual leaves to the operator. The test performs each restart.
const FUNCTIONS: &str = r#"
new_etcd() { etcd --name="$1" --data-dir="$1/data" $FLAGS "$2"; }
restart() { echo "restart $1"; read -r _; }
"#;

fn script() -> String {
    let page = std::fs::read_to_string(workspace_folder().join("docs/upgrading.md")).unwrap();
    let mut blocks = page.split("```").filter_map(|it| it.strip_prefix("sh\n"));
    let function = blocks.find(|it| it.starts_with("restart_each()")).unwrap();
    format!("{FUNCTIONS}{function}restart_each m1 m2 m3")
}

/// Runs the loop, and returns its number of restarts. Only the loop waits for a member's return.
fn run_loop(cluster: &mut Cluster, flags: &str) -> usize {
    let mut command = Command::new("/bin/sh");
    command.args(["-c", &script()]).current_dir(cluster.folder());
    let path = format!("{}:/usr/bin:/bin", harness::oxetcd().unwrap().display());
    command.env("PATH", path).env("FLAGS", flags);
    let running = cluster.members().iter().find(|member| member.is_running());
    command.env("ETCDCTL_ENDPOINTS", running.unwrap().endpoint());
    command.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut shell = Background(command.spawn().unwrap());

    let mut restarts = 0;
    for line in BufReader::new(shell.0.stdout.take().unwrap()).lines().map(Result::unwrap) {
        println!("{line}");
        let Some(name) = line.strip_prefix("restart ") else { continue };
        let other = cluster.member((restarts + 1) % 3).endpoint();
        let member = cluster.member(restarts);
        assert_eq!(member.name(), name);

        member.terminate().unwrap();
        retry(&other, "put key new");
        member.options.program = oxetcd();
        member.spawn().unwrap();

        restarts += 1;
        writeln!(shell.0.stdin.as_ref().unwrap()).unwrap();
    }
    assert_eq!(shell.0.wait().unwrap().success(), restarts == 3);
    restarts
}

/// Writes until the sender of `stop` is dropped, and returns the acknowledged keys.
fn write(endpoints: &str, stop: Receiver<()>) -> Vec<String> {
    let mut keys = Vec::new();
    while stop.recv_timeout(WRITE_INTERVAL) == Err(RecvTimeoutError::Timeout) {
        let key = format!("written/{}", keys.len());
        if etcdctl_may_time_out(endpoints, &format!("put {key} value")).code == 0 {
            keys.push(key);
        }
    }
    keys
}

#[test]
#[ignore = "restarts each member twice"]
fn the_loop_migrates_and_upgrades_a_cluster_under_writes() {
    let mut cluster = State { voters: 3, go: 0b111, ..State::default() }.create();
    let endpoints = cluster.endpoints().join(",");
    let (running, stop) = sync_channel(0);
    let writer = std::thread::spawn(move || write(&endpoints, stop));

    // The Go members cannot report any of these mistakes.
    for flag in [
        "--quota-file=missing",
        "--force-new-cluster",
        "--quota-backend-bytes=8",
        "--data-dir=other",
    ] {
        assert_eq!(run_loop(&mut cluster, flag), 0, "{flag}");
    }
    cluster.member(0).terminate().unwrap();
    assert_eq!(run_loop(&mut cluster, "--force-new-cluster"), 0, "a member that is down");
    cluster.member(0).start().unwrap();

    assert_eq!(run_loop(&mut cluster, ""), 3, "the migration");
    assert_eq!(run_loop(&mut cluster, ""), 3, "the upgrade");

    drop(running);
    let keys = writer.join().unwrap();
    assert!(!keys.is_empty());
    for endpoint in cluster.endpoints() {
        let stored = retry(&endpoint, "get written/ --prefix --keys-only");
        assert!(keys.iter().all(|key| stored.lines().any(|it| it == key)), "{keys:?}: {stored}");
    }
}
