//! Entries that members with unequal `--max-learners` would apply differently.

use e2e::clusters::{Membership, started, wait_for_any_version};
use e2e::runtime;
use harness::{GoRelease, Port, poll};

use super::{diagnose_texts, etcdctl, follow, go, named, oxetcd, succeed};

fn member_count(endpoint: &str) -> usize {
    runtime().block_on(Membership::through(endpoint).list()).len()
}

#[test]
fn raised_limit_does_not_revive_a_learner_that_go_refused() {
    let unstarted = Port::take().unwrap();
    let refused = Port::take().unwrap();
    let mut cluster = started(vec![go()], &[]);
    wait_for_any_version(cluster.members()[0].address.client.port());
    let endpoint = &cluster.endpoints()[0];
    let membership = Membership::through(endpoint);
    runtime().block_on(membership.add_learner(&unstarted.url()));
    poll::until("the refusal", || {
        let added =
            etcdctl(endpoint, &format!("member add x --learner --peer-urls={}", refused.url()));
        added.err().contains("too many learner members")
    });
    let listed = runtime().block_on(membership.list());
    runtime().block_on(membership.remove(listed.iter().find(|it| it.is_learner).unwrap().id));

    let first = cluster.member(0);
    first.terminate().unwrap();
    first.options.program = oxetcd();
    first.options.arguments.push("--max-learners=2".to_owned());
    first.start().unwrap();
    assert_eq!(member_count(endpoint), 1);

    cluster.add(oxetcd()).unwrap();
    let added = cluster.member(1);
    added.options.arguments.push("--max-learners=2".to_owned());
    runtime().block_on(membership.add_learner(&added.peer_url()));
    added.start().unwrap();
    // A learner serves no member list.
    runtime().block_on(async {
        let id = Membership::through(&added.endpoint()).id().await;
        membership.promote(id).await;
    });
    assert_eq!(member_count(&added.endpoint()), 2);
}

#[test]
fn mismatch_is_critical_and_its_printed_cure_works() {
    let unstarted = Port::take().unwrap();
    let mut cluster = started(vec![oxetcd(); 3], &["--strict-reconfig-check=false"]);
    let endpoints = cluster.endpoints();

    // A stopped member reports no limit.
    let wrong = cluster.member(2);
    wrong.terminate().unwrap();
    runtime().block_on(Membership::through(&endpoints[0]).add_learner(&unstarted.url()));
    wrong.options.arguments.push("--max-learners=0".to_owned());
    wrong.start().unwrap();
    assert_eq!(member_count(&endpoints[2]), 3);

    let name = "membership-mismatch";
    let expected = [(name, "critical"), (name, "--max-learners=1")];
    let (_, report) = diagnose_texts(&endpoints[0], "", &expected);
    let commands = named(&report, name)["command"].as_str().unwrap();
    let (restart, resync) = commands.split_once('\n').unwrap();
    assert!(restart.starts_with("etcd --name=m3 "), "{commands}");

    wrong.terminate().unwrap();
    wrong.options.arguments.push("--max-learners=1".to_owned());
    wrong.start().unwrap();
    follow(&serde_json::json!({ "command": resync }));

    // The list also survives a restart.
    wrong.terminate().unwrap();
    wrong.start().unwrap();
    for endpoint in &endpoints {
        assert_eq!(member_count(endpoint), 4);
    }
    succeed(&endpoints[2], "put k v");
}

#[test]
#[ignore = "third-party programs"]
fn learner_with_another_list_than_its_go_voter_is_reported() {
    let unstarted = Port::take().unwrap();
    let mut cluster = started(vec![GoRelease::V3_7.etcd().unwrap()], &["--max-learners=2"]);
    let voter = cluster.member(0).endpoint();
    let membership = Membership::through(&voter);
    cluster.add(oxetcd()).unwrap();
    let learner = cluster.member(1);
    learner.options.arguments.push("--max-learners=1".to_owned());
    runtime().block_on(membership.add_learner(&learner.peer_url()));
    learner.start().unwrap();
    let endpoints = cluster.endpoints().join(",");
    let name = "membership-mismatch";
    assert!(!etcdctl(&endpoints, "doctor").out().contains(name));

    runtime().block_on(membership.add_learner(&unstarted.url()));

    let (_, report) = diagnose_texts(&endpoints, "", &[(name, "--max-learners")]);
    follow(named(&report, name));
    assert_eq!(member_count(&voter), 2);
}
