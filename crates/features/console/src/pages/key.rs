//! One key: a revision's value, its change from the revision before, and the key's history.

use audit::{Authors, author_name, author_time};
use bytes::Bytes;
use doctor::collect::Refusal;
use http::StatusCode;
use kubernetes::{Secrets, may_be_secret};
use maud::{Markup, html};
use service::{Caller, KeyHistory, KeyRevision};

use super::{Frame, Problem, Visitor};
use crate::cluster::Cluster;
use crate::reply::{self, Reply};
use crate::widgets::{breadcrumbs, empty, parent, value};
use crate::{Source, link};

const HISTORY_ROWS: usize = 20;
const TITLE_CHARS_MAX: usize = 1000;

/// The revision that the URL selects.
struct Selected {
    key: Bytes,
    entry: KeyRevision,
    /// `None` for a deletion.
    value: Option<Bytes>,
    /// The revision before, if it has a value.
    previous: Option<(i64, Bytes)>,
}

pub(super) async fn serve(
    source: &impl Source,
    frame: &Frame<'_>,
    visitor: &Visitor,
) -> Result<Reply, Problem> {
    let caller = &visitor.caller;
    let selected = select(source, frame, caller).await?;
    let newest = revision_field(frame, "history")?;
    let history = source.history(caller, selected.key.clone(), newest, HISTORY_ROWS).await?;
    let latest = source.history(caller, selected.key.clone(), 0, 1).await?.revisions.pop();
    let authors = if visitor.user.is_root { authors(source, caller, &history).await } else { None };

    let Selected { key, entry, value, previous } = &selected;
    let is_requested = frame.query().text("secret") == "show";
    let secrets = if is_requested { Secrets::Shown } else { Secrets::Hidden };
    let change = match (previous, value) {
        (Some((revision, old)), Some(new)) => {
            value::diff(old, new, secrets).map(|diff| (revision, diff))
        }
        _ => None,
    };

    let content = html! {
        (frame.login_notice(authors.iter().flat_map(|found| &found.gaps)))
        (breadcrumbs(parent(key)))
        div.heading { h1.key { (display::line(key, TITLE_CHARS_MAX)) } }
        (age_notice(key, entry, latest))
        div.split {
            div.stack {
                (value_card(key, entry, value.as_deref(), secrets))
                @if let Some((revision, diff)) = change {
                    section.card { header { h2 { "Change from revision " (revision) } } (diff) }
                }
            }
            (history_card(&selected, &history, newest, authors.as_ref()))
        }
    };
    Ok(frame.page("Key", &content))
}

pub(super) async fn download(
    source: &impl Source,
    frame: &Frame<'_>,
    caller: &Caller,
) -> Result<Reply, Problem> {
    select(source, frame, caller).await?.value.map(reply::download).ok_or_else(missing)
}

/// The result of searching the members' audit files.
#[derive(Default)]
struct Attribution {
    authors: Authors,
    /// The members that were not searched, each with the reason.
    gaps: Vec<Refusal>,
}

/// `None` if this member has no audit log.
async fn authors(
    source: &impl Source,
    caller: &Caller,
    history: &KeyHistory,
) -> Option<Attribution> {
    let revisions = Vec::from_iter(history.revisions.iter().map(|entry| entry.revision));
    let local = match source.authors(caller, revisions.clone()).await {
        Ok(local) if !local.enabled => return None,
        Ok(local) => Ok(local.authors),
        Err(error) => Err(format!("this member: {}", display::name(&*error.message)).into()),
    };
    let mut results = vec![local];
    if let Ok(cluster) = Cluster::contact(source, caller).await {
        results.extend(cluster.remote_authors(&revisions).await);
    }

    let mut found = Attribution::default();
    for result in results {
        match result {
            Ok(authors) => found.authors.add(authors),
            Err(gap) => found.gaps.push(gap),
        }
    }
    Some(found)
}

fn missing() -> Problem {
    Problem::new(StatusCode::NOT_FOUND, "The key does not exist, or the revision was compacted.")
}

/// 0 if the field is missing.
fn revision_field(frame: &Frame<'_>, field: &str) -> Result<i64, Problem> {
    let text = frame.query().text(field);
    match text.parse() {
        Ok(revision) if revision >= 0 => Ok(revision),
        _ if text.is_empty() => Ok(0),
        _ => {
            let reason = format!("The URL's {field} is not a revision number.");
            Err(Problem::new(StatusCode::BAD_REQUEST, reason))
        }
    }
}

async fn select(
    source: &impl Source,
    frame: &Frame<'_>,
    caller: &Caller,
) -> Result<Selected, Problem> {
    let key = frame.query().bytes("key").filter(|key| !key.is_empty()).ok_or_else(missing)?;
    let history =
        source.history(caller, key.clone(), revision_field(frame, "revision")?, 2).await?;

    let mut values = Vec::new();
    for entry in history.revisions.iter().take_while(|entry| !entry.is_deletion) {
        // The oldest value may have survived a compaction, and is then read at that revision.
        let revision = entry.revision.max(history.compact_revision);
        let found = source.get(caller, key.clone(), revision).await?;
        let Some(found) = found.filter(|found| found.mod_revision == entry.revision) else { break };
        values.push((entry.revision, found.value));
    }

    let mut values = values.into_iter();
    let value = values.next().map(|(_, value)| value);
    let entry = history.revisions.into_iter().next().ok_or_else(missing)?;
    if !entry.is_deletion && value.is_none() {
        return Err(missing());
    }
    Ok(Selected { key, entry, value, previous: values.next() })
}

/// Says so if `entry` is not the key's `latest` change. That is `None` if a compaction has just
/// removed the deleted key.
fn age_notice(key: &[u8], entry: &KeyRevision, latest: Option<KeyRevision>) -> Markup {
    let url = link::key(link::KEY, key, 0);
    html! {
        @if let Some(latest) = latest.filter(|latest| latest.revision > entry.revision) {
            p.notice #old role="status" {
                "This is an old revision. "
                @if latest.is_deletion {
                    "The key was deleted at revision " a href=(url) { (latest.revision) } "."
                } @else {
                    "The current value is at revision " a href=(url) { (latest.revision) } "."
                }
            }
        }
    }
}

fn value_card(key: &[u8], entry: &KeyRevision, value: Option<&[u8]>, secrets: Secrets) -> Markup {
    html! {
        section.card {
            header {
                h2 { "Value at revision " (entry.revision) }
                @if let Some(value) = value {
                    (value::object_badges(value))
                    span.end {}
                    @if may_be_secret(value) { (secret_switch(key, entry.revision, secrets)) }
                    a.button href=(link::key(link::DOWNLOAD, key, entry.revision)) { "Download" }
                }
            }
            @if let Some(value) = value {
                dl.facts {
                    div { dt { "Size" } dd { (display::size(entry.value_bytes)) } }
                    div { dt { "Version" } dd { (entry.version) } }
                    div { dt { "Created at revision" } dd { (entry.create_revision) } }
                    div {
                        dt { "Lease" }
                        dd {
                            @if entry.lease == 0 { "none" } @else {
                                a #lease href=(link::lease(entry.lease)) { (format!("{:x}", entry.lease)) }
                            }
                        }
                    }
                }
                (value::value(value, secrets))
            } @else {
                (empty("The key was deleted at this revision."))
            }
        }
    }
}

/// The link that shows or hides a secret's data. No other link keeps that choice, so the next page
/// hides the data again.
fn secret_switch(key: &[u8], revision: i64, secrets: Secrets) -> Markup {
    let url = link::key(link::KEY, key, revision);
    html! {
        @if secrets == Secrets::Shown { a.button.on #secret href=(url) { "Hide the data" } }
        @else { a.button #secret href={ (url) "&secret=show" } { "Show the data" } }
    }
}

/// `newest` is the revision at which this page of the history begins; 0 for the first page.
fn history_card(
    selected: &Selected,
    history: &KeyHistory,
    newest: i64,
    authors: Option<&Attribution>,
) -> Markup {
    let url = |revision: i64, newest: i64| {
        let url = link::key(link::KEY, &selected.key, revision);
        if newest == 0 { url } else { format!("{url}&history={newest}") }
    };
    html! {
        section.card {
            header { h2 { "History" } }
            table #history {
                thead { tr { th { "Revision" } th.number { "Version" } th.number { "Size" } } }
                tbody {
                    @for entry in &history.revisions {
                        @let is_selected = entry.revision == selected.entry.revision;
                        tr aria-current=[is_selected.then_some("true")] {
                            td { a href=(url(entry.revision, newest)) { (entry.revision) } }
                            @if entry.is_deletion {
                                td.number colspan="2" { span.badge.critical { "deleted" } }
                            } @else {
                                td.number { (entry.version) }
                                td.number { (display::size(entry.value_bytes)) }
                            }
                        }
                        @if let Some(found) = authors {
                            tr.author aria-current=[is_selected.then_some("true")] {
                                td.muted colspan="3" {
                                    @if let Some(author) = found.authors.get(entry.revision) {
                                        "by " (author_name(author)) br; (author_time(author))
                                    } @else { "by unknown" }
                                }
                            }
                        }
                    }
                }
            }
            @for gap in authors.iter().flat_map(|found| &found.gaps) {
                p.note.muted { "Cannot search the audit log of " (gap) }
            }
            @if history.next.is_none() && history.compact_revision > 0 {
                p.note { "The history is compacted up to revision " (history.compact_revision) "." }
            }
            @if newest != 0 || history.next.is_some() {
                footer {
                    @if newest != 0 { a.button href=(url(0, 0)) { "Newest" } }
                    @if let Some(next) = history.next {
                        a.button rel="next" href=(url(next, next)) { "Older" }
                    }
                }
            }
        }
    }
}
