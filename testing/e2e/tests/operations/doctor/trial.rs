//! A permanent learner that advertises a voter's client URL, as the manual has it.

use std::sync::Arc;

use e2e::clusters::started;
use harness::{Cluster, ClusterOptions, Namespaces, Network, poll};

use super::{diagnose, diagnose_texts, etcdctl, go, oxetcd, page_with, succeed, tool};

/// Returns the learner's own endpoint.
pub fn add_learner(cluster: &mut Cluster, flags: &[String]) -> String {
    let join = format!("--join=http://{}", cluster.endpoints()[0]);
    let position = cluster.add(oxetcd()).unwrap();
    let learner = cluster.member(position);
    let own = [join, "--join-as-learner".to_owned(), "--enable-ui".to_owned()];
    learner.options.arguments.extend([&own, flags].concat());
    learner.spawn().unwrap();
    let log = || learner.server().unwrap().log();
    poll::until("the learner is ready", || log().contains("ready to serve client requests"));
    learner.endpoint()
}

/// Adds a learner with a backup, which advertises the URL of the voter at `position`.
fn add_hidden_learner(cluster: &mut Cluster, position: usize) -> String {
    let store = cluster.folder().join("backup");
    std::fs::create_dir(&store).unwrap();
    let advertise = format!("--advertise-client-urls=http://{}", cluster.endpoints()[position]);
    add_learner(cluster, &[advertise, format!("--backup-url=file://{}", store.display())])
}

/// Repeats an `etcdctl` command until it succeeds and prints `text`.
#[track_caller]
fn prints(endpoints: &str, line: &str, text: &str) {
    poll::until(line, || {
        let finished = etcdctl(endpoints, line);
        let output = finished.out() + &finished.err();
        (finished.code == 0 && output.contains(text)).then_some(()).ok_or(output)
    });
}

/// Waits for a report with no findings but those of a busy machine, and returns it.
#[track_caller]
fn green(endpoints: &str) -> String {
    poll::until("doctor is green", || {
        let finished = etcdctl(endpoints, "doctor");
        let text = finished.out() + &finished.err();
        let mut warnings = text.lines().filter(|line| line.starts_with("WARNING"));
        let is_green = [0, 10].contains(&finished.code) && warnings.all(shows_load);
        if is_green { Ok(text) } else { Err(text) }
    })
}

/// Like [`green`], for the console.
#[track_caller]
fn green_page(endpoint: &str, expected: &[&str]) {
    poll::until("the console is green", || {
        let page = page_with(endpoint, "/ui/", expected);
        let findings = Vec::from_iter(page.split("class=\"card finding").skip(1));
        let is_busy = !findings.is_empty() && findings.into_iter().all(shows_load);
        (is_busy || page.contains("The cluster is healthy")).then_some(()).ok_or(page)
    });
}

fn shows_load(finding: &str) -> bool {
    ["slow-peer", "slow-fsync", "backup-stale"].iter().any(|name| finding.contains(name))
}

/// Waits until `--cluster` finds the backup at the learner's own endpoint.
#[track_caller]
fn finds_backup(voter: &str, learner: &str) {
    poll::until("the backup is listed", || {
        let text = etcdctl(&format!("{voter},{learner}"), "backup status --cluster").out();
        (text.contains(learner) && text.contains("Location:")).then_some(()).ok_or(text)
    });
}

/// Checks that the plan from the directory at `survivor` gives the last member these client
/// addresses.
#[track_caller]
fn assert_plan(cluster: &mut Cluster, survivor: usize, listens: &str, advertises: &str) {
    let name = format!("etcd --name={} ", cluster.members().last().unwrap().name());
    let survivor = cluster.member(survivor);
    survivor.terminate().unwrap();
    let plan = tool("etcdutl", &format!("recover plan {}", survivor.options.data_dir.display()));
    let plan = plan.out().replace(" \\\n ", "") + &plan.err();
    let flags = format!(
        "--listen-client-urls=http://{listens} --advertise-client-urls=http://{advertises} "
    );
    assert!(plan.lines().any(|it| it.starts_with(&name) && it.contains(&flags)), "{plan}");
    survivor.start().unwrap();
}

#[test]
fn healthy_trial_is_green_and_its_promotion_is_not() {
    let mut cluster = started(vec![go()], &["--unsafe-no-fsync"]);
    let (voter, learner) = (&cluster.endpoints()[0], &add_hidden_learner(&mut cluster, 0));
    let both = &format!("{voter},{learner}");
    for endpoints in [both, learner, voter] {
        poll::until("only the learner's own endpoint leads to its hash", || {
            let report = green(endpoints);
            let is_hashed = !report.contains("hash");
            assert!(!report.contains("learner-discoverable"), "{report}");
            (is_hashed == (endpoints != voter)).then_some(()).ok_or(report)
        });
    }
    green_page(learner, &[]);
    succeed(voter, "endpoint health --cluster");
    prints(both, "backup now --cluster", learner);
    let missed = etcdctl(voter, "backup status --cluster");
    assert!(missed.code == 1 && missed.err().contains("own URLs to --endpoints"), "{missed:?}");

    cluster.member(1).terminate().unwrap();
    diagnose_texts(voter, "", &[("member-down", "m2 (ID")]);
    cluster.member(1).spawn().unwrap();
    prints(voter, "member promote m2", "promoted");
    let evidence = "m2: is a voter, but m1 responds";
    diagnose_texts(both, "", &[("client-url-wrong", evidence), ("version-skew", "")]);
    page_with(learner, "/ui/", &[evidence]);
    finds_backup(voter, learner);
}

#[test]
fn learner_that_clients_can_discover_is_noted() {
    let mut cluster = started(vec![go()], &["--unsafe-no-fsync"]);
    let (voter, learner) = (&cluster.endpoints()[0], &add_learner(&mut cluster, &[]));
    let fix = format!("--advertise-client-urls=http://{voter} ");
    assert!(green(voter).contains(&fix));
    green_page(learner, &["learner-discoverable", &fix]);
}

#[test]
#[ignore = "needs root"]
fn hidden_learner_on_its_own_host_outlives_the_voter_whose_url_it_has() {
    let (programs, network) = (vec![oxetcd(); 2], Arc::new(Namespaces::new(3).unwrap()));
    network.enter().unwrap();
    let arguments = [e2e::STABLE_LEADER, "--unsafe-no-fsync"].map(String::from).to_vec();
    let options = ClusterOptions { programs, arguments, network: Network::Namespaces(network) };
    let mut cluster = Cluster::started(&options).unwrap();
    let (voter, learner) = (&cluster.endpoints()[0], &add_hidden_learner(&mut cluster, 1));
    let both = &format!("{voter},{learner}");
    poll::until("the learner is neither missed nor to be promoted", || {
        let text = diagnose(voter, "", &["no-failure-tolerated"]).1.to_string();
        let wrong = ["member-unreachable", "member-down", "member promote", "client-url-wrong"];
        wrong.iter().all(|it| !text.contains(it)).then_some(()).ok_or(text)
    });
    assert_plan(&mut cluster, 0, learner, voter);

    // A removal whose response is lost has still happened, so the list decides.
    poll::until("m2 is removed", || {
        etcdctl(voter, "member remove m2");
        etcdctl(voter, "member list").out().lines().count() == 2
    });
    cluster.remove(1).unwrap();
    let fix = format!("--advertise-client-urls=http://{voter} ");
    diagnose_texts(both, "", &[("client-url-wrong", &fix)]);
    diagnose_texts(voter, "", &[("member-unreachable", "URL of a current voter")]);
    finds_backup(voter, learner);
    assert_plan(&mut cluster, 0, learner, voter);

    let member = cluster.member(1);
    member.terminate().unwrap();
    member.options.arguments.push(fix.trim_end().to_owned());
    member.spawn().unwrap();
    prints(voter, "member list", &format!("http://{voter}, true"));
    prints(voter, "member promote m3", "promoted");
    diagnose_texts(both, "", &[("client-url-wrong", "m3: is a voter")]);
    assert_plan(&mut cluster, 0, learner, learner);
}
