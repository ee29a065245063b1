//! A follower whose data directory returns to an earlier state, as from a VM snapshot.

use std::process::Command;

use e2e::clusters::{started, wait_for_leader};
use e2e::gateway_client::{metric, put};
use e2e::{Api, runtime, server_under_test};
use harness::{Cluster, poll};

const REPAIRS: &str = "oxetcd_repairs_total{cause=\"rollback\"}";
const PUTS: usize = 50;

/// Writes through a follower, and restarts it with the files that it had before.
fn write_and_roll_back(cluster: &mut Cluster, leader: usize, follower: usize) {
    let copy = cluster.folder().join("copy");
    let member = cluster.member(follower);
    let directory = member.options.data_dir.clone();
    member.pause().unwrap();
    assert!(Command::new("cp").arg("-a").args([&directory, &copy]).status().unwrap().success());
    member.resume().unwrap();
    (0..PUTS).for_each(|key| put(&member.endpoint(), &key.to_string(), "acknowledged"));
    // Without its quorum, a running leader could step down and forget the acknowledgements.
    cluster.member(leader).pause().unwrap();
    let member = cluster.member(follower);
    member.kill().unwrap();
    std::fs::remove_dir_all(&directory).unwrap();
    std::fs::rename(copy, directory).unwrap();
    member.spawn().unwrap();
    let address = member.endpoint().parse().unwrap();
    poll::until("the member runs", || harness::http_get_at(address, "/livez").is_ok());
    cluster.member(leader).resume().unwrap();
    let member = cluster.member(follower);
    poll::until("the member notices", || {
        member.server().unwrap().log().contains("Was the raft log")
    });
}

fn assert_all_have_the_puts(cluster: &mut Cluster) {
    for (position, endpoint) in cluster.endpoints().iter().enumerate() {
        cluster.member(position).wait_ready().unwrap();
        let all = async { Api::connect(endpoint, None).await.all_at(0).await };
        assert_eq!(runtime().block_on(all).unwrap().kvs.len(), PUTS, "{endpoint}");
    }
}

#[test]
#[ignore = "waits for elections"]
fn rolled_back_member_is_repaired_before_it_votes() {
    let mut cluster = started(vec![server_under_test(); 3], &[]);
    let leader = runtime().block_on(wait_for_leader(&cluster));
    let (follower, lagging) = ((leader + 1) % 3, (leader + 2) % 3);
    cluster.member(lagging).kill().unwrap();
    write_and_roll_back(&mut cluster, leader, follower);
    cluster.member(leader).kill().unwrap();

    // Only the killed leader has the puts. A second campaign shows that the first got no vote.
    let member = cluster.member(lagging);
    member.options.arguments.push("--election-timeout=1000".to_owned());
    member.options.log.set_extension("second");
    member.spawn().unwrap();
    poll::until("the lagging member campaigns twice, or finds a leader", || {
        let log = member.server().unwrap().log();
        log.matches("is starting a new election").count() >= 2 || log.contains("elected leader")
    });
    // The knowledge outlasts the process, and the only leader that could show the loss.
    cluster.member(follower).kill().unwrap();
    cluster.member(leader).start().unwrap();
    cluster.member(follower).spawn().unwrap();
    assert_all_have_the_puts(&mut cluster);
    assert_eq!(metric(&cluster.endpoints()[follower], REPAIRS), 1.0);
}

#[test]
#[ignore = "waits for elections"]
fn one_of_two_members_catches_up_without_a_repair() {
    let mut cluster = started(vec![server_under_test(); 2], &[]);
    let follower = 1 - runtime().block_on(wait_for_leader(&cluster));
    write_and_roll_back(&mut cluster, 1 - follower, follower);
    assert_all_have_the_puts(&mut cluster);
    assert_eq!(metric(&cluster.endpoints()[follower], REPAIRS), 0.0);
}
