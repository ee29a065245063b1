//! Learners, interrupted joins, and members that are in each other's way.

use e2e::clusters::stopped;
use harness::{oxetcd, poll};

use super::{add_flags, assert_refused, join_the_first, spawn, voters, wait_for_log};

#[test]
fn a_learner_stays_one_and_clashes_change_nothing() {
    let mut cluster = stopped(vec![oxetcd().unwrap().join("etcd"); 3], &[]);
    join_the_first(&mut cluster, "http");
    cluster.member(0).start().unwrap();
    let runtime = e2e::runtime();
    let client = runtime.block_on(e2e::connect(vec![cluster.endpoints()[0].clone()]));
    let list = || runtime.block_on(client.member_list()).unwrap().members;

    // A joiner that crashed after its `MemberAdd` has left this entry.
    let learner = cluster.member(1);
    let left = runtime.block_on(client.member_add_learner([learner.peer_url()])).unwrap();
    add_flags(learner, &["--join-as-learner".to_owned()]);
    learner.spawn().unwrap();
    wait_for_log(learner, "ready to serve client requests");
    let learner_url = format!("--initial-advertise-peer-urls={}", learner.peer_url());
    let joined = poll::until("m2 is listed", || list().into_iter().find(|it| it.name == "m2"));
    assert!(joined.is_learner && joined.id != left.member.unwrap().id);

    let before = list();
    let third = cluster.member(2);
    let same_name = "--name=m2".to_owned();
    assert_refused(third, std::slice::from_ref(&same_name), "give this member another --name");
    let same_url = std::slice::from_ref(&learner_url);
    assert_refused(third, same_url, "give this member another --initial-advertise-peer-urls");
    assert_refused(third, &[same_name, learner_url], "and is running: stop it");
    assert_refused(third, &["--force-new-cluster".to_owned()], "needs a member's data");
    spawn(third);
    wait_for_log(third, &format!("promotion or removal of a learner [{:x}]", joined.id));
    assert_eq!(list(), before);

    // A wrong WAL directory is no loss of data.
    let learner = cluster.member(1);
    learner.terminate().unwrap();
    let elsewhere = learner.options.data_dir.with_file_name("elsewhere");
    add_flags(learner, &[format!("--wal-dir={}", elsewhere.display())]);
    spawn(learner);
    assert_eq!(learner.wait_exit(poll::DEADLINE).unwrap().code, 1);
    wait_for_log(learner, "check --wal-dir");
    assert_eq!(list(), before);

    // A restart finishes the join of a learner, which lets the third member in.
    let is_kept = |flag: &String| flag != "--join-as-learner" && !flag.starts_with("--wal-dir");
    learner.options.arguments.retain(is_kept);
    learner.spawn().unwrap();
    assert_eq!(runtime.block_on(voters(&client, &["m1", "m2", "m3"], None))["m2"], joined.id);
}

/// Go's gRPC proxy does not repeat a request that a learner has refused.
#[test]
fn joining_member_takes_clients_only_as_a_voter() {
    let mut cluster = stopped(vec![oxetcd().unwrap().join("etcd"); 2], &[e2e::STABLE_LEADER]);
    join_the_first(&mut cluster, "http");
    cluster.member(0).start().unwrap();
    let joining = cluster.member(1);
    let ready = "ready to serve client requests";
    // After this start, the learner's data is confirmed, so only its promotion delays the next one.
    add_flags(joining, &["--join-as-learner".to_owned()]);
    spawn(joining);
    wait_for_log(joining, ready);
    joining.terminate().unwrap();
    joining.options.arguments.pop();
    spawn(joining);
    wait_for_log(joining, ready);
    let log = super::log_text(joining);
    assert!(log.split(ready).next().unwrap().contains("joined the cluster as a voter"), "{log}");
    e2e::gateway_client::put(&joining.endpoint(), "k", "v");
}
