//! A forced start with a revision bump, while other members still run.

use std::cmp::Ordering;
use std::path::Path;
use std::process::Command;

use e2e::clusters::{self, Membership};
use e2e::{Member, runtime, server_under_test};
use harness::poll::{self, DEADLINE};
use harness::{Cluster, LogLine, reference};
use proto::etcdserverpb::ResponseHeader;

const TAKEOVER: [&str; 2] = ["--force-new-cluster", "--force-new-cluster-bump-amount=1000000"];

fn put(endpoint: &str, key: &str) {
    runtime().block_on(poll::until_async("a put", async || {
        e2e::Api::connect(endpoint, None).await.put(key.as_bytes(), b"value").await
    }));
}

fn member_count(endpoint: &str) -> usize {
    runtime().block_on(Membership::through(endpoint).list()).len()
}

/// The name, the size and the modification time of everything in `dir`.
fn listing(dir: &Path) -> String {
    let output = Command::new("find").arg(dir).args(["-printf", "%p %s %T@\n"]).output().unwrap();
    assert!(output.status.success());
    String::from_utf8(output.stdout).unwrap()
}

/// Tries a takeover on the stopped member `m1`, which must change no file. Returns the error.
fn refused_takeover(cluster: &mut Cluster) -> String {
    let member = cluster.member(0);
    let usual_arguments = member.options.arguments.clone();
    let files = listing(&member.options.data_dir);

    member.options.arguments.extend(TAKEOVER.map(str::to_owned));
    member.spawn().unwrap();
    assert_eq!(member.wait_exit(DEADLINE).unwrap().code, 1);
    assert_eq!(listing(&member.options.data_dir), files);
    member.options.arguments = usual_arguments;

    let fatal = member.log().into_iter().rfind(|line| line.level == "fatal");
    let LogLine { message, fields, .. } = fatal.unwrap();
    assert_eq!(message, "cannot take over from a running quorum");
    fields["error"].as_str().unwrap().to_owned()
}

#[test]
fn voter_takes_over_only_once_it_has_no_quorum_with_the_others() {
    let programs =
        vec![server_under_test(), server_under_test(), reference().unwrap().program("etcd")];
    let mut cluster = clusters::started(programs, &[]);
    let endpoints = cluster.endpoints();
    put(&endpoints[0], "early");
    cluster.member(0).terminate().unwrap();
    put(&endpoints[1], "late");

    let error = refused_takeover(&mut cluster);
    let (_, to_stop) = error.split_once("first stop the voters").unwrap();
    for (position, voter) in cluster.members().iter().enumerate() {
        assert_eq!(to_stop.contains(&voter.peer_url()), position > 0, "{error}");
    }

    // A drill's copy has another peer address.
    let mut drill = Member::new("m1", server_under_test(), &TAKEOVER);
    let original = &cluster.members()[0].options.data_dir;
    let copied = Command::new("cp").arg("-r").arg(original).arg(&drill.options.data_dir).status();
    assert!(copied.unwrap().success());
    drill.start();
    assert_eq!(member_count(&drill.endpoint()), 1);
    assert_eq!(member_count(&endpoints[1]), 3);

    // A supervisor repeats the start while another voter restarts. The voter that is left has no
    // leader, but it has the late write.
    cluster.member(1).kill().unwrap();
    refused_takeover(&mut cluster);

    cluster.member(2).kill().unwrap();
    cluster.member(0).options.arguments.extend(TAKEOVER.map(str::to_owned));
    cluster.member(0).start().unwrap();
    assert_eq!(member_count(&endpoints[0]), 1);
}

#[test]
fn learner_takes_over_beside_a_running_leader() {
    let mut cluster = clusters::started(vec![server_under_test()], &[]);
    clusters::wait_for_any_version(cluster.members()[0].address.client.port());
    cluster.add(server_under_test()).unwrap();
    let membership = Membership::through(&cluster.endpoints()[0]);
    runtime().block_on(membership.add_learner(&cluster.members()[1].peer_url()));
    cluster.member(1).start().unwrap();

    let learner = cluster.member(1);
    learner.terminate().unwrap();
    learner.options.arguments.extend(TAKEOVER.map(str::to_owned));
    learner.start().unwrap();
    assert_eq!(member_count(&learner.endpoint()), 1);
}

/// Two of four voters are no quorum, so only the other survivor's leader shows that it serves.
#[test]
fn second_site_does_not_take_over_too() {
    let mut cluster = clusters::started(vec![server_under_test(); 4], &[]);
    for position in [0, 2, 3] {
        cluster.member(position).kill().unwrap();
    }
    let survivor = cluster.member(1);
    survivor.kill().unwrap();
    survivor.options.arguments.extend(TAKEOVER.map(str::to_owned));
    survivor.start().unwrap();

    assert!(refused_takeover(&mut cluster).contains(&cluster.members()[1].peer_url()));
}

/// The header of a linearizable read.
fn header(endpoint: &str) -> ResponseHeader {
    runtime().block_on(async {
        let client = e2e::connect(vec![endpoint.to_owned()]).await;
        client.get("k").await.unwrap().header.unwrap()
    })
}

/// The survivor misses elections of an oxetcd member and a Go member, which later return. Compares its
/// term after a start with `flags` with theirs.
fn compare_term_with_the_lost_members(flags: &[&str]) -> Ordering {
    let programs =
        vec![server_under_test(), server_under_test(), reference().unwrap().program("etcd")];
    let mut cluster = clusters::started(programs, &[]);
    let endpoints = cluster.endpoints();
    let survivors_term = header(&endpoints[0]).raft_term;
    cluster.member(0).terminate().unwrap();

    runtime().block_on(async {
        for _ in 0..4 {
            let leader = clusters::wait_for_leader(&cluster).await;
            let follower = Membership::through(&endpoints[3 - leader]).id().await;
            Membership::through(&endpoints[leader]).move_leader(follower).await.unwrap();
        }
    });
    let lost = header(&endpoints[1]);
    assert!(lost.raft_term >= survivors_term + 4);
    cluster.member(1).kill().unwrap();
    cluster.member(2).kill().unwrap();

    cluster.member(0).options.arguments.extend(flags.iter().map(ToString::to_string));
    cluster.member(0).start().unwrap();
    let forced = header(&endpoints[0]);
    assert_eq!(forced.cluster_id, lost.cluster_id);

    for position in [1, 2] {
        cluster.member(position).spawn().unwrap();
    }
    for position in [1, 2] {
        cluster.member(position).wait_exit(DEADLINE).unwrap();
    }
    assert_eq!(header(&endpoints[0]), forced);
    assert_eq!(member_count(&endpoints[0]), 1);
    forced.raft_term.cmp(&lost.raft_term)
}

#[test]
fn takeover_exceeds_the_term_of_the_lost_members() {
    assert_eq!(compare_term_with_the_lost_members(&TAKEOVER), Ordering::Greater);
}

#[test]
fn forced_start_without_a_bump_lets_clients_return_to_the_other_members() {
    assert_eq!(compare_term_with_the_lost_members(&["--force-new-cluster"]), Ordering::Less);
}
