//! Finds out whether `--endpoints` lead to separate clusters. A command that takes the member list
//! from one endpoint would otherwise show that endpoint's side as the whole.

use cli::errln;
use cli::failure::Failure;
use client::{EtcdError, Safety};
use doctor::View;
use futures_util::future::join_all;
use proto::etcdserverpb::MemberListRequest;
use std::time::Duration;
use tokio::time::timeout;

use crate::context::{Context, Dialer};
use crate::members::{describe, metrics};

/// How long an endpoint that is down may delay a command that only warns of a split.
const WARNING_TIMEOUT: Duration = Duration::from_secs(1);

/// Precedes the lines of [`doctor::split_evidence`].
pub const WARNING: &str =
    "Warning: the endpoints belong to separate clusters, and this command covers only one.";

/// Prints a warning to standard error if the endpoints that respond belong to separate clusters.
///
/// # Errors
/// If the connection flags are invalid.
pub async fn warn(context: &Context) -> Result<(), Failure> {
    let dialer = context.dialer(context.globals.endpoints.clone())?;
    let limit = WARNING_TIMEOUT.min(context.globals.command_timeout);
    let views = Box::pin(views_within(context, &dialer, limit)).await;
    let evidence = doctor::split_evidence(&Vec::from_iter(views.into_iter().flatten()));
    if !evidence.is_empty() {
        errln!("{WARNING} Run `etcdctl doctor`.\n  {}", evidence.join("\n  "));
    }
    Ok(())
}

/// The cluster behind each of `--endpoints`, or the endpoint and a printable error.
pub async fn views(context: &Context, dialer: &Dialer) -> Vec<Result<View, (String, String)>> {
    views_within(context, dialer, Duration::MAX).await
}

/// As [`views`], but waits for at most `limit` for each endpoint.
async fn views_within(
    context: &Context,
    dialer: &Dialer,
    limit: Duration,
) -> Vec<Result<View, (String, String)>> {
    let endpoints = &dialer.config.endpoints;
    if endpoints.len() < 2 {
        return Vec::new();
    }

    let query = async |endpoint: &String| {
        let view = timeout(limit, view(context, dialer, endpoint)).await;
        view.unwrap_or(Err(client::Error::Deadline))
    };
    let results = join_all(endpoints.iter().map(query)).await;
    let results = endpoints.iter().zip(results).filter_map(|(endpoint, result)| match result {
        Err(error) if error.known() == Some(EtcdError::NotSupportedForLearner) => None,
        result => Some(result.map_err(|error| (endpoint.clone(), describe(&error)))),
    });
    let mut results: Vec<_> = results.collect();

    // Two endpoints with one member ID may be one process or two, which the start time shows.
    let id = |view: &View| view.status.header.unwrap_or_default().member_id;
    let ids: Vec<u64> = results.iter().flatten().map(id).collect();
    for view in results.iter_mut().flatten() {
        if ids.iter().filter(|other| **other == id(view)).count() > 1 {
            // Behind a load balancer, another member may serve the metrics.
            let own =
                timeout(limit, metrics(context, &view.endpoint)).await.ok().and_then(Result::ok);
            let own = own.filter(|metrics| metrics.member_id() == Some(id(view)));
            view.started = own.and_then(|metrics| metrics.value("process_start_time_seconds"));
        }
    }
    results
}

/// Logs in at the endpoint itself, because a token is valid in only one cluster.
async fn view(context: &Context, dialer: &Dialer, endpoint: &str) -> Result<View, client::Error> {
    let client = dialer.only(endpoint).client().await?;
    let client = client.with_timeout(context.globals.command_timeout);
    let status = client.status(endpoint).await?;
    let mut members = Vec::new();
    if !status.is_learner {
        let request = MemberListRequest { linearizable: false };
        members = client.send(Safety::Read, &request).await?.members;
    }
    // A gRPC proxy lists proxies, which have no ID.
    members.retain(|member| member.id != 0);
    Ok(View { endpoint: endpoint.to_owned(), status, members, started: None })
}
