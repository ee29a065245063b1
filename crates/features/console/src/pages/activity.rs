//! Activity: every member's recent traffic, and for one member its traffic by client, user or prefix,
//! its slow requests and its watchers.

use std::time::Duration;

use doctor::collect::Refusal;
use futures_util::future::join_all;
use maud::{Markup, html};
use proto::oxetcd::v1::{
    ActivityCounts, ActivityResponse, ActivityRow, RequestWaits, SlowRequest, WatchClient,
};
use service::Caller;

use super::{Frame, Problem, members};
use crate::cluster::{Cluster, Contact};
use crate::reply::Reply;
use crate::widgets::{empty, meter, name, rate, timestamp};
use crate::{Source, link};

const ROWS_MAX: u32 = 15;

/// A column that names something: its heading, and its text in a row.
type Label = (&'static str, fn(&ActivityRow) -> &[u8]);

const CLIENT: Label = ("Client", |row| row.client.as_bytes());
const USER: Label = ("User", |row| row.user.as_bytes());
const PREFIX: Label = ("Prefix", |row| &row.prefix);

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
    let watchers = match selected {
        Some((member, Ok(_))) => Some(cluster.watch_clients(member, ROWS_MAX).await),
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
            @if let Ok(activity) = activity { (details(member, activity)) }
            @if let Some(rows) = watchers { (watch_clients(rows)) }
        }
    };
    Ok(frame.page("Activity", &content))
}

fn member_table(rows: &[(&Contact, &Result<ActivityResponse, Refusal>)], selected: u64) -> Markup {
    html! {
        section.card {
            table #members {
                thead {
                    tr {
                        th.wide { "Member" } th.number { "Requests/s" } th.number { "Writes/s" }
                        th.number { "Failed/s" } th.number { "Mean latency" } th.number { "Watchers" }
                    }
                }
                tbody {
                    @for (Contact { info, .. }, activity) in rows {
                        tr aria-current=[(info.id == selected).then_some("true")] {
                            @match activity {
                                Ok(it) => {
                                    @let url = format!("{}?member={:x}", link::ACTIVITY, info.id);
                                    td.wide { a href=(url) { (members::title(info)) } }
                                    td.number { (rate(members::per_second(it, |it| it.requests))) }
                                    td.number { (rate(members::per_second(it, |it| it.writes))) }
                                    td.number { (rate(members::per_second(it, |it| it.failed))) }
                                    td.number { (mean_latency(&it.total.unwrap_or_default())) }
                                    td.number { (display::count(it.watcher_count)) }
                                }
                                Err(reason) => td.wide colspan="6" {
                                    (members::title(info)) " " span.unknown { "unknown: " (reason) }
                                }
                            }
                        }
                    }
                }
            }
        }
    }
}

fn details(member: &Contact, activity: &ActivityResponse) -> Markup {
    let total = activity.total.unwrap_or_default();
    let window = Window(Duration::from_nanos(activity.window_nanos.max(1)));
    let has_users = activity.users.iter().any(|row| !row.user.is_empty());
    let clients: &[Label] = if has_users { &[CLIENT, USER, PREFIX] } else { &[CLIENT, PREFIX] };

    html! {
        div.heading {
            h2 { "The last " (display::duration(window.0)) " on " (members::title(&member.info)) }
        }
        dl.card.facts.totals {
            div { dt { "Requests" } dd { (window.rate(total.requests)) "/s" } }
            div { dt { "Writes" } dd { (window.rate(total.writes)) "/s" } }
            div { dt { "Failed" } dd { (window.rate(total.failed)) "/s" } }
            div { dt { "Received" } dd { (window.bandwidth(total.received_bytes)) } }
            div { dt { "Sent" } dd { (window.bandwidth(total.sent_bytes)) } }
            div { dt { "Mean latency" } dd { (mean_latency(&total)) } }
            div { dt { "Watchers" } dd { (display::count(activity.watcher_count)) } }
        }
        (traffic("clients", clients, &activity.clients, window))
        (traffic("prefixes", &[PREFIX, CLIENT], &activity.prefixes, window))
        @if has_users { (traffic("users", &[USER, PREFIX], &activity.users, window)) }
        (slow_requests(&activity.slow_requests))
        (lagging_watchers(activity))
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
    let busiest = rows.iter().map(|row| counts(row).requests).max().unwrap_or_default();
    html! {
        section.card id=(subject) {
            header { h2 { "Busiest " (subject) } }
            @if rows.is_empty() { (empty("No requests.")) } @else {
                table.traffic {
                    thead {
                        tr {
                            @for (heading, _) in labels { th { (heading) } }
                            th.number { "Requests/s" } td.share {} th.number { "Writes/s" }
                            th.number { "Received" } th.number { "Sent" }
                            th.number { "Mean" } th.number { "Slowest" }
                        }
                    }
                    tbody {
                        @for row in rows {
                            @let counts = counts(row);
                            tr {
                                @for (_, text) in labels { td { (name_or_dash(text(row))) } }
                                td.number { (window.rate(counts.requests)) }
                                td { (meter(counts.requests as f64, busiest as f64)) }
                                td.number { (window.rate(counts.writes)) }
                                td.number { (window.bandwidth(counts.received_bytes)) }
                                td.number { (window.bandwidth(counts.sent_bytes)) }
                                td.number { (mean_latency(&counts)) }
                                td.number {
                                    @if counts.timed == 0 { "–" }
                                    @else { (nanos(counts.latency_max_nanos)) }
                                }
                            }
                        }
                    }
                }
            }
        }
    }
}

fn slow_requests(requests: &[SlowRequest]) -> Markup {
    html! {
        section.card #slow {
            header { h2 { "Slow requests" } }
            @if requests.is_empty() {
                (empty("No request took longer than --warning-unary-request-duration."))
            } @else {
                table {
                    thead {
                        tr {
                            th { "Time (UTC)" } th { "Request" } th.wide { "Key" } th { "Client" }
                            th { "User" } th.number { "Took" } th { "Longest wait" }
                        }
                    }
                    tbody {
                        @for request in requests {
                            tr {
                                td { (timestamp((request.start_unix_nanos / 1_000_000) as i64)) }
                                td {
                                    (name(&request.method))
                                    @if request.failed { " " span.badge.critical { "failed" } }
                                }
                                td.wide { (name_or_dash(&request.key)) }
                                td { (name_or_dash(&request.client)) }
                                td.user { (name_or_dash(&request.user)) }
                                td.number { b { (nanos(request.took_nanos)) } }
                                td { (longest_wait(request.waits.unwrap_or_default())) }
                            }
                        }
                    }
                }
            }
        }
    }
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
            @if activity.lagging_watchers.is_empty() {
                (empty("All watchers are up to date."))
            } @else {
                table {
                    thead {
                        tr {
                            th { "Client" } th { "User" } th.wide { "Keys" }
                            th.number { "Revisions behind" } th.number { "Queued" }
                        }
                    }
                    tbody {
                        @for watcher in &activity.lagging_watchers {
                            tr {
                                td { (name_or_dash(&watcher.client)) }
                                td.user { (name_or_dash(&watcher.user)) }
                                td.wide {
                                    (name_or_dash(&watcher.key))
                                    @if !watcher.range_end.is_empty() {
                                        span.muted { " up to " } (name_or_dash(&watcher.range_end))
                                    }
                                }
                                td.number { (display::count(watcher.revisions_behind)) }
                                td.number { (display::size(watcher.queued_bytes)) }
                            }
                        }
                    }
                }
            }
        }
    }
}

fn watch_clients(rows: Result<Vec<WatchClient>, Refusal>) -> Markup {
    html! {
        section.card #watch-clients {
            header { h2 { "Clients with the most watchers" } }
            @match rows {
                Err(reason) => (empty(&format!("Unknown: {reason}."))),
                Ok(rows) if rows.is_empty() => (empty("No watchers.")),
                Ok(rows) => table {
                    thead {
                        tr {
                            th { "Client" } th { "User" } th.wide { "Sample key" }
                            th.number { "Watchers" }
                        }
                    }
                    tbody {
                        @for row in rows {
                            tr {
                                td { (name_or_dash(&row.client)) }
                                td.user { (name_or_dash(&row.user)) }
                                td.wide { (name_or_dash(&row.sample_key)) }
                                td.number { (display::count(row.watchers)) }
                            }
                        }
                    }
                }
            }
        }
    }
}
