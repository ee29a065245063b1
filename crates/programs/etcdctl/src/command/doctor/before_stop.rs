//! `doctor --before-stop`: the guard of a rolling restart.

use std::time::{Duration, Instant};

use cli::failure::Failure;
use cli::{Flag, errln, write_out};
use client::EtcdError;
use doctor::{Downtime, Facts, StopSafety, StopVerdict, Unchecked};
use futures_util::future::{join, join_all};

use super::gather::{self, Hashes};
use super::{
    AFTER_ROTATION_STEP, BEFORE_MIGRATION, CRITICAL, INCOMPLETE, REVOCATION_LIST, REVOKED_USERS,
    unchecked_json,
};
use crate::context::{Context, Dialer};
use crate::members;
use crate::print::json::{Object, array};

pub const ACCEPT_DOWNTIME: Flag<bool> =
    Flag::new("accept-downtime", "let --before-stop pass in a cluster of one or two voters");
pub const BEFORE_STOP: Flag<String> =
    Flag::new("before-stop", "only check that the member with this name or ID can be restarted");
pub const WAIT: Flag<Duration> =
    Flag::new("wait", "repeat --before-stop for this long, until the stop is safe").default("0s");

/// The pause between two attempts.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Repeats the check until it passes or `--wait` expires, and prints the last verdict.
pub async fn run(context: &Context) -> Result<(), Failure> {
    let name = member_argument(context)?;
    let is_json = context.is_json_report()?;
    let dialer = context.dialer(context.globals.endpoints.clone())?;
    let wait = context.arguments.get(WAIT);

    let began = Instant::now();
    let mut last_reason = String::new();
    let verdict = loop {
        let result = Box::pin(attempt(context, &dialer, &name)).await;
        let time_left = wait.saturating_sub(began.elapsed());
        let reason = match result {
            _ if time_left.is_zero() => break result?,
            Ok(verdict) if verdict.safety != StopSafety::Safe => verdict.reason,
            Err(failure) if may_pass(&failure) => failure.message().to_owned(),
            result => break result?,
        };
        if reason != last_reason {
            errln!("Waiting: {reason}.");
            last_reason = reason;
        }
        tokio::time::sleep(RETRY_INTERVAL.min(time_left)).await;
    };

    let output = if is_json { json(&name, &verdict) } else { text(&name, &verdict) };
    write_out(output.as_bytes())?;
    match verdict.safety {
        StopSafety::Safe => Ok(()),
        StopSafety::Unsafe => Err(Failure::silent(CRITICAL)),
        StopSafety::Incomplete => Err(Failure::silent(INCOMPLETE)),
    }
}

fn member_argument(context: &Context) -> Result<String, Failure> {
    let arguments = &context.arguments;
    if !arguments.changed(BEFORE_STOP) {
        let flag = if arguments.changed(WAIT) { WAIT.name() } else { ACCEPT_DOWNTIME.name() };
        return Err(Failure::arguments(format!("--{flag} needs --before-stop")));
    }
    if arguments.changed(AFTER_ROTATION_STEP)
        || arguments.changed(BEFORE_MIGRATION)
        || arguments.changed(REVOCATION_LIST)
        || arguments.changed(REVOKED_USERS)
    {
        return Err(Failure::arguments("--before-stop cannot be combined with other checks"));
    }

    let name = arguments.get(BEFORE_STOP);
    if name.is_empty() {
        return Err(Failure::arguments("--before-stop needs a member's name or ID"));
    }
    Ok(name)
}

/// Whether a later attempt may succeed. The only endpoint may be the member that has just
/// restarted, but a wrong name or password stays wrong.
fn may_pass(failure: &Failure) -> bool {
    failure.cause::<client::Error>().is_some_and(|error| {
        !members::needs_root(error) && error.known() != Some(EtcdError::AuthFailed)
    })
}

async fn attempt(context: &Context, dialer: &Dialer, name: &str) -> Result<StopVerdict, Failure> {
    let found = join(members::discover(context, dialer), crate::split::views(context, dialer));
    let (members, views) = Box::pin(found).await;
    let members = members?;
    let list = Vec::from_iter(members.iter().map(|member| member.info.clone()));
    let id = crate::member_id::find(&list, name)?.id;
    let position = list.iter().position(|it| it.id == id).expect("the member is in the list");

    let pages = gather::pages(context, &members[position..=position]).await;
    let mut facts = gather::facts(context, dialer, &members, views, Hashes::Skip).await;
    add_member_lists(context, dialer, &mut facts).await;

    let downtime =
        if context.arguments.get(ACCEPT_DOWNTIME) { Downtime::Accepted } else { Downtime::Refused };
    Ok(doctor::before_stop(&facts, &facts.members[position], pages.first(), downtime))
}

/// Adds the lists of the members that gave no report.
async fn add_member_lists(context: &Context, dialer: &Dialer, facts: &mut Facts) {
    let views = facts.views.iter_mut().filter(|it| it.members.is_empty() && !it.status.is_learner);
    let requests = views.map(|view| async move {
        let dialer = dialer.only(&view.endpoint);
        if let Ok((_, list)) = Box::pin(members::first_member_list(context, &dialer)).await {
            view.members = list.members;
        }
    });
    join_all(requests).await;
}

fn text(name: &str, verdict: &StopVerdict) -> String {
    let decision = if verdict.safety == StopSafety::Safe { "Safe to stop" } else { "Do not stop" };
    let mut text = format!("{decision} {}: {}.\n", display::name(name), verdict.reason);
    for Unchecked { what, reason } in &verdict.unchecked {
        text += &format!("Not checked: {what}: {reason}.\n");
    }
    text
}

fn json(name: &str, verdict: &StopVerdict) -> String {
    let object = Object::new()
        .text("member", name)
        .always("safe", verdict.safety == StopSafety::Safe)
        .text("reason", &verdict.reason)
        .always("unchecked", array(verdict.unchecked.iter().map(unchecked_json)));
    object.finish() + "\n"
}
