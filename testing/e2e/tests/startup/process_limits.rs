//! How the server handles resource limits and signals.

use harness::poll::DEADLINE;
use rustix::process::{Pid, Signal, kill_process};
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::process::{Command, Stdio};

use e2e::{Member, runtime, script, server_under_test};
use futures_util::future::join_all;
use proto::etcdserverpb::LeaseTimeToLiveRequest;
use tokio::net::TcpListener;
use tokio::time::timeout;

/// The file descriptor limit in these tests.
const DESCRIPTORS: usize = 250;

/// Runs the server under test with the given `ulimit` options.
fn limited(member: &mut Member, options: &str) {
    let server = server_under_test();
    let text = format!("#!/bin/sh\nulimit {options}\nexec {} \"$@\"\n", server.display());
    member.options.program = script(&member.folder().join("limited"), &text);
}

/// Opens a connection, sends a request, and keeps the connection open.
fn idle_connection(port: u16) -> TcpStream {
    let mut idle_connection = TcpStream::connect(("127.0.0.1", port)).unwrap();
    idle_connection.write_all(b"GET /version HTTP/1.1\r\nHost: x\r\n\r\n").unwrap();
    idle_connection
}

/// The WAL needs a new file every 64 MB, so clients must not be able to use up all descriptors.
#[test]
fn clients_cannot_use_up_the_descriptors_of_the_wal() {
    e2e::raise_descriptor_limit();
    let mut member = Member::new("guests", server_under_test(), &["--log-level=warn"]);
    limited(&mut member, &format!("-n {DESCRIPTORS}"));
    member.start();
    let port = member.client_port();
    runtime().block_on(async {
        let api = member.api().await;
        api.put(b"first", b"1").await.unwrap();
        let mut connections: Vec<TcpStream> =
            (0..2 * DESCRIPTORS).map(|_| idle_connection(port)).collect();
        // The first connection was accepted.
        let mut response = [0; 12];
        connections[0].read_exact(&mut response).unwrap();
        assert_eq!(&response, b"HTTP/1.1 200");
        let value = vec![b'x'; 1 << 20];
        for number in 0..150 {
            api.put(format!("large-{}", number % 3).as_bytes(), &value).await.unwrap();
        }
        let open = std::fs::read_dir(format!("/proc/{}/fd", member.server().pid())).unwrap();
        let open = open.count();
        assert!(open < DESCRIPTORS - 100, "{open} are open");
        drop(connections);
    });
    assert_eq!(member.terminate(), 143);
}

#[test]
fn idle_connections_lock_out_no_peer_and_no_probe() {
    e2e::raise_descriptor_limit();
    let metrics = harness::Port::take().unwrap();
    let flag = format!("--listen-metrics-urls={}", metrics.url());
    let mut member = Member::new("idle", server_under_test(), &[&flag]);
    limited(&mut member, &format!("-n {DESCRIPTORS}"));
    member.start();
    let mut idle = Vec::new();
    let (clients, peers) = (member.client_port(), member.peer_port());
    for (port, path) in [(metrics.number(), "/livez"), (peers, "/members"), (clients, "/readyz")] {
        idle.extend((0..DESCRIPTORS).map(|_| idle_connection(port)));
        assert_eq!(harness::poll::until(path, || harness::http_get(port, path)).status, 200);
    }
    let succeeds = |line: &str| {
        let mut command = Command::new(server_under_test().with_file_name("etcdctl"));
        command.args(["--endpoints", &member.endpoint()]).args(line.split(' '));
        command.output().unwrap().status.success()
    };
    harness::poll::until("a probe by etcdctl", || succeeds("endpoint health"));
    assert!(!member.server().log().contains("failed to accept"));
    drop(idle);
    harness::poll::until("new clients are served again", || succeeds("put k v"));
}

#[test]
fn clients_get_the_descriptors_of_idle_peer_connections() {
    e2e::raise_descriptor_limit();
    let mut member = Member::new("borrowed", server_under_test(), &[]);
    limited(&mut member, &format!("-n {DESCRIPTORS}"));
    member.start();
    // Too few to fill the peer listener, which would then close them for its own sake.
    let mut peers = Vec::from_iter((0..120).map(|_| idle_connection(member.peer_port())));
    peers.iter_mut().for_each(|peer| peer.read_exact(&mut [0]).unwrap());
    let _clients = Vec::from_iter((0..60).map(|_| idle_connection(member.client_port())));
    runtime().block_on(async {
        let put = async || timeout(DEADLINE, member.api().await.put(b"k", b"v")).await.unwrap();
        harness::poll::until_async("a new client writes", put).await;
    });
}

#[test]
fn idle_clients_lock_out_no_probe_of_a_proxy() {
    e2e::raise_descriptor_limit();
    let mut member = Member::started("proxied", server_under_test(), &["--enable-v2"]);
    limited(&mut member, &format!("-n {DESCRIPTORS}"));
    for line in [
        format!("grpc-proxy start --endpoints={} --listen-addr=", member.endpoint()),
        format!(
            "--proxy=on --initial-cluster=proxied={} --listen-client-urls=http://",
            member.peer_url()
        ),
    ] {
        let reserved = harness::Port::take().unwrap();
        let (port, mut command) = (reserved.number(), Command::new(&member.options.program));
        command.args(format!("{line}127.0.0.1:{port}").split(' ')).current_dir(member.folder());
        let _proxy = harness::Background(command.stderr(Stdio::null()).spawn().unwrap());
        let is_healthy = || harness::http_get(port, "/health").is_ok_and(|it| it.status == 200);
        harness::poll::until(&line, is_healthy);
        let _idle = Vec::from_iter((0..DESCRIPTORS).map(|_| idle_connection(port)));
        harness::poll::until(&line, is_healthy);
    }
}

#[test]
fn forwarded_requests_cannot_use_up_the_descriptors_of_the_wal() {
    e2e::raise_descriptor_limit();
    let mut wrapper = Member::new("forwarding", server_under_test(), &[]);
    limited(&mut wrapper, &format!("-n {DESCRIPTORS}"));
    let programs = vec![wrapper.options.program.clone(); 2];
    let cluster = e2e::clusters::started(programs, &["--unsafe-no-fsync"]);
    runtime().block_on(async {
        let follower = &cluster.members()[1 - e2e::clusters::wait_for_leader(&cluster).await];
        let api = e2e::Api::connect(&follower.endpoint(), None).await;
        let request = LeaseTimeToLiveRequest { id: 1, keys: false };
        let forward = async || api.lease.clone().lease_time_to_live(request).await;
        join_all((0..2 * DESCRIPTORS).map(|_| harness::poll::until_async("a TTL", forward))).await;
        // The connections stay in the pool.
        let open = std::fs::read_dir(format!("/proc/{}/fd", follower.server().unwrap().pid()));
        let open = open.unwrap().count();
        assert!(open < DESCRIPTORS / 2, "{open} are open");
    });
}

/// The file size limit, as set by `ulimit -f` or systemd's `LimitFSIZE`, is far below the 64 MiB of
/// the first WAL segment.
#[test]
fn exceeding_the_file_size_limit_exits_with_the_cause() {
    let mut member = Member::new("long-file", server_under_test(), &["--log-level=warn"]);
    limited(&mut member, "-f 1000");
    assert_eq!(member.start_and_fail(DEADLINE), 1);
    let log = std::fs::read_to_string(&member.options.log).unwrap();
    assert!(log.contains("wal") && log.to_lowercase().contains("file too large"), "{log}");
    std::fs::remove_file(&member.options.log).unwrap();
    member.options.program = server_under_test();
    member.start();
    runtime().block_on(async { member.api().await.put(b"a", b"b").await.unwrap() });
    member.kill();
}

#[test]
fn a_low_descriptor_limit_is_refused() {
    let mut member = Member::new("low", server_under_test(), &["--log-level=warn"]);
    limited(&mut member, "-n 100");
    assert_eq!(member.start_and_fail(DEADLINE), 1);
    let log = std::fs::read_to_string(&member.options.log).unwrap();
    assert!(
        log.contains("file descriptor limit of etcd process is too low; please set higher"),
        "{log}"
    );
}

/// Go programs raise the soft limit, which is low by default for the sake of other programs.
#[test]
fn a_low_soft_descriptor_limit_is_raised() {
    let mut member = Member::new("soft", server_under_test(), &["--log-level=warn"]);
    limited(&mut member, "-S -n 100");
    member.start();
    member.terminate();
}

#[test]
fn unrelated_signals_are_ignored() {
    let mut member = Member::started("signals", server_under_test(), &["--log-level=warn"]);
    let harmless =
        [Signal::USR1, Signal::USR2, Signal::ALARM, Signal::VTALARM, Signal::PROF, Signal::IO];
    for signal in harmless.into_iter().chain([Signal::POWER, Signal::XCPU, Signal::WINCH]) {
        member.server().signal(signal).unwrap();
        runtime().block_on(async { member.api().await.put(b"a", b"b").await.unwrap() });
    }
    assert_eq!(member.terminate(), 143);
}

/// Runs a program as PID 1 of a container.
const CONTAIN: &str = "unshare --user --map-root-user --pid --fork --kill-child";

/// The only child of `process`.
fn child_of(process: u32) -> Pid {
    let children = format!("/proc/{process}/task/{process}/children");
    let children = std::fs::read_to_string(children).unwrap();
    Pid::from_raw(children.trim().parse().unwrap()).unwrap()
}

/// Signals a server that runs as PID 1 while it waits for a peer's response during startup. Returns
/// its exit code.
fn signal_during_startup(signal: Signal) -> i32 {
    let server = server_under_test();
    let mut member = Member::new("first", server.clone(), &["--log-level=warn"]);
    let text = format!("#!/bin/sh\nexec {CONTAIN} {} \"$@\"\n", server.display());
    member.options.program = script(&member.folder().join("contained"), &text);
    let runtime = runtime();
    let silent = runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
    let (own, other) = (member.peer_url(), silent.local_addr().unwrap());
    member.options.arguments.extend([
        format!("--initial-cluster=first={own},silent=http://{other}"),
        "--initial-cluster-state=existing".to_owned(),
    ]);
    member.spawn();
    let accepted = runtime.block_on(async { timeout(DEADLINE, silent.accept()).await });
    let _connection = accepted.expect("the server dials its peer").unwrap();
    kill_process(child_of(member.server().pid()), signal).unwrap();
    member.wait(DEADLINE)
}

/// PID 1 ignores every signal that it has no handler for.
#[test]
#[ignore = "needs root"]
fn pid_1_can_be_stopped_during_startup() {
    let tried = Command::new("sh").args(["-c", &format!("{CONTAIN} true")]).status().unwrap();
    assert!(tried.success(), "this test needs user and PID namespaces, but `{CONTAIN}` failed");
    assert_eq!(signal_during_startup(Signal::TERM), 2);
    assert_eq!(signal_during_startup(Signal::INT), 2);
}

/// The configuration file is a FIFO without a writer, so opening it blocks.
#[test]
#[ignore = "needs root"]
fn pid_1_can_be_stopped_in_every_mode() {
    let member = Member::started("modes", server_under_test(), &[]);
    let (fifo, port) = (member.folder().join("fifo"), harness::Port::take().unwrap());
    assert!(Command::new("mkfifo").arg(&fifo).status().unwrap().success());
    let flags =
        format!("--endpoints={} --listen-addr=127.0.0.1:{}", member.endpoint(), port.number());
    let lines = [
        format!("gateway start {flags}"),
        format!("grpc-proxy start {flags}"),
        format!("--config-file={}", fifo.display()),
    ];
    let mut ignored = Vec::new();
    for line in &lines {
        for signal in [Signal::TERM, Signal::INT, Signal::QUIT] {
            let text = format!("exec {CONTAIN} {} {line} 2>log", server_under_test().display());
            let mut command = Command::new("sh");
            let mut parent =
                command.args(["-c", &text]).current_dir(member.folder()).spawn().unwrap();
            let children = format!("/proc/{0}/task/{0}/children", parent.id());
            // A signal that arrives before the program's first instruction is lost, so repeat it.
            let exited = harness::poll::within(DEADLINE, "PID 1 exits", || {
                let child = std::fs::read_to_string(&children).unwrap_or_default();
                if let Some(child) = child.trim().parse().ok().and_then(Pid::from_raw) {
                    let _ = kill_process(child, signal);
                }
                parent.try_wait().unwrap()
            });
            let _ = parent.kill();
            if parent.wait().unwrap().code() != Some(2) {
                ignored.push((line, signal, exited.ok()));
            }
        }
    }
    assert!(ignored.is_empty(), "{ignored:#?}");
}

/// Makes the server panic at a fail point, and checks that the systemd unit would restart it.
fn assert_restarted_after_panic_at(fail_point: &str) {
    // The action `panic` only imitates Go's exit, but printing to a full device really panics.
    let server = harness::oxetcd_with_fail_points().unwrap();
    let mut member = Member::new("panic", server.clone(), &[]);
    let text = format!("#!/bin/sh\nexec {} \"$@\" >/dev/full\n", server.display());
    member.options.program = script(&member.folder().join("full"), &text);
    member.options.variables.push(("GOFAIL_FAILPOINTS".to_owned(), format!("{fail_point}=print")));
    let code = member.start_and_fail(DEADLINE);
    let unit = std::fs::read_to_string(harness::workspace_folder().join("packaging/etcd.service"));
    assert!(unit.unwrap().contains(&format!("\nRestartForceExitStatus={code}\n")), "code {code}");
}

#[test]
#[ignore = "needs fail points"]
fn systemd_restarts_a_member_whose_thread_panics() {
    assert_restarted_after_panic_at("beforeApplyOneEntryNormal");
}

#[test]
#[ignore = "needs fail points"]
fn systemd_restarts_a_member_whose_background_task_panics() {
    assert_restarted_after_panic_at("beforePublishing");
}
