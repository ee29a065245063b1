//! Queries the members for the facts that the rules need.

use cli::failure::Failure;
use client::EtcdError;
use doctor::{Facts, Hash, Observation, Report, State, Unchecked};
use futures_util::future::join_all;
use proto::etcdserverpb::{self as pb, StatusResponse};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::SystemTime;

use crate::context::Context;
use crate::members::{Link, Member, describe, describe_refusal, metrics, needs_root};

/// Queries all members at once. The hashes come last, because computing them loads the members.
/// Also returns whether facts are missing because the caller lacks the root role.
pub async fn facts(context: &Context, members: &[Member]) -> (Facts, bool) {
    let lacks_root = AtomicBool::new(false);
    let links = || members.iter().filter_map(|member| member.link.as_ref().ok());
    let observed =
        join_all(members.iter().map(|member| observe(context, member, &lacks_root))).await;
    let auth_enabled = match observed.iter().find_map(|(_, auth_enabled)| *auth_enabled) {
        Some(auth_enabled) => Ok(auth_enabled),
        None => auth_status(links().find(|link| link.status.leader != 0)).await,
    };
    let states = members.iter().zip(observed);
    let states = states.map(|(it, (state, _))| doctor::Member { info: it.info.clone(), state });
    let facts = Facts {
        members: states.collect(),
        commit_index: links().map(|link| link.status.raft_index).max().unwrap_or(0),
        auth_enabled,
        hashes: hashes(members, &lacks_root).await,
    };
    (facts, lacks_root.into_inner())
}

/// A member's state, and whether auth is enabled if the member reports that.
async fn observe(
    context: &Context,
    member: &Member,
    lacks_root: &AtomicBool,
) -> (State, Option<bool>) {
    let link = match &member.link {
        Ok(link) => link,
        Err(reason) => return (State::Unreachable(reason.clone()), None),
    };
    let refusal = match link.client.report(&link.endpoint).await {
        Ok(report) => {
            let observation = Box::new(Observation::of_report(&report));
            return (State::Observed(observation), Some(report.auth_enabled));
        }
        Err(error) => error,
    };
    // The applied index must be newer than the commit index that it is compared with.
    let status = match link.client.status(&link.endpoint).await {
        Ok(status) => status,
        Err(error) => return (State::Unreachable(describe(&error)), None),
    };
    lacks_root.fetch_or(needs_root(&refusal), Ordering::Relaxed);
    let reason = describe_refusal(&refusal);
    let metrics = metrics(context, &link.endpoint).await;
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs().cast_signed();
    let observation = Observation::of_status(&member.info, status, metrics, reason, now);
    (State::Observed(Box::new(observation)), None)
}

async fn auth_status(link: Option<&Link>) -> Result<bool, String> {
    match link.ok_or("there is no leader")?.client.auth_status().await {
        Ok(status) => Ok(status.enabled),
        Err(error) if error.known() == Some(EtcdError::PermissionDenied) => Ok(true),
        Err(error) => Err(describe(&error)),
    }
}

/// The voters' hashes at the newest revision that they all have. A learner refuses `HashKV`.
async fn hashes(members: &[Member], lacks_root: &AtomicBool) -> Result<Vec<Hash>, String> {
    let voters = members.iter().filter(|member| !member.info.is_learner);
    let voters: Vec<_> = voters.filter_map(|it| Some((it, it.link.as_ref().ok()?))).collect();
    if voters.len() < 2 {
        return Err("fewer than two voters responded".to_owned());
    }
    let revision = voters.iter().map(|(_, link)| link.revision()).min().unwrap_or(0);
    let queries = voters.iter().map(|(member, link)| async move {
        let response = link.client.hash_kv(&link.endpoint, revision).await;
        lacks_root.fetch_or(response.as_ref().is_err_and(needs_root), Ordering::Relaxed);
        let response = response.map_err(|error| match error {
            client::Error::Deadline => "timed out; raise --command-timeout".to_owned(),
            error => describe_refusal(&error),
        });
        Hash { member: member.label(), revision, response }
    });
    let mut hashes = join_all(queries).await;
    hashes.extend(members.iter().filter(|member| member.info.is_learner).map(|learner| {
        let response = Err("a learner does not serve it".to_owned());
        Hash { member: learner.label(), revision, response }
    }));
    Ok(hashes)
}

/// Logging in needs a leader, so with auth on only the metrics can show that there is none.
///
/// # Errors
/// `failure`, unless the endpoints that respond all lack a leader.
pub async fn report_without_login(context: &Context, failure: Failure) -> Result<Report, Failure> {
    if context.globals.user.is_empty() {
        return Err(failure);
    }
    let queries = context.globals.endpoints.iter().map(|endpoint| async move {
        let leader = metrics(context, endpoint).await.ok()?.value("etcd_server_has_leader")?;
        let status = StatusResponse { leader: leader as u64, ..StatusResponse::default() };
        let info = pb::Member { name: endpoint.clone(), ..pb::Member::default() };
        let observation =
            Observation::of_status(&info, status, Err(String::new()), String::new(), 0);
        Some(doctor::Member { info, state: State::Observed(Box::new(observation)) })
    });
    let members = join_all(queries).await.into_iter().flatten().collect();
    let facts = Facts { members, commit_index: 0, auth_enabled: Ok(true), hashes: Ok(Vec::new()) };
    let mut findings = doctor::examine(&facts).findings;
    findings.retain(|finding| finding.name == "no-leader");
    if findings.is_empty() {
        return Err(failure);
    }
    let (what, reason) = ("everything else".to_owned(), "logging in needs a leader".to_owned());
    Ok(Report { findings, unchecked: vec![Unchecked { what, reason }] })
}
