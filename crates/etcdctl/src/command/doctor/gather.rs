//! Queries the members for the facts that the rules need.

use client::EtcdError;
use doctor::{Cause, Facts, Hash, NoCheck, Observation, Presented, State, View};
use futures_util::future::{join, join_all};
use proto::oxetcd::v1::ReportResponse;
use std::sync::atomic::{AtomicBool, Ordering};

use super::endpoints::{connection_flags, contact, is_in_environment, now_unix, presented};
use crate::context::{Context, Dialer};
use crate::members::{Link, Member, advertises, describe, describe_refusal, metrics, needs_root};

/// The results of querying one member.
struct Seen {
    state: State,
    report: Option<ReportResponse>,
    /// Empty if there is a report, which lists the certificates.
    presented: Vec<Presented>,
}

/// Queries all members at once. The hashes come last, because computing them loads the members.
/// Also returns whether facts are missing because the caller lacks the root role.
pub async fn facts(
    context: &Context,
    dialer: &Dialer,
    members: &[Member],
    views: Vec<Result<View, (String, String)>>,
) -> (Facts, bool) {
    let lacks_root = AtomicBool::new(false);
    let links = || members.iter().filter_map(|member| member.link.as_ref().ok());
    let seen = join_all(members.iter().map(|member| observe(context, member, &lacks_root))).await;
    let voter = links().max_by_key(|link| (!link.status.is_learner, link.status.leader != 0));
    let may_name_endpoint = !["endpoints", "discovery-srv"].into_iter().any(is_in_environment);
    let mut facts = Facts {
        commit_index: links().map(|link| link.status.raft_index).max().unwrap_or(0),
        auth_enabled: match seen.iter().find_map(|seen| seen.report.as_ref()) {
            Some(report) => Ok(report.auth_enabled),
            None => auth_status(links().find(|link| link.status.leader != 0)).await,
        },
        hashes: hashes(members, &lacks_root).await,
        endpoint: may_name_endpoint.then(|| {
            voter.map_or_else(|| dialer.config.endpoints.join(","), |it| it.endpoint.clone())
        }),
        connection_flags: connection_flags(context, dialer),
        ..Facts::new(Vec::new())
    };
    for view in views {
        match view {
            Ok(view) => facts.views.push(view),
            Err((url, _)) if members.iter().any(|member| advertises(&member.info, &url)) => {}
            Err((url, why)) => {
                facts.failed_endpoints.push(format!("{}: {why}", display::name(url)))
            }
        }
    }
    for (member, Seen { state, report, presented }) in members.iter().zip(seen) {
        if let Ok(Link { endpoint, status, .. }) = &member.link
            && !facts
                .views
                .iter()
                .any(|it| it.endpoint == *endpoint || advertises(&member.info, &it.endpoint))
        {
            let (endpoint, status) = (endpoint.clone(), status.clone());
            let members = report.map(|report| report.members).unwrap_or_default();
            facts.views.push(View { endpoint, status, members, started: None });
        }
        facts.presented.extend(presented);
        facts.members.push(doctor::Member { info: member.info.clone(), state });
    }
    (facts, lacks_root.into_inner())
}

async fn observe(context: &Context, member: &Member, lacks_root: &AtomicBool) -> Seen {
    let Link { client, endpoint, .. } = match &member.link {
        Ok(link) => link,
        Err(reason) => return unreachable(context, member, reason.clone()).await,
    };
    let refusal = match join(client.report(endpoint), client.self_check(endpoint)).await {
        (Ok(report), check) => {
            let check = check.map_err(|error| match error {
                client::Error::Deadline => NoCheck::TimedOut,
                _ if error.is_unimplemented() => {
                    NoCheck::Failed("its release does not report this".to_owned())
                }
                _ => NoCheck::Failed(describe(&error)),
            });
            let state = State::Observed(Box::new(Observation::of_report(&report, check)));
            return Seen { state, report: Some(report), presented: Vec::new() };
        }
        (Err(error), _) => error,
    };
    // The applied index must be newer than the commit index that it is compared with.
    let status = match client.status(endpoint).await {
        Ok(status) => status,
        Err(error) => return unreachable(context, member, describe(&error)).await,
    };
    lacks_root.fetch_or(needs_root(&refusal), Ordering::Relaxed);
    let (reason, metrics) = (describe_refusal(&refusal), metrics(context, endpoint).await);
    let observation = Observation::of_status(&member.info, status, metrics, reason, now_unix());
    let mut seen =
        Seen { state: State::Observed(Box::new(observation)), report: None, presented: Vec::new() };
    if refusal.is_unimplemented() {
        let certificates = contact(context, endpoint).await.presented;
        seen.presented.push(presented(member.label(), endpoint, certificates));
    }
    seen
}

/// Finds out why a member's client URLs fail.
async fn unreachable(context: &Context, member: &Member, mut reason: String) -> Seen {
    let urls = &member.info.client_urls;
    let contacts = join_all(urls.iter().map(|url| contact(context, url))).await;
    let (mut cause, mut all) = (Cause::Other, Vec::new());
    for (url, contact) in urls.iter().zip(contacts) {
        if contact.hangs {
            cause = Cause::Hangs;
            reason = format!("{} accepts connections, but hangs", display::name(url));
        } else if contact.is_untrusted && context.globals.tls.is_some() {
            cause = Cause::Untrusted;
        }
        all.push(presented(member.label(), url, contact.presented));
    }
    if all.iter().any(Presented::has_expired) {
        cause = Cause::Untrusted;
    }
    Seen { state: State::Unreachable(cause, reason), report: None, presented: all }
}

async fn auth_status(link: Option<&Link>) -> Result<bool, String> {
    match link.ok_or("there is no leader")?.client.auth_status().await {
        Ok(status) => Ok(status.enabled),
        Err(error) if error.known() == Some(EtcdError::PermissionDenied) => Ok(true),
        Err(error) => Err(describe(&error)),
    }
}

/// The members' hashes at the newest revision that all voters have. A Go learner refuses `HashKV`.
async fn hashes(members: &[Member], lacks_root: &AtomicBool) -> Result<Vec<Hash>, String> {
    let linked: Vec<_> =
        members.iter().filter_map(|it| Some((it, it.link.as_ref().ok()?))).collect();
    if linked.len() < 2 {
        return Err("fewer than two members responded".to_owned());
    }
    let voters = linked.iter().filter(|(member, _)| !member.info.is_learner);
    let revision = voters.map(|(_, link)| link.revision()).min().unwrap_or(0);
    let queries = linked.iter().map(|(member, link)| async move {
        let response = link.client.hash_kv(&link.endpoint, revision).await;
        lacks_root.fetch_or(response.as_ref().is_err_and(needs_root), Ordering::Relaxed);
        let response = response.map_err(|error| match error {
            client::Error::Deadline => "timed out; raise --command-timeout".to_owned(),
            error => describe_refusal(&error),
        });
        Hash { member: member.label(), revision, response }
    });
    Ok(join_all(queries).await)
}
