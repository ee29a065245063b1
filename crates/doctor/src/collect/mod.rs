//! The collector of `etcdctl doctor` and the console: decides which requests each member gets, and
//! turns the responses into [`Facts`]. The caller provides the transport, a [`Probe`] per member.

mod hashes;
mod probe;

pub use hashes::compare_hashes;
pub use probe::{HASH_TIMEOUT, Probe, Refusal, RefusalKind, SELF_CHECK_TIMEOUT};

use futures_util::future::{join, join_all};
use proto::etcdserverpb::StatusResponse;
use proto::outage::Outage;
use proto::oxetcd::v1::ReportResponse;

use crate::observation::is_local;
use crate::{Cause, Facts, Member, NoCheck, Observation, Presented, State, View};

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

/// Queries all members at once, for everything but the [hashes](compare_hashes). The results are in
/// the order of `probes`. `now_unix` is in seconds since 1970.
pub async fn collect<P: Probe>(probes: &[P], now_unix: i64) -> (Facts, Vec<Responses>) {
    let seen =
        join_all(Vec::from_iter(probes.iter().map(|it| observe(it, probes, now_unix)))).await;
    let found = || probes.iter().filter_map(|probe| probe.found().ok());
    // A learner refuses most commands, and a member with errors may be out of service.
    let best = found().max_by_key(|(_, it)| (!it.is_learner, it.leader != 0, it.errors.is_empty()));
    let mut facts = Facts {
        commit_index: found().map(|(_, status)| status.raft_index).max().unwrap_or(0),
        endpoint: best.map(|(url, _)| url.to_owned()).filter(|url| !url.is_empty()),
        ..Facts::new(Vec::new())
    };
    let mut all = Vec::new();
    for (probe, Seen { responses, state, presented }) in probes.iter().zip(seen) {
        if let Some(report) = &responses.report {
            facts.auth_enabled = facts.auth_enabled.or(Ok(report.auth_enabled));
        }
        if let (Ok((url, _)), Ok(status)) = (probe.found(), &responses.status) {
            let members = responses.report.iter().flat_map(|it| it.members.clone()).collect();
            let (endpoint, status) = (url.to_owned(), status.clone());
            facts.views.push(View { endpoint, status, members, started: None });
        }
        facts.presented.extend(presented);
        facts.members.push(Member { info: probe.info().clone(), state });
        all.push(responses);
    }
    (facts, all)
}

/// Whether the member advertises only local URLs that another member advertises too, as in k0s. From
/// the caller's machine, they lead to at most one of them.
fn has_local_urls<P: Probe>(probe: &P, all: &[P]) -> bool {
    let owners = |url| all.iter().filter(|it| it.info().client_urls.contains(url)).count();
    let urls = &probe.info().client_urls;
    !urls.is_empty() && urls.iter().all(|url| is_local(url) && owners(url) > 1)
}

async fn observe<P: Probe>(probe: &P, all: &[P], now_unix: i64) -> Seen {
    if let Err(reason) = probe.found() {
        if P::IS_CLIENT && !probe.has_responded() && has_local_urls(probe, all) {
            let responses = Responses { status: Err(reason.clone()), report: None };
            let state = State::Unreachable(Cause::LocalUrls, reason);
            return Seen { responses, state, presented: Vec::new() };
        }
        return unreachable(probe, reason).await;
    }
    let (report, check) = match join(probe.report(), probe.self_check()).await {
        (Ok(report), check) => (report, check),
        (Err(refusal), _) => return without_report(probe, refusal, now_unix).await,
    };
    let refused = check.as_ref().err().map(|refusal| refusal.kind);
    let check = check.map_err(|Refusal { kind, reason }| match kind {
        RefusalKind::TimedOut => NoCheck::TimedOut,
        RefusalKind::Unimplemented => NoCheck::Failed("its release does not report this".into()),
        RefusalKind::NeedsRoot | RefusalKind::Failed => NoCheck::Failed(reason),
    });
    let observation = Observation { refused, ..Observation::of_report(&report, check) };
    let responses = Responses { status: Ok(observation.status.clone()), report: Some(report) };
    Seen { responses, state: State::Observed(Box::new(observation)), presented: Vec::new() }
}

/// Falls back to what Go etcd shows.
async fn without_report<P: Probe>(probe: &P, refusal: Refusal, now_unix: i64) -> Seen {
    // The applied index must be newer than the commit index that it is compared with.
    let (status, metrics) = match join(probe.status(), probe.metrics()).await {
        (Ok(status), metrics) => (status, metrics),
        (Err(refusal), _) => return unreachable(probe, refusal.reason).await,
    };
    let responses = Responses { status: Ok(status.clone()), report: None };
    let observation = Observation {
        refused: Some(refusal.kind),
        ..Observation::of_status(probe.info(), status, metrics, refusal.reason, now_unix)
    };
    // A client can log in as root instead. A console cannot pass on a visitor's certificate.
    let is_final = refusal.kind == RefusalKind::Unimplemented || !P::IS_CLIENT;
    let handshakes = if is_final { probe.handshakes().await } else { Vec::new() };
    let presented = handshakes.into_iter().map(|(presented, _)| presented).collect();
    Seen { responses, state: State::Observed(Box::new(observation)), presented }
}

/// Finds out why a member's client URLs fail.
async fn unreachable<P: Probe>(probe: &P, mut reason: String) -> Seen {
    let responses = Responses { status: Err(reason.clone()), report: None };
    if let Some(outage) = Outage::ALL.iter().find(|outage| reason.contains(outage.text())) {
        let state = State::Unreachable(Cause::OutOfService(*outage), reason);
        return Seen { responses, state, presented: Vec::new() };
    }
    let (mut cause, mut presented) = (Cause::Other, Vec::new());
    for (shown, found) in probe.handshakes().await {
        if found == Cause::Hangs && !probe.has_responded() {
            reason = format!("{} accepts connections, but hangs", display::name(&shown.endpoint));
        }
        if found != Cause::Other {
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
    let state = if P::IS_CLIENT { State::Unreachable(cause, reason) } else { State::NotQueried };
    Seen { responses, state, presented }
}

#[cfg(test)]
#[path = "collect_test.rs"]
mod tests;
