//! Collects the members' observations of when they reached their revisions.

use cli::Flag;
use cli::failure::{ERROR, Failure};
use client::{Client, Safety};
use display::utc_time;
use futures_util::future::join_all;
use kv_cli::changes::time_of;
use proto::oxetcd::v1::{RevisionTime, RevisionTimesRequest, RevisionTimesResponse};
use undo::times::Times;

use crate::context::Context;
use crate::members;

/// Queries the client's member. If that does not know one of the `needed` times, queries all.
pub async fn fetch(context: &Context, client: &Client, needed: &[u64]) -> Times {
    let mut times = Times::default();
    let response = context.timed(client.send(Safety::Read, &RevisionTimesRequest {})).await;
    times.add(observations(response));
    if needed.iter().all(|time_ms| times.revision_at(*time_ms).is_some()) {
        return times;
    }

    // Without the other members, as behind a proxy, the caller reports what stays unknown.
    let Ok(dialer) = context.dialer(context.globals.endpoints.clone()) else { return times };
    let members = Box::pin(members::discover(context, &dialer)).await.unwrap_or_default();
    let links = members.iter().filter_map(|member| member.link.as_ref().ok());
    for response in join_all(links.map(|it| it.client.revision_times(&it.endpoint))).await {
        times.add(observations(response));
    }
    times
}

fn observations(
    response: Result<RevisionTimesResponse, client::Error>,
) -> Result<Vec<RevisionTime>, String> {
    match response {
        Ok(response) if !response.times.is_empty() => Ok(response.times),
        Ok(_) => Err("the member is out of service".to_owned()),
        Err(error) if error.is_unimplemented() => {
            Err("Go etcd, and oxetcd up to 0.7.0, keep no times".to_owned())
        }
        Err(error) => Err(members::describe(&error)),
    }
}

/// The cluster's revision at the time that `flag` names, by asking the members.
///
/// # Errors
/// If the time is invalid, or no member knows the revision.
pub async fn revision_at(
    context: &Context,
    client: &Client,
    flag: Flag<String>,
) -> Result<i64, Failure> {
    let time_ms = time_of(&context.arguments, flag)?;
    let times = fetch(context, client, &[time_ms]).await;
    if let Some(revision) = times.revision_at(time_ms) {
        return Ok(revision);
    }

    let time = utc_time(time_ms);
    let message = match times.now_ms().filter(|now_ms| *now_ms < time_ms) {
        Some(now_ms) => {
            format!("{time} is in the future; the members' time is {}", utc_time(now_ms))
        }
        None => format!("no member knows the revision at {time}: {}", times.why_unknown()),
    };
    Err(Failure::new(ERROR, message))
}
