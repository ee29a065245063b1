//! Tests the harness's own clusters and networks, using Go etcd.

use harness::poll::{self, DEADLINE};
use harness::{Cluster, ClusterOptions, Namespaces, Network, reference};
use std::io::ErrorKind;
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};

fn three(network: Network) -> ClusterOptions {
    ClusterOptions {
        programs: vec![reference().unwrap().program("etcd"); 3],
        arguments: vec!["--unsafe-no-fsync".to_owned(), "--snapshot-count=100".to_owned()],
        network,
    }
}

/// Retries `etcdctl` until it succeeds, and returns its output.
fn etcdctl(endpoints: &str, arguments: &[&str]) -> String {
    poll::until(&arguments.join(" "), || {
        harness::finish(harness::go_etcdctl_at(endpoints).args(arguments)).into_result()
    })
}

#[test]
fn members_stop_restart_and_join() {
    let mut cluster = Cluster::started(&three(Network::Loopback)).unwrap();
    let endpoints = cluster.endpoints();
    etcdctl(&endpoints[0], &["put", "a", "1"]);
    assert_eq!(cluster.member(1).terminate().unwrap().code, 143);
    cluster.member(2).pause().unwrap();
    cluster.member(2).resume().unwrap();
    etcdctl(&endpoints[2], &["put", "a", "2"]);
    cluster.member(1).start().unwrap();
    assert_eq!(etcdctl(&endpoints[1], &["get", "a"]), "a\n2\n");
    cluster.member(0).kill().unwrap();
    assert_eq!(etcdctl(&endpoints[1], &["get", "a"]), "a\n2\n");
    cluster.start().unwrap();
    let joining = cluster.add(reference().unwrap().program("etcd")).unwrap();
    assert_eq!(cluster.members()[joining].name(), "m4");
    let peer = format!("--peer-urls={}", cluster.members()[joining].peer_url());
    etcdctl(&endpoints[1], &["member", "add", "m4", &peer]);
    cluster.start().unwrap();
    assert_eq!(etcdctl(&cluster.endpoints()[3], &["get", "a"]), "a\n2\n");
    let lines = cluster.members()[1].log();
    assert!(lines.iter().any(|line| line.message.contains("ready to serve client requests")));
    assert!(
        lines.iter().any(harness::LogLine::is_warning_or_worse),
        "stopped peers cause warnings"
    );
}

/// Whether a TCP connection to `address` succeeds.
fn connects(address: SocketAddr) -> bool {
    match TcpStream::connect_timeout(&address, DEADLINE) {
        Ok(_) => true,
        Err(error) => {
            assert!(matches!(error.kind(), ErrorKind::TimedOut | ErrorKind::WouldBlock), "{error}");
            false
        }
    }
}

/// Whether one member's namespace can connect to another member's peer port.
fn reaches(cluster: &Cluster, from: usize, to: usize) -> bool {
    let namespace = cluster.members()[from].address.namespace.clone().unwrap();
    let address = cluster.members()[to].address.peer;
    let script = format!("exec 3<>/dev/tcp/{}/{}", address.ip(), address.port());
    let mut command = Command::new("timeout");
    command.args(["0.3", "nsenter", &format!("--net=/run/netns/{namespace}"), "bash", "-c"]);
    command.arg(script).output().unwrap().status.success()
}

#[test]
#[ignore = "needs root"]
fn links_are_cut_and_restored() {
    let program = reference().unwrap().program("etcd");
    let network = Arc::new(Namespaces::new(3).unwrap());
    network.enter().unwrap();
    let mut options = three(Network::Namespaces(Arc::clone(&network)));
    options.programs = vec![program; 3];
    let cluster = Cluster::started(&options).unwrap();
    let all = cluster.endpoints().join(",");
    etcdctl(&all, &["put", "a", "1"]);
    network.cuts().set(&[(0, 1)]).unwrap();
    assert!(!reaches(&cluster, 0, 1), "what 0 sends is lost");
    assert!(!reaches(&cluster, 1, 0), "and so are its responses");
    poll::until("the links of 2 work", || reaches(&cluster, 1, 2) && reaches(&cluster, 2, 0));
    network.cuts().separate(&[2], &[0, 1]).unwrap();
    poll::until("0 reaches 1", || reaches(&cluster, 0, 1));
    assert!(!reaches(&cluster, 1, 2) && !reaches(&cluster, 2, 0));
    assert!(connects(cluster.members()[2].address.client), "clients are not cut off");
    etcdctl(&cluster.endpoints()[0], &["put", "a", "2"]);
    network.cuts().clear().unwrap();
    poll::until("the links of 2 work", || reaches(&cluster, 1, 2) && reaches(&cluster, 2, 0));
    assert_eq!(etcdctl(&cluster.endpoints()[2], &["get", "a"]), "a\n2\n");
}

#[test]
#[ignore = "needs root"]
fn links_are_delayed() {
    let program = reference().unwrap().program("etcd");
    let network = Arc::new(Namespaces::proxied(3).unwrap());
    network.enter().unwrap();
    let proxies = network.start_proxies(1).unwrap();
    let mut options = three(Network::Namespaces(Arc::clone(&network)));
    options.programs = vec![program; 3];
    let cluster = Cluster::started(&options).unwrap();
    let all = cluster.endpoints().join(",");
    let time = || {
        let start = Instant::now();
        etcdctl(&all, &["put", "a", "1"]);
        start.elapsed()
    };
    for from in 0..3 {
        for to in 0..3 {
            let delay = Duration::from_millis(100);
            proxies.link_delay(from, to).set(delay, Duration::from_millis(20));
        }
    }
    let slow = (0..3).map(|_| time()).min().unwrap();
    // A put takes a round trip to a follower.
    assert!(slow >= Duration::from_millis(200), "{slow:?} with delay");
    proxies.clear_delays();
    poll::until("a put is faster without delay", || time() + Duration::from_millis(150) <= slow);
    network.cuts().separate(&[0], &[1, 2]).unwrap();
    // The remaining two elect a leader if necessary.
    let rest = cluster.endpoints()[1..].join(",");
    etcdctl(&rest, &["put", "a", "2"]);
    network.cuts().clear().unwrap();
    assert_eq!(etcdctl(&cluster.endpoints()[0], &["get", "a"]), "a\n2\n");
}

#[test]
#[ignore = "needs root"]
fn a_network_is_isolated_from_the_machine() {
    let network = Namespaces::new(1).unwrap();
    network.enter().unwrap();
    // Ports that are in use on the machine are free here.
    let taken = TcpListener::bind("127.0.0.1:2379");
    assert!(taken.is_ok(), "{taken:?}");
}
