//! Checks the facts from which the doctor's tests build their Go members against real ones.

use std::collections::BTreeSet;

use client::messages::StatusResponse;
use client::{Client, Options};
use harness::poll::{DEADLINE, until_async};
use harness::{Cluster, ClusterOptions, GoRelease, Network};

const FIXTURE: &str = include_str!("../../../../features/doctor/testdata/go-member.tsv");

/// The facts that `release` should give through `source`.
fn recorded(release: GoRelease, source: &str) -> BTreeSet<&'static str> {
    let mut facts = BTreeSet::new();
    for row in FIXTURE.lines() {
        if let [since, from, fact] = Vec::from_iter(row.split('\t'))[..]
            && from == source
            && since <= release.version()
        {
            facts.insert(fact);
        }
    }
    facts
}

/// The names of the fields that are set.
fn fields(status: StatusResponse) -> BTreeSet<&'static str> {
    let StatusResponse {
        header,
        version,
        db_size,
        leader,
        raft_index,
        raft_term,
        raft_applied_index,
        errors,
        db_size_in_use,
        is_learner,
        storage_version,
        db_size_quota,
        downgrade_info,
    } = status;
    let fields = [
        ("header", header.is_some()),
        ("version", !version.is_empty()),
        ("db_size", db_size != 0),
        ("leader", leader != 0),
        ("raft_index", raft_index != 0),
        ("raft_term", raft_term != 0),
        ("raft_applied_index", raft_applied_index != 0),
        ("errors", !errors.is_empty()),
        ("db_size_in_use", db_size_in_use != 0),
        ("is_learner", is_learner),
        ("storage_version", !storage_version.is_empty()),
        ("db_size_quota", db_size_quota != 0),
        ("downgrade_info", downgrade_info.is_some()),
    ];
    fields.into_iter().filter(|(_, is_set)| *is_set).map(|(name, _)| name).collect()
}

async fn page(endpoint: &str, path: &str) -> String {
    let body = Box::pin(client::fetch_path(endpoint, path, None)).await.unwrap();
    String::from_utf8(body.into()).unwrap()
}

async fn check_status(release: GoRelease, client: &Client, endpoint: &str) {
    // The storage version is set some time after the start.
    until_async("the recorded status", async || {
        let found = fields(client.status(endpoint).await.unwrap());
        if found == recorded(release, "Status") { Ok(()) } else { Err(found) }
    })
    .await;
}

async fn check_metrics(release: GoRelease, client: &Client, endpoint: &str) {
    assert_eq!(recorded(release, "MemberList"), ["members"].into());
    let list = client.member_list().await.unwrap();
    let local = list.header.unwrap().member_id;
    let peer = list.members.iter().find(|member| member.id != local).unwrap().id;

    for fact in recorded(release, "/metrics") {
        let fact = fact.replace("LOCAL", &format!("{local:x}"));
        let fact = fact.replace("PEER", &format!("{peer:x}"));
        let (series, _) = fact.split_once(' ').unwrap();
        // A peer's round trips appear with the first probe.
        until_async(series, async || {
            doctor::Metrics(page(endpoint, "/metrics").await).value(series)
        })
        .await;
    }
}

async fn check(release: GoRelease) {
    let flag = "--force-new-cluster=false";
    let cluster = Cluster::started(&ClusterOptions {
        programs: vec![release.etcd().unwrap(); 2],
        arguments: vec![flag.to_owned()],
        network: Network::Loopback,
    })
    .unwrap();
    let endpoint = &cluster.endpoints()[0];
    let options = Options { dial_timeout: DEADLINE, ..Options::default() };
    let client = Client::connect([endpoint.clone()]).options(options).await.unwrap();

    assert_eq!(recorded(release, "Report"), ["unimplemented"].into());
    assert!(client.report(endpoint).await.unwrap_err().is_unimplemented());
    assert_eq!(recorded(release, "SelfCheck"), ["unimplemented"].into());
    assert!(client.self_check(endpoint).await.unwrap_err().is_unimplemented());

    Box::pin(check_status(release, &client, endpoint)).await;
    Box::pin(check_metrics(release, &client, endpoint)).await;

    // Each variable has a line of its own.
    let variables = page(endpoint, "/debug/vars").await;
    for key in recorded(release, "/debug/vars") {
        let line = variables.lines().find(|line| line.starts_with(&format!("\"{key}\": [")));
        assert!(line.unwrap().contains(&format!("\"{flag}\"")), "{variables}");
    }
}

#[tokio::test]
#[ignore = "needs Go etcd"]
async fn real_members_have_the_recorded_facts() {
    for release in [GoRelease::V3_5, GoRelease::V3_6, GoRelease::V3_7] {
        Box::pin(check(release)).await;
    }
}
