//! Signals stop every command: as PID 1 of a container, and while the cluster is unreachable.

use std::path::Path;

use rustix::process::{Pid, Signal, kill_process};

use crate::fixture::{Member, TIMEOUTS, command};
use crate::running::{Running, program};

/// Runs a program as PID 1. Once it has printed `ready`, `signal` must make it exit with `code`.
fn assert_stops(name: &str, words: &[&str], ready: &str, signal: Signal, code: i32) {
    let namespaces = "--user --map-root-user --pid --fork --kill-child";
    let mut contained = command(Path::new("unshare"), namespaces);
    contained.arg(program(name)).args(words);
    let mut running = Running::start(contained);
    running.prints(ready);
    let parent = running.process.0.id();
    let child = std::fs::read_to_string(format!("/proc/{parent}/task/{parent}/children")).unwrap();
    kill_process(Pid::from_raw(child.trim().parse().unwrap()).unwrap(), signal).unwrap();
    running.exits_with(code);
}

fn assert_etcdctl_stops(member: &Member, words: &[&str], ready: &str, signal: Signal, code: i32) {
    let words = [&[member.flags[0].as_str()], &TIMEOUTS[..], words].concat();
    assert_stops("etcdctl", &words, ready, signal, code);
}

#[test]
#[ignore = "needs root"]
fn etcdctl_stops_as_pid_1() {
    let member = Member::go();
    member.ok("put k v");
    let lease = member.ok("lease grant 600").split(' ').nth(1).unwrap().to_owned();
    for (words, ready) in [
        (["watch", "k", "--rev=1"], "PUT"),
        (["lease", "keep-alive", &lease], "keepalived"),
        // This one is blocked on standard input.
        (["get", "k", "--user=root"], "Password"),
    ] {
        assert_etcdctl_stops(&member, &words, ready, Signal::TERM, 143);
        assert_etcdctl_stops(&member, &words, ready, Signal::INT, 130);
    }
}

#[test]
#[ignore = "needs root"]
fn lock_and_elect_release_their_key_as_pid_1() {
    let member = Member::go();
    let script = "trap 'exit 7' TERM; echo $ETCD_LOCK_KEY; sleep 600 & wait";
    for (words, code) in [
        (&["lock", "--ttl=600", "q"][..], 0),
        (&["elect", "q", "proposal"], 0),
        (&["lock", "--ttl=600", "q", "--", "sh", "-c", script], 7),
    ] {
        assert_etcdctl_stops(&member, words, "q/", Signal::TERM, code);
        assert_eq!(member.ok("get --prefix q/"), "");
    }
}

/// In such a namespace, the IDs of the session and of the process group read as 0.
#[test]
#[ignore = "needs root"]
fn lock_runs_its_program_in_a_pid_namespace_without_the_sessions_leader() {
    let member = Member::go();
    let namespaces = "--user --map-root-user --pid --fork --kill-child --mount-proc";
    let mut contained = command(Path::new("unshare"), namespaces);
    // The shell stays PID 1, so `etcdctl` starts a keeper.
    contained.args(["sh", "-c", "\"$@\"; exit $?", "sh"]).arg(program("etcdctl"));
    contained.arg(&member.flags[0]).args(TIMEOUTS).args(["lock", "q", "--", "sh", "-c", "exit 7"]);

    Running::start(contained).exits_with(7);
}

#[test]
#[cfg(all(target_os = "linux", target_arch = "x86_64", target_env = "gnu"))]
fn lock_runs_its_program_if_etcdctl_is_started_through_the_dynamic_loader() {
    let member = Member::oxetcd();
    let mut loaded = command(Path::new("/lib64/ld-linux-x86-64.so.2"), "");
    loaded.arg(program("etcdctl")).arg(&member.flags[0]).args(TIMEOUTS);
    loaded.args(["lock", "q", "--", "sh", "-c", "exit 7"]);

    Running::start(loaded).exits_with(7);
}

#[test]
#[ignore = "needs root"]
fn etcdutl_stops_as_pid_1() {
    let member = Member::go();
    let data = member.folder.path().join("data").display().to_string();
    let (database, flag) = (format!("{data}/member/snap/db"), format!("--data-dir={data}"));
    for (name, target, code) in [("hashkv", &database, 143), ("defrag", &flag, 5)] {
        let words = [name, target, "--timeout=0"];
        assert_stops("etcdutl", &words, "release its lock", Signal::TERM, code);
    }
}

#[test]
#[ignore = "needs Go etcd"]
fn lock_stops_while_the_cluster_is_unreachable() {
    let mut member = Member::go();
    let line = "lock q --ttl=600 --dial-timeout=30s --command-timeout=1s";
    let mut holder = Running::start(member.command(&program("etcdctl"), line));
    holder.prints("q/");
    member.stop();
    holder.process.interrupt();
    holder.exits_with(1);
    assert!(holder.output().contains(&member.endpoint()), "{}", holder.output());
}
