//! A failed command names the endpoint and the cause, and keeps Go's error text.

use std::net::TcpListener;

use harness::poll::until;
use harness::{Cluster, ClusterOptions, Folder, Network, Port};

use crate::fixture::{Member, command, go, run};
use crate::running::program;

const TLS_HINT: &str = "if the server uses TLS";

/// Runs `line` until it times out and names `cause`; a busy machine may let the probe time out
/// instead. Returns standard error.
#[track_caller]
fn assert_names(endpoint: &str, line: &str, cause: &str) -> String {
    let line =
        format!("--endpoints={endpoint} --dial-timeout=300ms --command-timeout=300ms {line}");
    let named = format!(r#""endpoint":"{endpoint}","error":"{cause}"#);
    until(&line, || {
        let finished = run(command(&program("etcdctl"), &line));
        let error = finished.err();
        let has_timed_out = finished.code != 0 && error.contains("context deadline exceeded");
        if has_timed_out && error.contains(&named) { Ok(error) } else { Err(error) }
    })
}

#[test]
fn closed_port_is_connection_refused() {
    let port = Port::take().unwrap();
    for line in [
        "get k",
        "put k v --user=a:b",
        "get k --insecure-skip-tls-verify",
        "watch k",
        "lease grant 5",
        "member list",
        "endpoint health",
        "endpoint status",
        "endpoint hashkv",
        "defrag",
    ] {
        let error =
            assert_names(&format!("127.0.0.1:{}", port.number()), line, "connection refused");
        assert!(!error.contains(TLS_HINT), "{error}");
    }
}

#[tokio::test]
async fn failed_dial_of_the_library_names_its_cause() {
    let port = Port::take().unwrap();
    let options = client::Options { dial_timeout: harness::poll::DEADLINE, ..Default::default() };
    let error = client::connect(&port.url(), &options).await.unwrap_err().to_string();
    assert!(
        error.starts_with(&format!("connect to {}: Connection refused", port.url())),
        "{error}"
    );
}

#[test]
fn peer_port_is_named_as_no_grpc_server() {
    let (programs, arguments) = (vec![program("etcd")], Vec::new());
    let options = ClusterOptions { programs, arguments, network: Network::Loopback };
    let cluster = Cluster::started(&options).unwrap();
    let line = format!("--endpoints={} get k", cluster.members()[0].peer_url());
    until(&line, || {
        let error = run(command(&program("etcdctl"), &line)).err();
        if error.contains("this may be a peer URL") { Ok(()) } else { Err(error) }
    });
}

#[test]
#[ignore = "needs Go etcd"]
fn lost_quorum_is_no_leader() {
    for server in [program("etcd"), go("etcd")] {
        let (programs, arguments) = (vec![server; 2], vec!["--election-timeout=500".to_owned()]);
        let options = ClusterOptions { programs, arguments, network: Network::Loopback };
        let mut cluster = Cluster::started(&options).unwrap();
        cluster.member(1).kill().unwrap();
        for line in ["put k v", "get k", "endpoint health", "lease keep-alive --once 1"] {
            let error = assert_names(&cluster.endpoints()[0], line, "no leader");
            assert!(!error.contains(TLS_HINT), "{error}");
        }
    }
}

#[test]
fn port_that_hangs_up_is_a_closed_connection() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoint = listener.local_addr().unwrap().to_string();
    std::thread::spawn(move || listener.incoming().for_each(drop));
    let folder = Folder::new("ctl-hang-up").unwrap();
    let save = format!("snapshot save {}", folder.path().join("db").display());
    for line in [save.as_str(), "get k", "watch k", "lock l"] {
        assert_names(&endpoint, line, "the server closed the connection");
    }
}

#[test]
#[ignore = "needs Go etcd"]
fn tls_is_suggested_for_a_tls_port_and_not_for_a_silent_one() {
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let error = assert_names(&silent.local_addr().unwrap().to_string(), "get k", "no response");
    assert!(!error.contains(TLS_HINT), "{error}");
    let member = Member::go_with_tls();
    let cause = format!("the server closed the connection; {TLS_HINT}");
    assert_names(&member.endpoint(), "watch k", &cause);
}

#[test]
fn given_timeout_limits_the_requests_that_have_none_by_default() {
    let port = Port::take().unwrap();
    let lines = [
        "user add u:secret",
        "user delete u",
        "user get u --detail",
        "user list",
        "user passwd u --interactive=false",
        "user grant-role u r",
        "user revoke-role u r",
        "role add r",
        "role delete r",
        "role get r",
        "role list",
        "role grant-permission r read k",
        "role revoke-permission r k",
        "txn",
    ];
    for line in lines {
        let words = format!("--endpoints={} --command-timeout=50ms {line}", port.url());
        let command = command(&program("etcdctl"), &words);
        let finished = harness::finish_with_input(command, "\n\n\n");
        assert_eq!(finished.code, 1, "{line}");
        assert!(finished.err().ends_with("Error: context deadline exceeded\n"), "{line}");
    }
}
