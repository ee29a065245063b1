//! Flags and feature gates that act on sockets, memory, routes and the health service.

use std::net::{Ipv4Addr, SocketAddr};

use client::grpc::health::health_client::HealthClient;
use harness::poll::{self, DEADLINE};
use harness::{Port, read_log};
use proto::etcdserverpb::DefragmentRequest;
use proto::grpc::health::v1::HealthCheckRequest;
use proto::grpc::health::v1::health_check_response::ServingStatus;
use tokio::net::{TcpListener, TcpSocket};

use e2e::{Member, require_oxetcd, script, server_under_test, without_capabilities};

fn listen_with_reuse_port(port: u16) -> std::io::Result<TcpListener> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.set_reuseport(true)?;
    socket.bind(SocketAddr::from((Ipv4Addr::LOCALHOST, port)))?;
    socket.listen(1)
}

#[tokio::test]
async fn listeners_share_their_ports_only_with_socket_reuse_port() {
    for (flag, is_shared) in [("--socket-reuse-port", true), ("--socket-reuse-address", false)] {
        let metrics = Port::take().unwrap();
        let listen = format!("--listen-metrics-urls={}", metrics.url());
        let member = Member::started("reuse", server_under_test(), &[flag, &listen]);
        for port in [member.client_port(), member.peer_port(), metrics.number()] {
            assert_eq!(listen_with_reuse_port(port).is_ok(), is_shared, "{flag}");
        }
    }
}

/// A member whose command line follows `prefix` in a shell script.
fn wrapped(prefix: &str, flags: &[&str]) -> Member {
    let mut member = Member::new("wrapped", server_under_test(), flags);
    let text = format!("#!/bin/sh\n{prefix} {} \"$@\"\n", server_under_test().display());
    member.options.program = script(&member.folder().join("wrapper"), &text);
    member
}

/// Starts the member, writes 4 MiB, and returns its locked memory in KiB.
async fn locked_kib(member: &mut Member) -> u64 {
    require_oxetcd("Go locks only the database, and exits if it cannot");
    member.start();
    let api = member.api().await;
    for key in 0..4 {
        api.put(&[key], &vec![key; 1 << 20]).await.unwrap();
    }
    let status = std::fs::read_to_string(format!("/proc/{}/status", member.server().pid()));
    let status = status.unwrap();
    let locked = status.lines().find_map(|line| line.strip_prefix("VmLck:")).unwrap();
    locked.trim_end_matches("kB").trim().parse().unwrap()
}

#[tokio::test]
async fn memory_mlock_under_a_finite_limit_warns_and_serves() {
    let prefix = format!("ulimit -l 64; exec {}", without_capabilities());
    let mut member = wrapped(&prefix, &["--memory-mlock"]);
    assert_eq!(locked_kib(&mut member).await, 0);
    assert!(member.server().log().contains("--memory-mlock needs CAP_IPC_LOCK"));
}

#[tokio::test]
#[ignore = "needs root"]
async fn memory_mlock_locks_the_heap() {
    // Capability 14 is CAP_IPC_LOCK, which containers lack by default.
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let effective = status.lines().find_map(|line| line.strip_prefix("CapEff:")).unwrap();
    let may_lock = u64::from_str_radix(effective.trim(), 16).unwrap() & (1 << 14) != 0
        || rustix::process::getrlimit(rustix::process::Resource::Memlock).maximum.is_none();
    let mut member = Member::new("mlock", server_under_test(), &["--memory-mlock"]);
    assert_eq!(locked_kib(&mut member).await > 4096, may_lock, "{}", member.server().log());
}

/// The host that a member advertises when it listens on 0.0.0.0 in a network namespace of its own,
/// which `ip -batch` sets up with these lines.
fn advertised_host(setup: &str) -> String {
    let ip = format!("printf \"link set lo up\\n{setup}\\n\" | ip -batch -");
    let prefix = format!("exec unshare --net sh -c '{ip} && exec \"$@\"' sh");
    let flags = [
        "--listen-peer-urls=http://0.0.0.0:99",
        "--initial-advertise-peer-urls=http://localhost:2380",
        "--initial-cluster=default=http://localhost:2380",
    ];
    let mut member = wrapped(&prefix, &flags);
    member.spawn();
    let line = poll::until("the settings are logged", || {
        let mut lines = read_log(&member.options.log).into_iter();
        lines.find(|line| line.message == "starting an etcd server")
    });
    line.fields["initial-advertise-peer-urls"][0].as_str().unwrap().to_owned()
}

#[test]
#[ignore = "needs root"]
fn the_source_of_the_default_route_replaces_localhost() {
    let link = "link add near type veth peer name far\\nlink set near up\\nlink set far up";
    let v4 = format!("{link}\\naddr add 10.1.0.1/24 dev near\\naddr add 10.1.0.2/24 dev near");
    let v6 = format!("{link}\\naddr add fd00::1/64 dev near nodad\\nroute add ::/0 dev near");
    for (setup, expected) in [
        (v4.clone(), "http://localhost:2380"),
        (format!("{v4}\\nroute add default dev near"), "http://10.1.0.1:99"),
        (format!("{v4}\\nroute add default dev near src 10.1.0.2"), "http://10.1.0.2:99"),
        (v6, "http://[fd00::1]:99"),
    ] {
        assert_eq!(advertised_host(&setup), expected, "{setup}");
    }
}

#[tokio::test]
async fn health_reports_defragmentation_only_with_its_feature_gate() {
    for is_on in [true, false] {
        let flag = format!("--experimental-stop-grpc-service-on-defrag={is_on}");
        let member = Member::started("defrag", server_under_test(), &[&flag]);
        let channel = client::connect(&member.endpoint(), &e2e::dial_options()).await;
        let mut health = HealthClient::new(channel.unwrap());
        let mut statuses = health.watch(HealthCheckRequest::default()).await.unwrap().into_inner();
        let mut next = async || statuses.message().await.ok().flatten().map(|it| it.status());
        assert_eq!(next().await, Some(ServingStatus::Serving));
        let mut maintenance = member.api().await.maintenance;
        let mut defragment = async || maintenance.defragment(DefragmentRequest {}).await.unwrap();
        if !is_on {
            defragment().await;
            drop(member);
            assert_eq!(next().await, None);
            continue;
        }
        // The stream can skip a short defragmentation.
        let repeat = async {
            loop {
                defragment().await;
            }
        };
        tokio::select! {
            status = next() => assert_eq!(status, Some(ServingStatus::NotServing)),
            _ = tokio::time::timeout(DEADLINE, repeat) => panic!("the status does not change"),
        }
        assert_eq!(tokio::time::timeout(DEADLINE, next()).await, Ok(Some(ServingStatus::Serving)));
    }
}
