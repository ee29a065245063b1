//! Leases: the list, and one lease with its keys.

use std::time::Duration;

use futures_util::future::join_all;
use http::StatusCode;
use maud::{Markup, html};
use service::Caller;
use tokio::time::{Instant, timeout_at};

use super::{Frame, Problem, Visitor};
use crate::reply::Reply;
use crate::widgets::pager::{Page, Pager};
use crate::widgets::table::{Cell, table};
use crate::widgets::{empty, key_link, or_unknown};
use crate::{Lease, Source, link};

const LEASE_ROWS: usize = 50;
const KEY_ROWS: usize = 100;
/// The wait for a page's remaining TTLs, which a follower requests from the leader.
const TTL_TIMEOUT: Duration = Duration::from_secs(5);
const TTL_REQUESTS_MAX: usize = 10;

pub(super) async fn list(
    source: &impl Source,
    frame: &Frame<'_>,
    visitor: &Visitor,
) -> Result<Reply, Problem> {
    let pager = Pager::new(frame.query(), "from");
    let from = if pager.from.is_empty() { i64::MIN } else { id_field(frame, "from")? };
    let (count, leases) = source.leases(&visitor.caller, from, LEASE_ROWS + 1).await?;
    let Page { rows: leases, next } = Page::first(&leases, LEASE_ROWS);
    let next = next.map(|lease| format!("{:x}", lease.id));
    let ttls = remaining(source, &visitor.caller, leases).await;

    let content = html! {
        div.heading {
            div {
                h1 { "Leases" }
                p #count {
                    (display::count(count as u64)) (if count == 1 { " lease" } else { " leases" })
                    @if !visitor.user.is_root { " whose keys you may read" }
                }
            }
        }
        section.card #leases {
            @if leases.is_empty() { (empty("No leases here.")) }
            @else { (table(leases.iter().zip(&ttls).map(|(lease, ttl)| row(lease, *ttl)))) }
            @if ttls.contains(&None) { (no_ttl_note()) }
            (pager.links(link::LEASES, next.as_deref().map(str::as_bytes)))
        }
    };
    Ok(frame.page("Leases", &content))
}

fn row(lease: &Lease, ttl: Option<i64>) -> Vec<Cell> {
    let id = html! { a.key href=(link::lease(lease.id)) { (format!("{:016x}", lease.id)) } };
    let first_key = lease.keys.first().map(|key| key_link(key, key));
    vec![
        Cell::text("ID", id),
        Cell::number("Granted TTL", seconds(Some(lease.granted_ttl))),
        Cell::number("Remaining", seconds(ttl)),
        Cell::meter(ttl.unwrap_or(0) as f64, lease.granted_ttl as f64),
        Cell::number("Keys", display::count(lease.key_count as u64)),
        Cell::wide("First key", first_key.unwrap_or_else(|| html! { span.muted { "none" } })),
    ]
}

pub(super) async fn one(
    source: &impl Source,
    frame: &Frame<'_>,
    caller: &Caller,
) -> Result<Reply, Problem> {
    let id = id_field(frame, "id")?;
    let pager = Pager::new(frame.query(), "from");
    let lease = source.lease(caller, id, pager.from.clone(), KEY_ROWS + 1).await?;
    let lease = lease.ok_or_else(|| {
        Problem::new(StatusCode::NOT_FOUND, "The lease has expired, was revoked, or never existed.")
    })?;
    let Page { rows: keys, next } = Page::first(&lease.keys, KEY_ROWS);
    let ttl = remaining(source, caller, std::slice::from_ref(&lease)).await[0];

    let content = html! {
        nav.crumbs { a href=(link::LEASES) { "All leases" } }
        div.heading { h1 { "Lease " (format!("{id:016x}")) } }
        dl.card.facts.totals {
            div { dt { "Granted TTL" } dd { (seconds(Some(lease.granted_ttl))) } }
            div { dt { "Remaining" } dd #remaining { (seconds(ttl)) } }
            div { dt { "Keys" } dd { (display::count(lease.key_count as u64)) } }
        }
        section.card {
            header { h2 { "Attached keys" } }
            @if keys.is_empty() { (empty("No keys here.")) } @else {
                table #keys {
                    tbody { @for key in keys { tr { td.wide { (key_link(key, key)) } } } }
                }
            }
            @if ttl.is_none() { (no_ttl_note()) }
            (pager.links(&link::lease(id), next.map(|key| &key[..])))
        }
    };
    Ok(frame.page("Lease", &content))
}

fn id_field(frame: &Frame<'_>, field: &str) -> Result<i64, Problem> {
    let id = u64::from_str_radix(&frame.query().text(field), 16).map_err(|_| {
        let reason = format!("The URL's {field} is not a hexadecimal lease ID.");
        Problem::new(StatusCode::BAD_REQUEST, reason)
    })?;
    Ok(id.cast_signed())
}

/// Each lease's remaining seconds, if the leader supplies them in time.
async fn remaining(source: &impl Source, caller: &Caller, leases: &[Lease]) -> Vec<Option<i64>> {
    let deadline = Instant::now() + TTL_TIMEOUT;
    let mut ttls = Vec::new();
    for batch in leases.chunks(TTL_REQUESTS_MAX) {
        let requests = batch.iter().map(|it| timeout_at(deadline, source.remaining(caller, it.id)));
        ttls.extend(join_all(requests).await.into_iter().map(|ttl| ttl.ok()?.ok()));
    }
    ttls
}

fn seconds(ttl: Option<i64>) -> Markup {
    or_unknown(ttl.map(|ttl| match u64::try_from(ttl) {
        Ok(ttl) => display::duration(Duration::from_secs(ttl)),
        Err(_) => "expired".to_owned(),
    }))
}

fn no_ttl_note() -> Markup {
    html! { p.note { "Only the leader knows the remaining time, and only a voter can request it." } }
}
