//! Tests of a running server's fail points: each is listed, is reached by ordinary traffic, and
//! performs its action.
//!
//! Needs a build with fail points: `cargo test -p etcd --features failpoints --test failpoints`.
#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod cluster;
mod control;
mod traffic;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use control::Control;
use env::fail::POINTS;
use harness::poll::{DEADLINE, until};
use harness::{Folder, Port, Server, ServerOptions};
use traffic::Traffic;

/// The fail points that only a multi-member cluster reaches.
const CLUSTER_POINTS: [&str; 11] = [
    "applyAfterOpenSnapshot",
    "applyBeforeOpenSnapshot",
    "beforeLookupWhenForwardLeaseTimeToLive",
    "beforeServeHTTPLeaseRenew",
    "raftAfterApplySnap",
    "raftAfterSaveSnap",
    "raftAfterWALRelease",
    "raftBeforeApplySnap",
    "raftBeforeFollowerSend",
    "raftBeforeSaveSnap",
    "raftDropHeartbeat",
];

fn single_member_points() -> impl Iterator<Item = &'static str> {
    POINTS.iter().map(|(name, _)| *name).filter(|name| !CLUSTER_POINTS.contains(name))
}

/// A single-member cluster with its fail points.
struct Member {
    server: Option<Server>,
    options: ServerOptions,
    client: Port,
    peer: Port,
    control: Control,
    _folder: Folder,
}

impl Member {
    fn start(name: &str, failpoints: &str) -> Self {
        let folder = Folder::new(name).unwrap();
        let port = Port::take().unwrap();
        let variables = [
            ("GOFAIL_HTTP", format!("127.0.0.1:{}", port.number())),
            ("GOFAIL_FAILPOINTS", failpoints.to_owned()),
        ];
        let options = ServerOptions {
            program: PathBuf::from(env!("CARGO_BIN_EXE_etcd")),
            name: name.to_owned(),
            data_dir: folder.path().join("data"),
            log: folder.path().join("log"),
            arguments: vec!["--snapshot-count=50".to_owned()],
            variables: variables.map(|(name, value)| (name.to_owned(), value)).to_vec(),
        };
        let (client, peer) = (Port::take().unwrap(), Port::take().unwrap());
        let control = Control::new(port);
        let mut member = Self { server: None, options, client, peer, control, _folder: folder };
        member.start_server();
        member
    }

    fn start_server(&mut self) {
        self.server = Some(Server::start(&self.options, &self.client, &self.peer).unwrap());
    }

    fn server(&mut self) -> &mut Server {
        self.server.as_mut().unwrap()
    }

    fn traffic(&mut self) -> Traffic {
        Traffic::start(&self.server().endpoint(), &traffic::ALL)
    }
}

#[test]
fn every_fail_point_is_listed_and_reached() {
    let mut member = Member::start("reached", "beforePublishing=sleep(1)");
    let listed = member.control.list();
    let names: Vec<&str> = listed.iter().map(|(name, _)| name.as_str()).collect();
    assert_eq!(names, POINTS.map(|(name, _)| name));
    assert_eq!(member.control.get("/beforePublishing/count"), (200, "1".to_owned()));
    let armed: Vec<String> = single_member_points()
        .filter(|name| *name != "beforePublishing")
        .map(|n| format!("{n}=sleep(1)"))
        .collect();
    assert_eq!(member.control.put("/failpoints", &armed.join(";")).0, 204);
    let _traffic = member.traffic();
    until("every fail point is reached", || {
        let reached = |name: &str| member.control.count(name) > 0;
        let missing: Vec<&str> = single_member_points().filter(|name| !reached(name)).collect();
        if missing.is_empty() { Ok(()) } else { Err(missing) }
    });
    assert_eq!(member.server.unwrap().terminate().unwrap().code, 143);
}

#[test]
fn server_restarts_after_a_panic_at_any_fail_point() {
    let mut member = Member::start("panics", "");
    for name in single_member_points().filter(|name| *name != "beforePublishing") {
        let traffic = member.traffic();
        member.control.arm_panic(name);
        let exit = member.server().wait(DEADLINE).unwrap();
        drop(traffic);
        let exit = exit.unwrap_or_else(|| panic!("{name}: the process did not exit"));
        assert_eq!(exit.code, 2, "{name}");
        let expected = format!("panic: failpoint panic: {name}\n");
        assert!(member.server().log().contains(&expected), "{name}");
        member.start_server();
    }
    member.options.variables[1].1 = "beforePublishing=panic".to_owned();
    assert_eq!(member.server.take().unwrap().terminate().unwrap().code, 143);
    let mut server = Server::spawn(&member.options, &member.client, &member.peer).unwrap();
    assert_eq!(server.wait(DEADLINE).unwrap().unwrap().code, 2);
    assert!(server.log().contains("panic: failpoint panic: {}\n"));
}

#[test]
fn sleep_action_delays_requests() {
    let mut member = Member::start("sleeps", "");
    let traffic = member.traffic();
    traffic.put("sleeping").unwrap();
    // The put below sleeps itself, or waits for an earlier entry that does.
    let started = Instant::now();
    member.control.put("/beforeApplyOneEntryNormal", r#"1*sleep("700ms")->off"#);
    traffic.put("sleeping").unwrap();
    let held = started.elapsed();
    until("the second term", || member.control.count("beforeApplyOneEntryNormal") >= 2);
    assert!(held >= Duration::from_millis(650), "{held:?}");
    assert_eq!(member.control.delete("/beforeApplyOneEntryNormal").0, 204);
}

#[test]
fn sleeping_call_does_not_block_other_calls() {
    let point = "beforeLookupWhenLeaseTimeToLive";
    let mut member = Member::start("sleeps-alone", &format!("{point}=sleep(\"1h\")"));
    let endpoint = member.server().endpoint();
    // More sleeping calls than the server has client threads.
    let sleepers = 2 * std::thread::available_parallelism().unwrap().get();
    let _sleeping = Traffic::start(&endpoint, &vec![traffic::Kind::Leases; sleepers]);
    let traffic = Traffic::quiet(&endpoint);
    // Wait until each client has put its key, which is its first step towards the fail point.
    until("the point is reached", || {
        traffic.version_of("leased").unwrap() >= sleepers as i64 && member.control.count(point) > 0
    });
    (0..50).for_each(|_| traffic.put("awake").unwrap());
}

#[test]
fn return_action_sets_the_error_text() {
    let mut member = Member::start("returns", "");
    let traffic = Traffic::quiet(&member.server().endpoint());
    for name in ["defragOpenFileError", "defragdbFail"] {
        member.control.put(&format!("/{name}"), r#"1*return("some random error")"#);
        let error = until("a failed defragmentation", || traffic.defragment().err());
        assert!(error.contains("some random error"), "{name}: {error}");
        member.control.delete(&format!("/{name}"));
        traffic.defragment().unwrap();
    }
}

#[test]
fn invalid_gofail_variables_are_reported_at_startup() {
    let run = |name: &str, value: &str| {
        let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_etcd"));
        command.arg("--version").env(name, value);
        let output = command.output().unwrap();
        (output.status.code().unwrap(), String::from_utf8(output.stdout).unwrap())
    };
    let (code, stdout) = run("GOFAIL_FAILPOINTS", "beforeCommit");
    assert_eq!((code, &*stdout), (1, "fail to parse failpoint: bad failpoint \"beforeCommit\"\n"));
    let (code, stdout) = run("GOFAIL_FAILPOINTS", "beforeCommit=x;nobody=panic");
    let refused = "failed to enable \"beforeCommit=x\" (failpoint: could not parse terms)\n";
    assert!(code == 0 && stdout.starts_with(refused), "{stdout}");
    assert_eq!(run("GOFAIL_HTTP", "nowhere").0, 1);
}
