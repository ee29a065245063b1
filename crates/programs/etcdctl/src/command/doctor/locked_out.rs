//! What can be found out when the problem itself hides the member list: a certificate has expired,
//! the members wait to join or for their directories, or auth is on and there is no leader for a
//! login.

use cli::failure::Failure;
use doctor::{
    Cause, Facts, Member, Metrics, Observation, Presented, Report, Severity, State, Unchecked,
};
use futures_util::future::{join, join_all};
use proto::etcdserverpb::{self as pb, StatusResponse};
use proto::outage::Outage;
use std::collections::BTreeMap;

use super::endpoints::{contact, now_unix, presented};
use super::gather;
use crate::context::{Context, Dialer};
use crate::members::{self, metrics};

/// Explains the `failure` to list the members.
///
/// # Errors
/// `failure`, if none of these causes applies.
pub async fn report(
    context: &Context,
    dialer: &Dialer,
    failure: Failure,
) -> Result<Report, Failure> {
    match join(expired(context), leaderless(context, dialer)).await {
        (Some(expired), Some(mut report)) => {
            report.findings.retain(|finding| finding.name != "certificate-expiring");
            report.findings.splice(..0, expired.findings);
            Ok(report)
        }
        (expired, leaderless) => expired.or(leaderless).ok_or(failure),
    }
}

/// A report with only the critical findings that have one of these `names`; `None` if there are
/// none. `reason` says why nothing else was checked.
fn only(facts: &Facts, names: &[&str], reason: &str) -> Option<Report> {
    let mut findings = doctor::examine(facts).findings;
    findings.retain(|it| names.contains(&it.name) && it.severity == Severity::Critical);
    if findings.is_empty() {
        return None;
    }

    let rest = Unchecked { what: "everything else".to_owned(), reason: reason.to_owned() };
    Some(Report { findings, unchecked: vec![rest], is_incomplete: true, ..Report::default() })
}

async fn expired(context: &Context) -> Option<Report> {
    let endpoints = &context.globals.endpoints;
    let contacts = join_all(endpoints.iter().map(|url| contact(context, url))).await;
    let own = contacts.iter().map(|it| it.own.clone()).find(|own| !own.is_empty());

    let servers = endpoints.iter().zip(contacts);
    let servers = servers.map(|(url, it)| presented("the server".to_owned(), url, it.presented));
    let all = servers.chain(own.map(|own| presented("etcdctl".to_owned(), "", own)));
    let presented = all.filter(Presented::has_expired).collect();
    let facts = Facts { presented, ..Facts::new(Vec::new()) };
    only(&facts, &["certificate-expiring"], "no endpoint returned the member list")
}

/// The report of a cluster that waits or has no leader, from the metrics, which need no login.
async fn leaderless(context: &Context, dialer: &Dialer) -> Option<Report> {
    let endpoints = &context.globals.endpoints;
    let results = join_all(endpoints.iter().map(|url| metrics(context, url))).await;
    let results = || endpoints.iter().zip(&results);
    let up: Vec<_> = results().filter_map(|(url, it)| Some((url, it.as_ref().ok()?))).collect();

    let waiting = up.iter().filter_map(|(url, it)| Some(waiting_member(url, it.waiting()?)));
    let waiting = Facts::new(waiting.collect());
    let up = Vec::from_iter(up.into_iter().filter(|(_, it)| it.waiting().is_none()));
    if up.is_empty() {
        let names = ["directory-missing", "member-waiting"];
        let mut report = only(&waiting, &names, "no endpoint has a member list yet")?;
        let silent = results().filter(|(_, result)| result.is_err());
        report.findings[0].evidence.extend(silent.map(describe));
        return Some(report);
    }

    // If a member has a leader, the failure has another cause.
    if up.iter().any(|(_, it)| it.value("etcd_server_has_leader") != Some(0.0)) {
        return None;
    }

    // A client certificate may name a user, and Go 3.5 lists its members to any caller.
    let mut guest = dialer.clone();
    guest.config.user = None;
    guest.config.endpoints = up.iter().map(|(url, _)| (*url).clone()).collect();
    if let Ok(members) = members::discover(context, &guest).await {
        let facts = gather::facts(context, dialer, &members, Vec::new(), gather::Hashes::Compare);
        let report = doctor::examine(&facts.await);
        return (report.worst() == Some(Severity::Critical)).then_some(report);
    }

    // Without a member list, the metrics still name each member's peers.
    let mut members = BTreeMap::new();
    for id in up.iter().flat_map(|(_, metrics)| metrics.known_peers()) {
        let info = pb::Member { id, ..pb::Member::default() };
        members.insert(id, Member { info, state: State::NotQueried });
    }
    members.extend(up.iter().map(|(_, it)| survivor(it)).map(|member| (member.info.id, member)));

    let facts = Facts::new(members.into_values().collect());
    // A member with another history than the quorum's has no leader, although its cluster has one.
    let mut report = if up.iter().all(|(_, it)| other_history(it).is_some()) {
        let reason = "logging in needs a leader, so run doctor at another member";
        let apart = Facts::new(up.iter().map(|(_, it)| survivor(it)).collect());
        only(&apart, &["member-out-of-service"], reason)?
    } else {
        only(&facts, &["no-leader"], "logging in needs a leader")?
    };
    report.findings[0].evidence.extend(results().map(describe));
    if let Some(missing) = only(&waiting, &["directory-missing"], "") {
        report.findings.splice(..0, missing.findings);
    }
    Some(report)
}

/// A line of evidence about an endpoint.
fn describe((url, metrics): (&String, &Result<Metrics, String>)) -> String {
    let url = display::name(url);
    match metrics {
        Ok(it) if it.waiting() == Some(Cause::WaitsForDirectory) => {
            format!("{url} is waiting for its directory")
        }
        Ok(it) if it.waiting().is_some() => format!("{url} is waiting to join"),
        Ok(it) => format!("{url} is member {:x}", it.member_id().unwrap_or(0)),
        Err(error) => format!("{url} does not respond: {error}"),
    }
}

/// A member that waits without data. It is known only by its URL.
fn waiting_member(url: &str, cause: Cause) -> Member {
    let info = pb::Member { name: url.to_owned(), ..pb::Member::default() };
    Member { info, state: State::Unreachable(cause, String::new()) }
}

fn other_history(metrics: &Metrics) -> Option<Outage> {
    Outage::ALL.iter().copied().find(|it| it.is_other_history() && metrics.has_outage(*it))
}

/// A member without a leader, as its metrics describe it.
fn survivor(metrics: &Metrics) -> Member {
    let is_learner = metrics.value("etcd_server_is_learner") == Some(1.0);
    let info =
        pb::Member { id: metrics.member_id().unwrap_or(0), is_learner, ..Default::default() };
    let raft_index = metrics.value("etcd_server_proposals_committed_total").unwrap_or(0.0) as u64;
    let errors = Vec::from_iter(other_history(metrics).map(|outage| outage.text().to_owned()));
    let status = StatusResponse { raft_index, errors, ..StatusResponse::default() };
    let seen =
        Observation::of_status(&info, status, Ok(metrics.clone()), String::new(), now_unix());
    Member { info, state: State::Observed(Box::new(seen)) }
}
