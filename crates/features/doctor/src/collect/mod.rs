//! The collector of `etcdctl doctor` and the console: decides which requests each member gets, and
//! turns the responses into [`Facts`]. The caller provides the transport, a [`Probe`] per member.

mod hashes;
mod probe;

pub use hashes::compare_hashes;
pub use probe::{HASH_TIMEOUT, Probe, Refusal, RefusalKind};

use std::time::Duration;

use futures_util::future::{join, join_all};
use proto::etcdserverpb::StatusResponse;
use proto::outage::Outage;
use proto::oxetcd::v1::ReportResponse;
use proto::self_check::Timeouts;

use crate::observation::is_local;
use crate::{
    Cause, Facts, Member, NoCheck, Observation, Presented, State, Unchecked, View, is_hidden,
};

/// The responses of one member, for a caller that shows more than the findings.
pub struct Responses {
    /// The newest status, or why the member could not be queried.
    pub status: Result<StatusResponse, String>,
    /// `None` for a Go member, or after an error.
    pub report: Option<ReportResponse>,
}

struct Seen {
    responses: Responses,
    state: State,
    /// Empty if there is a report, which lists the certificates.
    presented: Vec<Presented>,
}

impl Seen {
    fn unreachable(cause: Cause, reason: String) -> Self {
        let responses = Responses { status: Err(reason.clone()), report: None };
        Self { responses, state: State::Unreachable(cause, reason), presented: Vec::new() }
    }
}

/// Queries all members at once, for everything but the [hashes](compare_hashes). The results are in
/// the order of `probes`. `now_unix` is in seconds since 1970.
pub async fn collect<P: Probe>(probes: &[P], now_unix: i64) -> (Facts, Vec<Responses>) {
    let reports = join_all(Vec::from_iter(probes.iter().map(P::report))).await;
    // Go members do not report their election timeout.
    let election = reports.iter().flatten().map(|report| report.election_timeout_ms).max();
    let timeouts = Timeouts::new(Duration::from_millis(election.unwrap_or(0)));

    let mut visits = Vec::new();
    for (probe, report) in probes.iter().zip(reports) {
        visits.push(observe(probe, probes, report, timeouts, now_unix));
    }
    let seen = join_all(visits).await;

    let found = || probes.iter().filter_map(|probe| probe.found().ok());
    // A learner refuses most commands, and a member with errors may be out of service.
    let best = found().max_by_key(|(_, it)| (!it.is_learner, it.leader != 0, it.errors.is_empty()));
    let mut facts = Facts {
        commit_index: found().map(|(_, status)| status.raft_index).max().unwrap_or(0),
        endpoint: best.map(|(url, _)| url.to_owned()).filter(|url| !url.is_empty()),
        ..Facts::new(Vec::new())
    };

    let mut all_responses = Vec::new();
    for (probe, Seen { responses, state, presented }) in probes.iter().zip(seen) {
        if let Some(report) = &responses.report {
            facts.auth_enabled = facts.auth_enabled.or(Ok(report.auth_enabled));
        }
        if let (Ok((url, _)), Ok(status)) = (probe.found(), &responses.status) {
            let members = responses.report.iter().flat_map(|it| it.members.clone()).collect();
            let endpoint = url.to_owned();
            let status = status.clone();
            facts.views.push(View { endpoint, status, members, started: None });
        }
        facts.presented.extend(presented);
        facts.members.push(Member { info: probe.info().clone(), state });
        all_responses.push(responses);
    }
    (facts, all_responses)
}

/// Why the member's URLs are not meant to lead to it from the caller's machine. Voters may all
/// advertise the same local URL, as in k0s.
fn shared_urls<P: Probe>(probe: &P, all: &[P]) -> Option<Cause> {
    let voters = || all.iter().map(P::info).filter(|it| !it.is_learner);
    let owners = |url| voters().filter(|it| it.client_urls.contains(url)).count();
    let urls = &probe.info().client_urls;
    let are_local = !urls.is_empty() && urls.iter().all(|url| is_local(url) && owners(url) > 1);
    if P::IS_CLIENT && are_local {
        return Some(Cause::LocalUrls);
    }
    is_hidden(probe.info(), voters()).then_some(Cause::Hidden)
}

async fn observe<P: Probe>(
    probe: &P,
    all: &[P],
    report: Result<ReportResponse, Refusal>,
    timeouts: Timeouts,
    now_unix: i64,
) -> Seen {
    if let Err(refusal) = probe.found() {
        return match shared_urls(probe, all) {
            Some(cause) if !probe.has_responded() => Seen::unreachable(cause, refusal.reason),
            _ => unreachable(probe, refusal).await,
        };
    }
    let report = match report {
        Ok(report) => report,
        Err(refusal) => return without_report(probe, refusal, timeouts, now_unix).await,
    };

    let status = report.status.clone().unwrap_or_default();
    let (check, read) =
        join(probe.self_check(timeouts.self_check), read(probe, &status, timeouts)).await;

    let refused = check.as_ref().err().map(|refusal| refusal.kind);
    let check = check.map_err(|Refusal { kind, reason }| match kind {
        RefusalKind::TimedOut => NoCheck::TimedOut,
        RefusalKind::Unimplemented => NoCheck::Failed("its release does not report this".into()),
        _ => NoCheck::Failed(reason),
    });

    let observation = Observation { refused, ..Observation::of_report(&report, check) };
    let responses = Responses { status: Ok(status), report: Some(report) };
    Seen { responses, state: observed(probe, observation, read), presented: Vec::new() }
}

/// Tries a linearizable read at a voter, unless its status already says that it serves none. That
/// is a finding of its own.
async fn read(
    probe: &impl Probe,
    status: &StatusResponse,
    timeouts: Timeouts,
) -> Result<(), Refusal> {
    let has_outage = status.errors.iter().any(|error| Outage::from_text(error).is_some());
    if status.is_learner || status.leader == 0 || has_outage {
        return Ok(());
    }
    probe.read(timeouts.read).await.map_err(|refusal| match refusal.kind {
        RefusalKind::TimedOut => Refusal { reason: "the read timed out".to_owned(), ..refusal },
        _ => refusal,
    })
}

fn observed(probe: &impl Probe, mut observation: Observation, read: Result<(), Refusal>) -> State {
    observation.endpoint = match probe.found() {
        Ok((url, _)) if !url.is_empty() => Some(url.to_owned()),
        _ => None,
    };
    match read {
        Err(Refusal { kind: kind @ RefusalKind::NotLoggedIn, reason }) => {
            observation.refused = Some(kind);
            observation.unchecked.push(Unchecked { what: "reads".to_owned(), reason });
        }
        read => observation.failed_read = read.err(),
    }
    State::Observed(Box::new(observation))
}

/// Falls back to what Go etcd shows.
async fn without_report<P: Probe>(
    probe: &P,
    refusal: Refusal,
    timeouts: Timeouts,
    now_unix: i64,
) -> Seen {
    // The applied index must be newer than the commit index that it is compared with.
    let (status, metrics) = match join(probe.status(), probe.metrics()).await {
        (Ok(status), metrics) => (status, metrics),
        (Err(refusal), _) => return unreachable(probe, refusal).await,
    };
    let read = read(probe, &status, timeouts).await;
    let is_go_voter = refusal.kind == RefusalKind::Unimplemented && !status.is_learner;
    let members = if is_go_voter { probe.member_list().await } else { None };

    let responses = Responses { status: Ok(status.clone()), report: None };
    let observation = Observation {
        members: members.unwrap_or_default(),
        refused: Some(refusal.kind),
        ..Observation::of_status(probe.info(), status, metrics, refusal.reason, now_unix)
    };

    // A client can log in as root instead. A console cannot pass on a visitor's certificate.
    let is_final = refusal.kind == RefusalKind::Unimplemented || !P::IS_CLIENT;
    let handshakes = if is_final { probe.handshakes().await } else { Vec::new() };
    let presented = handshakes.into_iter().map(|(presented, _)| presented).collect();
    Seen { responses, state: observed(probe, observation, read), presented }
}

/// Finds out why a member's client URLs fail.
async fn unreachable<P: Probe>(probe: &P, Refusal { kind, mut reason }: Refusal) -> Seen {
    match kind {
        RefusalKind::OutOfService(Outage::Repairing) => {
            // A member that waits for its directory refuses calls with this text too.
            let waiting = probe.metrics().await.ok().and_then(|it| it.waiting());
            let cause = waiting.unwrap_or(Cause::OutOfService(Outage::Repairing));
            return Seen::unreachable(cause, reason);
        }
        RefusalKind::OutOfService(outage) => {
            return Seen::unreachable(Cause::OutOfService(outage), reason);
        }
        RefusalKind::OtherCluster(id) => return Seen::unreachable(Cause::OtherCluster(id), reason),
        _ => {}
    }

    // The refusal names no cause, so try each URL without a login.
    let responses = Responses { status: Err(reason.clone()), report: None };
    let mut cause = Cause::Other;
    let mut presented = Vec::new();
    for (shown, found) in probe.handshakes().await {
        if found == Cause::Hangs && !probe.has_responded() {
            reason = format!("{} accepts connections, but hangs", display::name(&shown.endpoint));
        }
        if found == Cause::Unresolved {
            reason = format!("{}: the DNS lookup fails or is slow", display::name(&shown.endpoint));
        }
        // A URL that leads to the member shows more than one that does not.
        if cause == Cause::Other || matches!(found, Cause::Hangs | Cause::Untrusted) {
            cause = found;
        }
        presented.push(shown);
    }

    if presented.iter().any(Presented::has_expired) {
        cause = Cause::Untrusted;
    }
    if cause != Cause::Untrusted && probe.has_responded() {
        cause = Cause::Slow;
    }

    // A member that only the console cannot reach is no finding: clients may well reach it.
    let state = if P::IS_CLIENT { State::Unreachable(cause, reason) } else { State::NotQueried };
    Seen { responses, state, presented }
}

#[cfg(test)]
#[path = "collect_test.rs"]
mod tests;
