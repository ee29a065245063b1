//! The parts that pages are built from: formatted names, numbers and times, bars and breadcrumbs.

pub(crate) mod chart;
pub(crate) mod pager;
pub(crate) mod table;
pub(crate) mod value;

use std::time::Duration;

use maud::{Markup, html};
use time::OffsetDateTime;

use crate::link;

/// Breadcrumbs show only the last levels of a deeper prefix.
const CRUMBS_MAX: usize = 8;

/// A key, user or other untrusted name: cut, and with invisible characters spelled out.
pub(crate) fn name(bytes: impl AsRef<[u8]>) -> String {
    display::line(bytes, display::NAME_CHARS)
}

pub(crate) fn micros(micros: u64) -> String {
    display::duration(Duration::from_micros(micros))
}

/// Events per second, with a decimal only for small rates.
pub(crate) fn rate(rate: f64) -> String {
    let is_small = rate < 10.0 && rate.fract() != 0.0;
    if is_small { format!("{rate:.1}") } else { display::count(rate.round() as u64) }
}

/// The date and time in UTC.
pub(crate) fn timestamp(unix_ms: i64) -> String {
    let time = OffsetDateTime::from_unix_timestamp(unix_ms / 1000);
    let time = time.unwrap_or(OffsetDateTime::UNIX_EPOCH);
    format!("{} {:02}:{:02}:{:02}", time.date(), time.hour(), time.minute(), time.second())
}

pub(crate) fn ago(unix_ms: i64, now_ms: i64) -> String {
    match u64::try_from(now_ms.saturating_sub(unix_ms) / 1000) {
        Ok(0) | Err(_) => "just now".to_owned(),
        Ok(seconds) => format!("{} ago", display::duration(Duration::from_secs(seconds))),
    }
}

/// The width of a bar. Any part above zero is wide enough to be seen.
pub(crate) fn percent(part: f64, whole: f64) -> String {
    let percent = if part > 0.0 { (100.0 * part / whole).clamp(1.0, 100.0) } else { 0.0 };
    format!("{percent:.1}%")
}

/// A small bar beside a number in a table.
pub(crate) fn meter(part: f64, whole: f64) -> Markup {
    html! {
        svg.gauge.small aria-hidden="true" {
            rect.first width=(percent(part, whole)) height="100%" {}
        }
    }
}

/// Stands in for a table or a value that has no content.
pub(crate) fn empty(text: &str) -> Markup {
    html! { p.empty { (text) } }
}

/// A figure, or a placeholder if it could not be obtained.
pub(crate) fn or_unknown(figure: Option<String>) -> Markup {
    html! { @if let Some(figure) = figure { (figure) } @else { span.unknown { "unknown" } } }
}

/// A link to a key's page, if the key fits into one.
pub(crate) fn key_link(key: &[u8], label: &[u8]) -> Markup {
    html! {
        @if key.len() > link::KEY_BYTES_MAX {
            span.key { (name(label)) } " " span.badge { "name too long to open" }
        } @else {
            a.key.leaf href=(link::key(link::KEY, key, 0)) { (name(label)) }
        }
    }
}

/// The key up to and including its last `/`.
pub(crate) fn parent(key: &[u8]) -> &[u8] {
    &key[..key.iter().rposition(|byte| *byte == b'/').map_or(0, |slash| slash + 1)]
}

/// Links to each level of a prefix.
pub(crate) fn breadcrumbs(prefix: &[u8]) -> Markup {
    let mut end = 0;
    let levels = prefix.split_inclusive(|byte| *byte == b'/').map(|level| {
        end += level.len();
        (level, &prefix[..end])
    });
    let levels: Vec<_> = levels.collect();
    let hidden = levels.len().saturating_sub(CRUMBS_MAX);

    html! {
        nav.crumbs aria-label="Prefix" {
            a href=(link::KEYS) { "All keys" }
            @if hidden > 0 { span { "…" } }
            @for (level, path) in &levels[hidden..] {
                a.key href=(link::keys(path)) { (name(level)) }
            }
        }
    }
}
