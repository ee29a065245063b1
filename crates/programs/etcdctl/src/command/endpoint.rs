//! `endpoint health`, `endpoint status` and `endpoint hashkv`.

use cli::failure::{ERROR, Failure};
use cli::{Flag, Spec, errln, flags};
use client::{Client, Safety};
use display::redact_setting;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use go_format::GoDuration;
use proto::error::Error as EtcdError;
use proto::etcdserverpb::{
    AlarmType, HashKvRequest, MemberListRequest, RangeRequest, StatusRequest,
};
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::alarm;
use crate::context::{Context, Dialer};
use crate::print::{Hashes, Health, HealthList, Statuses};
use crate::split;

const REV: Flag<i64> = Flag::new("rev", "hash the history up to a revision; 0 means the latest");

/// The `--cluster` flag, shared with `defrag`.
pub const CLUSTER: Flag<bool> =
    Flag::new("cluster", "use all endpoints from the member list instead of --endpoints");
/// For commands that always use the member list.
pub const IMPLIED_CLUSTER: Flag<bool> =
    Flag::new("cluster", "has no effect, because all members are always queried");

/// Declares the subcommands and their flags.
pub fn spec() -> Spec {
    Spec {
        name: "endpoint",
        summary: "Shows the health, status or KV hash of endpoints",
        inherited: flags![CLUSTER],
        commands: vec![
            Spec {
                name: "hashkv",
                summary: "Shows the hash of each member's keys and their history",
                flags: flags![REV],
                ..Spec::default()
            },
            Spec {
                name: "health",
                summary: "Checks the health of each endpoint",
                ..Spec::default()
            },
            Spec {
                name: "status",
                summary: "Shows the status of each endpoint",
                details: "Shows the status of each endpoint. In the simple format, a line has: \
                          endpoint, ID, version, storage version, db size, size in use, percentage \
                          not in use, quota, is leader, is learner, raft term, raft index, raft \
                          applied index, errors, downgrade target version, downgrade enabled.",
                ..Spec::default()
            },
        ],
        ..Spec::default()
    }
}

/// Runs the subcommand `which`.
///
/// # Errors
/// If a member does not respond or is unhealthy.
pub async fn run(context: &Context, which: &str) -> Result<(), Failure> {
    match which {
        "health" => health(context).await,
        "status" => status(context).await,
        "hashkv" => hash_kv(context).await,
        other => unreachable!("{other:?} is declared and not dispatched"),
    }
}

/// The endpoints to query: `--endpoints`, or with `--cluster` the client URLs of all members.
///
/// # Errors
/// If the member list cannot be fetched.
pub async fn endpoints(context: &Context) -> Result<Vec<String>, Failure> {
    if !context.arguments.get(CLUSTER) {
        return Ok(context.globals.endpoints.clone());
    }
    split::warn(context).await?;
    let client = context.client().await?;
    let request = MemberListRequest { linearizable: true };
    let members = context.timed(client.send(Safety::Read, &request)).await.map_err(|error| {
        let message = "failed to fetch endpoints from etcd cluster member list";
        Failure::new(ERROR, format!("{message}: {error}")).with_cause(error)
    })?;
    Ok(members.members.into_iter().flat_map(|member| member.client_urls).collect())
}

/// Converts a duration so that it prints in Go's format.
pub fn took(time: Duration) -> GoDuration {
    GoDuration(i64::try_from(time.as_nanos()).unwrap_or(i64::MAX))
}

async fn health(context: &Context) -> Result<(), Failure> {
    let checks = FuturesUnordered::new();
    for endpoint in endpoints(context).await? {
        let dialer = context.dialer(vec![endpoint])?;
        checks.push(health_of(context, dialer));
    }
    let list: Vec<Health> = checks.collect().await;
    let is_unhealthy = list.iter().any(|health| !health.error.is_empty());
    context.print(&HealthList(list))?;
    if is_unhealthy { Err(Failure::new(ERROR, "unhealthy cluster")) } else { Ok(()) }
}

/// Checks one endpoint. It is healthy if it serves a linearizable read and has no alarm.
async fn health_of(context: &Context, dialer: Dialer) -> Health {
    let endpoint = dialer.config.endpoints.join(",");
    let failed = |error: client::Error| {
        context.note_failure(&endpoint, &error);
        error.to_string()
    };
    let unhealthy =
        Health { endpoint: redact_setting("endpoints", &endpoint), ..Health::default() };

    let client = match dialer.client().await {
        Ok(client) => Arc::new(client),
        Err(error) => return Health { error: failed(error), ..unhealthy },
    };

    // As in Go, the read and the alarm list share one timeout, and `took` covers only the read.
    let start = Instant::now();
    let deadline = tokio::time::Instant::now() + context.globals.command_timeout;
    let result = tokio::time::timeout_at(deadline, probe(&client)).await;
    let health = Health { took: took(start.elapsed()).to_string(), ..unhealthy };
    match result.unwrap_or(Err(client::Error::Deadline)) {
        Ok(()) => {}
        // A permission error still shows that the read went through consensus.
        Err(error) if error.known() == Some(EtcdError::PermissionDenied) => {}
        Err(error) => return Health { error: failed(error), ..health },
    }

    match tokio::time::timeout_at(deadline, alarm::list(&client)).await {
        Ok(Ok(response)) if response.alarms.is_empty() => Health { healthy: true, ..health },
        Ok(Ok(response)) => {
            let names = response.alarms.iter().map(|alarm| match alarm.alarm() {
                AlarmType::Nospace => "NOSPACE ",
                AlarmType::Corrupt => "CORRUPT ",
                AlarmType::None => "UNKNOWN ",
            });
            let error = format!("Active Alarm(s): {}", names.collect::<String>());
            Health { error, ..health }
        }
        _ => Health { error: "Unable to fetch the alarm list".to_owned(), ..health },
    }
}

async fn probe(client: &Client) -> Result<(), client::Error> {
    let request = RangeRequest { key: "health".into(), ..RangeRequest::default() };
    client.send(Safety::Read, &request).await.map(drop)
}

async fn status(context: &Context) -> Result<(), Failure> {
    let mut list = Vec::new();
    let mut failed = false;

    for endpoint in endpoints(context).await? {
        let client = context.client_of(vec![endpoint.clone()]).await?;
        let request = StatusRequest {};
        match context.timed(client.send(Safety::Read, &request)).await {
            Ok(status) => list.push((redact_setting("endpoints", &endpoint), status)),
            Err(error) => {
                failed = true;
                context.note_failure(&endpoint, &error);
                errln!("Failed to get the status of endpoint {endpoint} ({error})");
            }
        }
    }

    context.print(&Statuses(list))?;
    if failed { Err(Failure::silent(ERROR)) } else { Ok(()) }
}

async fn hash_kv(context: &Context) -> Result<(), Failure> {
    let revision = context.arguments.get(REV);
    let mut list = Vec::new();
    let mut failure = None;

    for endpoint in endpoints(context).await? {
        let client = context.client_of(vec![endpoint.clone()]).await?;
        let request = HashKvRequest { revision };
        match context.timed(client.send(Safety::Read, &request)).await {
            Ok(hash) => list.push((redact_setting("endpoints", &endpoint), hash)),
            Err(error) => {
                context.note_failure(&endpoint, &error);
                errln!("Failed to get the hash of endpoint {endpoint} ({error})");
                failure = Some(Failure::from(error));
            }
        }
    }

    context.print(&Hashes(list))?;
    failure.map_or(Ok(()), Err)
}
