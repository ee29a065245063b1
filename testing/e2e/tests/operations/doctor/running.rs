//! Members that run, but that `doctor` cannot query at their client URLs.

use std::net::{TcpListener, TcpStream};

use e2e::clusters::stopped;
use harness::{Cluster, poll};

use super::{diagnose, finding, oxetcd};

fn advertise(cluster: &mut Cluster, position: usize, endpoint: &str) {
    let flag = format!("--advertise-client-urls=http://{endpoint}");
    cluster.member(position).options.arguments.push(flag);
}

#[test]
fn members_may_all_advertise_one_loopback_url() {
    let mut cluster = stopped(vec![oxetcd(); 3], &["--unsafe-no-fsync"]);
    let endpoint = cluster.endpoints().remove(0);
    (0..3).for_each(|position| advertise(&mut cluster, position, &endpoint));
    cluster.start().unwrap();
    let (code, report) = diagnose(&endpoint, "", &[]);
    assert!(code == 0 && report["unchecked"].to_string().contains("TLS of m3"), "{report}");
    cluster.member(2).kill().unwrap();
    // A stalled m2 is reported too, until it responds to its peer again.
    poll::until("only m3 is down", || {
        let down = finding(&diagnose(&endpoint, "", &["member-down"]).1, "member-down");
        (down.contains("m3 (ID") && !down.contains("m2 (ID")).then_some(()).ok_or(down)
    });
}

#[test]
fn first_member_of_a_new_cluster_is_not_down() {
    let mut cluster = stopped(vec![oxetcd(); 3], &[]);
    cluster.member(0).spawn().unwrap();
    diagnose(&cluster.endpoints()[0], "", &["member-waiting"]);

    cluster.member(0).terminate().unwrap();
    cluster.skip_wait_for_peers();
    cluster.member(0).spawn().unwrap();
    let (_, report) = diagnose(&cluster.endpoints()[0], "", &["member-down"]);
    assert!(!finding(&report, "member-down").contains("m1 (ID"), "{report}");
}

#[test]
fn member_that_serves_one_call_and_is_slow_with_the_next_is_not_down() {
    let mut cluster = stopped(vec![oxetcd()], &[]);
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoint = listener.local_addr().unwrap().to_string();
    advertise(&mut cluster, 0, &endpoint);
    cluster.start().unwrap();
    // Only the first connection is relayed. The others stay in the listener's backlog.
    let (member, accepting) = (cluster.endpoints().remove(0), listener.try_clone().unwrap());
    std::thread::spawn(move || {
        let (client, server) = (accepting.accept().unwrap().0, TcpStream::connect(member).unwrap());
        std::thread::scope(|scope| {
            scope.spawn(|| std::io::copy(&mut &client, &mut &server));
            scope.spawn(|| std::io::copy(&mut &server, &mut &client));
        });
    });
    let report = super::etcdctl_may_time_out(&endpoint, "doctor --dial-timeout=5s").out();
    assert!(report.contains("member-unreachable") && !report.contains("member-down"), "{report}");
}
