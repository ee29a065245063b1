//! A member that restarts with its data on another peer port.

use e2e::clusters::started;
use harness::{Port, poll};

use super::{diagnose, follow, named, oxetcd, page_with};

#[test]
fn moved_member_logs_its_update_and_doctor_prints_it() {
    let mut cluster = started(vec![oxetcd(); 3], &["--enable-ui", "--unsafe-no-fsync"]);
    let (endpoint, port) = (&cluster.endpoints()[0], Port::take().unwrap());
    let member = cluster.member(2);
    member.terminate().unwrap();
    member.address.peer.set_port(port.number());
    member.address.advertised_peer = member.address.peer;
    member.spawn().unwrap();

    let (_, report) = diagnose(endpoint, "", &["member-moved", "no-failure-tolerated"]);
    let flag = format!("--peer-urls={}", port.url());
    page_with(endpoint, "/ui/", &[&format!("member update m3 {flag}"), "id=\"tolerated\">0<"]);
    poll::until("m3 logs the command", || {
        let log = member.server().unwrap().log();
        log.lines().any(|line| line.contains("etcdctl member update ") && line.contains(&flag))
    });
    follow(named(&report, "member-moved"));
    page_with(endpoint, "/ui/", &["The cluster is healthy", "id=\"tolerated\">1<"]);
}
