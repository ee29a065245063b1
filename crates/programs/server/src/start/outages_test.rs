//! What the doctor and the alert rules say about each reason for which a member is out of service.

use doctor::{Cause, Facts, Member, Metrics, Observation, State};
use harness::http_get;
use httpd::Unopened;
use peer_api::Incoming;
use proto::etcdserverpb::{self as pb, StatusResponse};
use service::Outage;
use types::MemberId;

use super::Cluster;

const ALERT_RULES: &str =
    include_str!("../../../../../packaging/helm/oxetcd/monitoring/alerts.yaml");

/// What an operator must learn about a state.
struct Expected {
    /// A part of a finding's evidence.
    cause: &'static str,
    /// A part of that finding's advice.
    step: &'static str,
    /// The member has no data. Only then is it missing from the voters that are up.
    is_down: bool,
}

const WAITING_FOR_DIRECTORY: Expected =
    Expected { cause: "directory was removed", step: "Put the directory back", is_down: true };

fn expected(outage: Outage) -> Expected {
    let step = match outage {
        Outage::Joining => {
            return Expected { cause: "no data yet", step: "log has the reason", is_down: true };
        }
        Outage::Repairing => "If it does not finish, check",
        Outage::Duplicate => "save a new snapshot",
        Outage::Removed => "exits by itself",
        Outage::Superseded => "follow history-mismatch",
        Outage::LogConflict => "follow quorum-rolled-back",
        Outage::Diverged | Outage::NoMajority => "follow data-mismatch",
        Outage::Claimed => "Mount its volume",
        Outage::DiskFull => "Free space",
        Outage::NotReady => "reaches their peer URLs",
        Outage::Unconfirmed => "check that the other voters run",
        _ => panic!("{outage:?} needs its own advice, and a row here"),
    };
    Expected { cause: outage.text(), step, is_down: false }
}

/// The severities of the rules of the form `metric == value` that `metrics` satisfies.
fn alerts(metrics: &str) -> Vec<&'static str> {
    let severity_if_firing = |rule: &'static str| {
        let expression = rule.split_once("expr: ")?.1.lines().next()?;
        let (selector, value) = expression.split_once(" == ")?;
        let name = selector.split_once('{')?.0.rsplit('(').next()?;
        let is_match = |sample: &str| {
            sample.split(['{', ' ']).next() == Some(name) && sample.ends_with(&format!(" {value}"))
        };
        let severity = rule.split_once("severity: ")?.1.split_once('}')?.0;
        metrics.lines().any(is_match).then_some(severity)
    };
    ALERT_RULES.split("- alert: ").filter_map(severity_if_firing).collect()
}

/// A member without a leader, whose status lists `outage`.
fn observed(outage: Option<Outage>) -> State {
    let errors = Vec::from_iter(outage.map(|it| it.text().to_owned()));
    let status = StatusResponse { errors, ..StatusResponse::default() };
    let no_metrics = Err(String::new());
    let seen = Observation::of_status(&pb::Member::default(), status, no_metrics, String::new(), 0);
    State::Observed(Box::new(seen))
}

/// Checks the `metrics` of a sole member, and the findings if two of three voters have the `state`.
fn assert_reported(state: &State, metrics: &str, expected: &Expected) {
    let Expected { cause, step, is_down } = *expected;

    let alerts = alerts(metrics);
    assert!(!alerts.is_empty(), "{cause}: no alert fires");
    assert_eq!(alerts.contains(&"critical"), is_down, "{cause}: {alerts:?}");

    let states = [observed(None), state.clone(), state.clone()];
    let members = (1..).zip(states).map(|(id, state)| Member {
        info: pb::Member { id, name: format!("m{id}"), ..pb::Member::default() },
        state,
    });
    let findings = doctor::examine(&Facts::new(members.collect())).findings;
    let finding = findings.iter().find(|it| it.evidence.concat().contains(cause));
    assert!(finding.is_some_and(|it| it.advice.contains(step)), "{cause}: {findings:#?}");

    let has_lost_voters = findings.iter().any(|it| it.evidence.concat().contains("voters up: 1"));
    let advises_force = findings.iter().any(|it| it.last_resort.is_some());
    assert_eq!([has_lost_voters, advises_force], [is_down; 2], "{cause}: {findings:#?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_outage_has_a_cause_a_step_and_an_alert() {
    let cluster = Cluster::start(1).await;
    let node = cluster.instances[0].member.node();
    let metrics = || http_get(cluster.ports[0][0].number(), "/metrics").unwrap().body;
    assert!(alerts(&metrics()).is_empty());

    let check = |outage| assert_reported(&observed(Some(outage)), &metrics(), &expected(outage));

    // A member that is joining has no `Node`, and a removal cannot be undone.
    for &outage in Outage::ALL.iter().filter(|it| !matches!(it, Outage::Joining | Outage::Removed))
    {
        node.outages().set(outage, true);
        check(outage);
        node.outages().set(outage, false);
    }
    node.receive(Incoming::RemovedBy(MemberId(1)));
    check(Outage::Removed);
    cluster.stop().await;

    for (unopened, expected) in [
        (Unopened::Joining, expected(Outage::Joining)),
        (Unopened::Repairing, expected(Outage::Repairing)),
        (Unopened::WaitingForDirectory, WAITING_FOR_DIRECTORY),
    ] {
        let metrics = Metrics(unopened.metrics());
        let cause = metrics.waiting().unwrap_or(Cause::OutOfService(unopened.outage()));
        assert_reported(&State::Unreachable(cause, String::new()), &metrics.0, &expected);
    }
}
