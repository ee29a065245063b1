//! Automatic decisions where two troubles meet, and the reasons that `doctor` shows for them.

use std::sync::Arc;
use std::time::Duration;

use e2e::clusters::{started, stopped, wait_for_leader};
use e2e::runtime;
use harness::{Cluster, ClusterOptions, Namespaces, Network, poll};

use super::agreement::{assert_all_serve, snapshots, start_from};
use super::full_disk::log;
use super::{diagnose_texts, etcdctl, follow, named, oxetcd, page_with, succeed};

const DIVERGED: &str = "diverged\"} 1";
/// Longer than the waits before a readmission and before a hand-over for priority.
const WATCH: Duration = Duration::from_secs(13);

/// Three members that have served, of which m1 has a later revision and is about to notice that.
fn with_wrong_member(flag: &str) -> Cluster {
    let mut cluster = stopped(vec![oxetcd(); 3], &["--election-timeout=1000", flag]);
    let [right, wrong] = snapshots(&cluster, ["put k 1", "put k 2"]);
    cluster.member(0).options.arguments.push("--enforce-agreement=false".to_owned());
    start_from(&mut cluster, [&wrong, &right, &right]);
    (0..3).for_each(|position| cluster.member(position).wait_ready().unwrap());
    let member = cluster.member(0);
    member.terminate().unwrap();
    member.options.arguments.pop();
    for marker in ["member/unconfirmed", "member/diverged"] {
        let _ = std::fs::remove_file(member.options.data_dir.join(marker));
    }
    member.spawn().unwrap();
    cluster
}

#[test]
#[ignore = "long run"]
fn diverged_member_stays_out_when_a_healthy_one_is_removed() {
    let cluster = with_wrong_member("--strict-reconfig-check=false");
    let endpoints = cluster.endpoints();
    page_with(&endpoints[0], "/metrics", &[DIVERGED]);
    poll::until("m3 is removed", || {
        etcdctl(&endpoints[1], "member remove m3");
        !succeed(&endpoints[1], "member list --consistency=s").contains("m3")
    });
    let serves = || !page_with(&endpoints[0], "/metrics", &[]).contains(DIVERGED);
    assert!(poll::within(WATCH, "m1 serves", serves).is_err(), "m1 serves its wrong data again");

    let expected =
        [("data-mismatch", "member resync m1"), ("member-out-of-service", "m1 stays out")];
    let (_, report) = diagnose_texts(&endpoints[1], "", &expected);
    follow(named(&report, "data-mismatch"));
    poll::until("m1 has the data of m2", || etcdctl(&endpoints[0], "get k").out() == "k\n1\n");
}

#[test]
fn last_voter_that_is_diverged_logs_the_flag_that_readmits_it() {
    const FLAG: &str = "--enforce-agreement=false";
    let mut cluster = started(vec![oxetcd()], &[]);
    let endpoint = &cluster.endpoints()[0];
    succeed(endpoint, "put k 1");
    cluster.member(0).terminate().unwrap();
    let marker = cluster.member(0).options.data_dir.join("member/diverged");
    std::fs::write(&marker, "").unwrap();
    cluster.member(0).spawn().unwrap();
    poll::until("the log names the flag", || log(&cluster, 0).contains(FLAG));
    page_with(endpoint, "/metrics", &[DIVERGED]);

    cluster.member(0).terminate().unwrap();
    cluster.member(0).options.arguments.push(FLAG.to_owned());
    cluster.member(0).start().unwrap();
    assert_eq!(succeed(endpoint, "get k"), "k\n1\n");
    poll::until("the next start needs no flag", || !marker.exists());
}

#[test]
#[ignore = "long run"]
fn member_that_differs_does_not_wait_for_a_rare_hash_check() {
    let cluster = with_wrong_member("--corrupt-check-time=4h");
    poll::until("m1 knows", || log(&cluster, 0).contains("has other data than this member"));
    page_with(&cluster.endpoints()[0], "/metrics", &[DIVERGED]);
    poll::until("the reason is logged", || {
        log(&cluster, 0).contains("after 30 s without a CORRUPT alarm")
    });
}

#[test]
#[ignore = "needs root"]
fn preferred_member_does_not_take_over_while_it_lacks_a_link() {
    let namespaces = Arc::new(Namespaces::new(3).unwrap());
    namespaces.enter().unwrap();
    let (programs, network) = (vec![oxetcd(); 3], Network::Namespaces(Arc::clone(&namespaces)));
    let arguments = vec![e2e::STABLE_LEADER.to_owned()];
    let mut cluster = Cluster::started(&ClusterOptions { programs, arguments, network }).unwrap();
    let leader = runtime().block_on(wait_for_leader(&cluster));
    let (other, preferred, endpoints) = ((leader + 1) % 3, (leader + 2) % 3, cluster.endpoints());
    cluster.member(preferred).terminate().unwrap();
    namespaces.cuts().separate(&[other], &[preferred]).unwrap();
    cluster.member(preferred).options.arguments.push("--leader-priority=2".to_owned());
    cluster.member(preferred).start().unwrap();

    let hands_over = || log(&cluster, leader).contains("a higher --leader-priority");
    let handed_over = poll::within(WATCH + Duration::from_secs(5), "a hand-over", hands_over);
    assert!(handed_over.is_err(), "the leader hands over");
    endpoints.iter().for_each(|endpoint| _ = succeed(endpoint, "put k 1"));
    let reason = format!("has a higher priority, does not reach m{}", other + 1);
    diagnose_texts(&endpoints[leader], "", &[("action-waiting", &reason)]);
}

#[test]
#[ignore = "long run"]
fn simultaneous_resyncs_take_turns() {
    let cluster = started(vec![oxetcd(); 3], &[]);
    let endpoints = cluster.endpoints();
    succeed(&endpoints[0], "put k 1");
    std::thread::scope(|scope| {
        for (endpoint, number) in endpoints.iter().zip(1..) {
            // The last command waits for three restarts.
            let line = format!("member resync m{number} --dial-timeout=30s --command-timeout=55s");
            scope.spawn(move || {
                let resync = super::etcdctl_may_time_out(endpoint, &line);
                assert_eq!(resync.code, 0, "{}", resync.err());
            });
        }
    });
    assert_all_serve(&cluster, "1");
    let mut turns = Vec::from_iter(cluster.members().iter().map(|member| {
        ["member is out of service", "resynced the database from a peer"].map(|message| {
            let line = member.log().into_iter().find(|line| line.message == message).unwrap();
            line.fields["ts"].as_str().unwrap().to_owned()
        })
    }));
    turns.sort();
    assert!(turns.concat().is_sorted(), "the resyncs overlap: {turns:?}");
}
