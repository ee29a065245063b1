//! Activity: every member's recent traffic, and for one member its traffic by client, host, user
//! or prefix, its slow requests and its watchers.

use std::time::Duration;

use doctor::collect::Refusal;
use futures_util::future::join_all;
use maud::{Markup, html};
use proto::etcdserverpb::Member;
use proto::oxetcd::v1::{
    ActivityCounts, ActivityDetailsResponse, ActivityResponse, ActivityRow, LaggingWatcher,
    RequestWaits, SlowRequest, WatchClient,
};
use service::Caller;

use super::{Frame, Problem, members};
use crate::cluster::{Cluster, Contact};
use crate::reply::Reply;
use crate::widgets::table::{Cell, table, table_with_current};
use crate::widgets::{empty, name, rate, timestamp};
use crate::{Source, link};

const ROWS_MAX: u32 = 15;

/// A column that names something: its heading, and its text in a row.
type Label = (&'static str, fn(&ActivityRow) -> &[u8]);

const CLIENT: Label = ("Client", |row| row.client.as_bytes());
const USER: Label = ("User", |row| row.user.as_bytes());
const PREFIX: Label = ("Prefix", |row| &row.prefix);
const HOST: Label = ("Host", CLIENT.1);
const MAIN_CLIENT: Label = ("Main client", CLIENT.1);
const MAIN_PREFIX: Label = ("Main prefix", PREFIX.1);

pub(super) async fn serve(
    source: &impl Source,
    frame: &Frame<'_>,
    caller: &Caller,
) -> Result<Reply, Problem> {
    let cluster = Cluster::contact(source, caller).await?;
    let all = join_all(cluster.members.iter().map(|it| cluster.activity(it, ROWS_MAX))).await;
    let rows: Vec<_> = cluster.members.iter().zip(&all).collect();

    let by_url = rows.iter().find(|(member, _)| Some(member.info.id) == frame.member_id());
    let selected = by_url.or_else(|| rows.iter().find(|(member, _)| member.is_local()));
    let more = match selected {
        Some((member, Ok(_))) => Some(cluster.activity_details(member, ROWS_MAX).await),
        _ => None,
    };

    let activities = || all.iter().map(|activity| activity.as_ref().ok());
    let content = html! {
        (frame.login_notice(all.iter().filter_map(|activity| activity.as_ref().err())))
        div.heading {
            div {
                h1 { "Activity" }
                p #total {
                    "The whole cluster: requests " (members::total(activities(), |it| it.requests))
                    ", writes " (members::total(activities(), |it| it.writes)) "."
                }
            }
            (frame.refresh_switch())
        }
        @if let Some((member, activity)) = selected {
            @if rows.len() > 1 { (member_table(&rows, member.info.id)) }
            @if let (Ok(activity), Some(more)) = (activity, &more) {
                (details(member, activity, more.as_ref()))
            }
        }
    };
    Ok(frame.page("Activity", &content))
}

fn member_table(rows: &[(&Contact, &Result<ActivityResponse, Refusal>)], selected: u64) -> Markup {
    let current = rows.iter().position(|(member, _)| member.info.id == selected);
    let rows = rows.iter().map(|(member, activity)| member_row(&member.info, activity.as_ref()));
    html! { section.card #members { (table_with_current(rows, current)) } }
}

fn member_row(member: &Member, activity: Result<&ActivityResponse, &Refusal>) -> Vec<Cell> {
    let title = members::title(member);
    let title = html! {
        @match activity {
            Ok(_) => a href=(format!("{}?member={:x}", link::ACTIVITY, member.id)) { (title) },
            Err(reason) => { (title) " " span.unknown { "unknown: " (reason) } }
        }
    };

    let figure = |heading, text: fn(&ActivityResponse) -> String| {
        Cell::number(heading, activity.map_or_else(|_| "–".to_owned(), text))
    };
    vec![
        Cell::wide("Member", title),
        figure("Requests/s", |it| rate(members::per_second(it, |counts| counts.requests))),
        figure("Writes/s", |it| rate(members::per_second(it, |counts| counts.writes))),
        figure("Failed/s", |it| rate(members::per_second(it, |counts| counts.failed))),
        figure("Mean latency", |it| mean_latency(&it.total.unwrap_or_default())),
        figure("Watchers", |it| display::count(it.watcher_count)),
    ]
}

fn details(
    member: &Contact,
    activity: &ActivityResponse,
    more: Result<&ActivityDetailsResponse, &Refusal>,
) -> Markup {
    // The tables of one response cover the same requests.
    let activity = more.ok().and_then(|more| more.activity.as_ref()).unwrap_or(activity);
    let total = activity.total.unwrap_or_default();
    let window = Window(Duration::from_nanos(activity.window_nanos.max(1)));
    let has_users = activity.users.iter().any(|row| !row.user.is_empty());
    let clients: &[Label] =
        if has_users { &[CLIENT, USER, MAIN_PREFIX] } else { &[CLIENT, MAIN_PREFIX] };

    html! {
        div.heading {
            h2 { "The last " (display::duration(window.0)) " on " (members::title(&member.info)) }
        }
        dl.card.facts.totals {
            div { dt { "Requests" } dd { (window.rate(total.requests)) "/s" } }
            div { dt { "Writes" } dd { (window.rate(total.writes)) "/s" } }
            div { dt { "Events" } dd { (window.rate(total.events)) "/s" } }
            div { dt { "Failed" } dd { (window.rate(total.failed)) "/s" } }
            div { dt { "Received" } dd { (window.bandwidth(total.received_bytes)) } }
            div { dt { "Sent" } dd { (window.bandwidth(total.sent_bytes)) } }
            div { dt { "Mean latency" } dd { (mean_latency(&total)) } }
            div { dt { "Watchers" } dd { (display::count(activity.watcher_count)) } }
        }
        (traffic("clients", clients, &activity.clients, window))
        @if let Ok(more) = more { (traffic("hosts", &[HOST, MAIN_PREFIX], &more.hosts, window)) }
        (traffic("prefixes", &[PREFIX, MAIN_CLIENT], &activity.prefixes, window))
        @if has_users { (traffic("users", &[USER, MAIN_PREFIX], &activity.users, window)) }
        (slow_requests(&activity.slow_requests))
        (lagging_watchers(activity))
        (watch_clients(more.map(|more| &more.watch_clients[..])))
    }
}

/// The time that the counts cover.
#[derive(Clone, Copy)]
struct Window(Duration);

impl Window {
    fn rate(self, count: u64) -> String {
        rate(count as f64 / self.0.as_secs_f64())
    }

    fn bandwidth(self, bytes: u64) -> String {
        format!("{}/s", display::size((bytes as f64 / self.0.as_secs_f64()) as u64))
    }
}

fn nanos(nanos: u64) -> String {
    display::duration(Duration::from_nanos(nanos))
}

fn mean_latency(counts: &ActivityCounts) -> String {
    counts.latency_nanos.checked_div(counts.timed).map_or_else(|| "–".to_owned(), nanos)
}

fn name_or_dash(text: impl AsRef<[u8]>) -> Markup {
    html! {
        @if text.as_ref().is_empty() { span.muted { "–" } } @else { span.key { (name(text)) } }
    }
}

fn traffic(subject: &str, labels: &[Label], rows: &[ActivityRow], window: Window) -> Markup {
    let counts = |row: &ActivityRow| row.counts.unwrap_or_default();
    // Each watcher of a prefix is as busy as its writer, which would otherwise come after them.
    let mut rows = Vec::from_iter(rows);
    rows.sort_by_key(|row| only_watches(&counts(row)));

    let busiest = rows.iter().map(|row| counts(row).requests).max().unwrap_or_default();
    let cells = |row: &ActivityRow| {
        let counts = counts(row);
        let slowest =
            if counts.timed == 0 { "–".into() } else { nanos(counts.latency_max_nanos) };
        let names = labels.iter().map(|(name, text)| Cell::name(name, name_or_dash(text(row))));
        Vec::from_iter(names.chain([
            Cell::number("Requests/s", window.rate(counts.requests)),
            Cell::meter(counts.requests as f64, busiest as f64),
            Cell::number("Writes/s", window.rate(counts.writes)),
            Cell::number("Events/s", window.rate(counts.events)),
            Cell::number("Received", window.bandwidth(counts.received_bytes)),
            Cell::number("Sent", window.bandwidth(counts.sent_bytes)),
            Cell::number("Mean", mean_latency(&counts)),
            Cell::number("Slowest", slowest),
        ]))
    };

    html! {
        section.card.traffic id=(subject) {
            header { h2 { "Busiest " (subject) } }
            @if rows.is_empty() { (empty("No requests.")) } @else { (table(rows.into_iter().map(cells))) }
        }
    }
}

/// Whether a row's traffic is mainly the events of other clients' writes.
const fn only_watches(counts: &ActivityCounts) -> bool {
    counts.writes == 0 && counts.events > 0 && counts.events >= counts.requests
}

fn slow_requests(requests: &[SlowRequest]) -> Markup {
    html! {
        section.card #slow {
            header { h2 { "Slow requests" } }
            @if requests.is_empty() {
                (empty("No request took longer than --warning-unary-request-duration."))
            } @else { (table(requests.iter().map(slow_request))) }
        }
    }
}

fn slow_request(request: &SlowRequest) -> Vec<Cell> {
    let method = html! {
        (name(&request.method))
        @if request.failed { " " span.badge.critical { "failed" } }
    };
    vec![
        Cell::text("Time (UTC)", timestamp((request.start_unix_nanos / 1_000_000) as i64)),
        Cell::text("Request", method),
        Cell::wide("Key", name_or_dash(&request.key)),
        Cell::text("Client", name_or_dash(&request.client)),
        Cell::name("User", name_or_dash(&request.user)),
        Cell::number("Took", html! { b { (nanos(request.took_nanos)) } }),
        Cell::text("Longest wait", longest_wait(request.waits.unwrap_or_default())),
    ]
}

/// The longest wait, with all waits as a tooltip.
fn longest_wait(waits: RequestWaits) -> Markup {
    let RequestWaits { queue_nanos, fsync_nanos, peers_nanos, apply_nanos, send_nanos } = waits;
    let waits = [
        (queue_nanos, "queue"),
        (fsync_nanos, "fsync"),
        (peers_nanos, "peers"),
        (apply_nanos, "apply"),
        (send_nanos, "send"),
    ];
    let all = waits.map(|(time, place)| format!("{place} {}", nanos(time))).join(", ");
    let (time, place) = waits.into_iter().max().unwrap_or_default();
    html! { span title=(all) { span.badge.warning { (place) } " " (nanos(time)) } }
}

fn lagging_watchers(activity: &ActivityResponse) -> Markup {
    html! {
        section.card #watchers {
            header {
                h2 { "Lagging watchers" }
                span.badge { (display::count(activity.lagging_watcher_count)) }
            }
            @if activity.lagging_watchers.is_empty() { (empty("All watchers are up to date.")) }
            @else { (table(activity.lagging_watchers.iter().map(lagging_watcher))) }
        }
    }
}

fn lagging_watcher(watcher: &LaggingWatcher) -> Vec<Cell> {
    let keys = html! {
        (name_or_dash(&watcher.key))
        @if !watcher.range_end.is_empty() {
            span.muted { " up to " } (name_or_dash(&watcher.range_end))
        }
    };
    vec![
        Cell::text("Client", name_or_dash(&watcher.client)),
        Cell::name("User", name_or_dash(&watcher.user)),
        Cell::wide("Keys", keys),
        Cell::number("Revisions behind", display::count(watcher.revisions_behind)),
        Cell::number("Queued", display::size(watcher.queued_bytes)),
    ]
}

fn watch_clients(rows: Result<&[WatchClient], &Refusal>) -> Markup {
    html! {
        section.card #watch-clients {
            header { h2 { "Clients with the most watchers" } }
            @match rows {
                Err(reason) => (empty(&format!("Unknown: {reason}."))),
                Ok([]) => (empty("No watchers.")),
                Ok(rows) => (table(rows.iter().map(watch_client))),
            }
        }
    }
}

fn watch_client(row: &WatchClient) -> Vec<Cell> {
    vec![
        Cell::text("Client", name_or_dash(&row.client)),
        Cell::name("User", name_or_dash(&row.user)),
        Cell::wide("Sample key", name_or_dash(&row.sample_key)),
        Cell::number("Watchers", display::count(row.watchers)),
    ]
}
