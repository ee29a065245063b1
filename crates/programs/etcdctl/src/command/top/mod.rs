//! `top`: the busiest clients, users or prefixes of each member, with its lagging watchers and slow
//! requests. `member` fetches a snapshot, `causes` joins those of all members, `text` and `json`
//! format them, and `screen` shows them live.

mod causes;
mod json;
mod layout;
mod member;
mod screen;
mod text;

pub use layout::{table, wrap};

use cli::failure::{BAD_FEATURE, ERROR, Failure};
use cli::{Flag, Format, Spec, flags, write_out};
use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use std::io::IsTerminal;
use std::time::Duration;
use undo::times::Span;

use self::member::{Member, Seen, Snapshot};
use self::screen::Screen;
use self::text::By;
use super::endpoint::CLUSTER;
use super::signal::Signals;
use crate::context::Context;
use crate::members::cluster_endpoints;
use crate::split;

const BY: Flag<String> = Flag::new(
    "by",
    "group the requests by client, host, user or prefix, or rank the clients by watchers",
)
.default("client")
.choices(&["client", "host", "user", "prefix", "watchers"]);

const SINCE: Flag<String> =
    Flag::new("since", "list what was slow from this time: RFC 3339, or a duration ago");
const UNTIL: Flag<String> =
    Flag::new("until", "list what was slow up to this time: RFC 3339, or a duration ago");

/// The pause between two refreshes of the live view.
const REFRESH_INTERVAL: Duration = Duration::from_secs(1);

/// Declares the command and its flags.
pub fn spec() -> Spec {
    Spec {
        name: "top",
        summary: "Shows the busiest clients, users or prefixes, and lagging watchers",
        details: "Shows each member's requests of the last ten seconds, its lagging watchers and \
                  its latest slow requests with their causes. On a terminal the view is live until \
                  q or Ctrl-C; otherwise it is printed once. -w json prints one snapshot with all \
                  groupings. --since and --until list what the members remember of a period.",
        examples: &[
            "etcdctl top --cluster",
            "etcdctl top --by=prefix",
            "etcdctl top --by=watchers",
            "etcdctl top --cluster --since=15m",
        ],
        flags: flags![BY, CLUSTER, SINCE, UNTIL],
        ..Spec::default()
    }
}

/// Shows the live view, or prints one snapshot.
///
/// # Errors
/// If the arguments are invalid, or a member of a single snapshot did not respond.
pub async fn run(context: &Context) -> Result<(), Failure> {
    if context.count() > 0 {
        return Err(Failure::arguments("top takes no arguments"));
    }
    let by = context.arguments.get(BY);
    let by = By::named(&by).ok_or_else(|| {
        let by = display::name(&by);
        Failure::arguments(format!(
            "--by must be client, host, user, prefix or watchers, not \"{by}\""
        ))
    })?;
    let span = Span::parse(&context.arguments, SINCE, UNTIL)?;
    let by = if span.ends().is_empty() { by } else { By::Time };
    let format = context.format()?;
    if matches!(format, Format::Fields | Format::Protobuf) {
        return Err(Failure::new(BAD_FEATURE, "top supports the formats simple, table and json"));
    }

    let mut endpoints = context.globals.endpoints.clone();
    let dialer = context.dialer(endpoints.clone())?;
    if context.arguments.get(CLUSTER) {
        split::warn(context).await?;
        let all = cluster_endpoints(context, &dialer).await?;
        if let Some(gap) = all.gap {
            cli::errln!("Warning: {gap}");
        }
        endpoints = all.urls;
    }

    let mut members: Vec<_> = endpoints.into_iter().map(|it| Member::new(&dialer, it)).collect();
    let snapshots = join_all(members.iter_mut().map(|member| member.snapshot(context))).await;
    let has_failed = |snapshot: &Snapshot| matches!(snapshot.seen, Seen::Nothing(_));
    let is_live = by != By::Time && std::io::stdout().is_terminal();
    let explained = causes::explain(&snapshots, span);
    if format == Format::Json {
        write_out(json::render(&explained).as_bytes())?;
    } else if is_live && !snapshots.iter().all(has_failed) {
        return live(context, members, snapshots, by).await;
    } else {
        write_out((text::render(&explained, by, None).join("\n") + "\n").as_bytes())?;
    }

    match snapshots.iter().filter(|snapshot| has_failed(snapshot)).count() {
        0 => Ok(()),
        count => Err(Failure::new(ERROR, format!("no activity from {count} of the endpoints"))),
    }
}

/// Redraws the view until the user quits. Members are refreshed separately, so that one that hangs
/// does not freeze the figures of the others.
async fn live(
    context: &Context,
    members: Vec<Member>,
    mut snapshots: Vec<Snapshot>,
    by: By,
) -> Result<(), Failure> {
    let mut signals = Signals::catch()?;
    let screen = Screen::enter()?;
    let mut quit = std::pin::pin!(screen.quit());

    let refresh = |(position, mut member): (usize, Member)| async move {
        tokio::time::sleep(REFRESH_INTERVAL).await;
        (member.snapshot(context).await, position, member)
    };
    let mut refreshes: FuturesUnordered<_> = members.into_iter().enumerate().map(refresh).collect();

    loop {
        let explained = causes::explain(&snapshots, Span::default());
        screen.draw(|size| text::render(&explained, by, Some(size)))?;
        tokio::select! {
            Some((snapshot, position, member)) = refreshes.next() => {
                snapshots[position] = snapshot;
                refreshes.push(refresh((position, member)));
            }
            () = &mut quit => return Ok(()),
            _ = signals.next() => return Ok(()),
        }
    }
}
