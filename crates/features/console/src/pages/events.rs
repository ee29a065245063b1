//! Events: the elections, compactions, alarms and membership changes that the member has seen.

use maud::{Markup, html};
use proto::oxetcd::v1::Event;
use proto::oxetcd::v1::event::Kind;
use service::Caller;

use super::{Frame, Problem};
use crate::Source;
use crate::reply::Reply;
use crate::widgets::{ago, empty, timestamp};

const TEXT_CHARS_MAX: usize = 400;

pub(super) async fn serve(
    source: &impl Source,
    frame: &Frame<'_>,
    caller: &Caller,
) -> Result<Reply, Problem> {
    let report = source.report(caller).await?;
    let is_compaction = |event: &Event| event.kind() == Kind::Compaction;
    let rows = report.events.chunk_by(|newer, older| is_compaction(newer) && is_compaction(older));

    let content = html! {
        div.heading {
            div {
                h1 { "Events" }
                p {
                    "What this member has seen since it started, newest first. "
                    "A full list drops the oldest events of its most frequent kind."
                }
            }
            (frame.refresh_switch())
        }
        section.card {
            @if report.events.is_empty() { (empty("No events yet.")) } @else {
                table #events {
                    thead {
                        tr { th { "Time (UTC)" } th { "Age" } th { "Kind" } th.wide { "Event" } }
                    }
                    tbody {
                        @for run in rows {
                            @let event = &run[0];
                            @let (label, tone) = badge(event.kind());
                            tr {
                                td { (timestamp(event.time_unix_ms)) }
                                td.muted { (ago(event.time_unix_ms, report.now_unix_ms)) }
                                td { span.badge.(tone) { (label) } }
                                td.wide {
                                    (display::line(&event.text, TEXT_CHARS_MAX)) (folded(&run[1..]))
                                }
                            }
                        }
                    }
                }
            }
        }
    };
    Ok(frame.page("Events", &content))
}

/// Stands for the earlier compactions that share a row with a newer one.
fn folded(earlier: &[Event]) -> Markup {
    html! {
        @if let Some(oldest) = earlier.last() {
            span.muted {
                ", after " (earlier.len()) " more since " (timestamp(oldest.time_unix_ms))
            }
        }
    }
}

/// The label and the style class of a kind.
const fn badge(kind: Kind) -> (&'static str, &'static str) {
    match kind {
        Kind::Start => ("Start", "good"),
        Kind::Election => ("Election", "warning"),
        Kind::Compaction => ("Compaction", ""),
        Kind::Defragmentation => ("Defragmentation", ""),
        Kind::Alarm => ("Alarm", "critical"),
        Kind::Membership => ("Membership", "accent"),
    }
}
