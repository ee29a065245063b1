//! Keys: one page of the keys and prefixes directly below a prefix.

use bytes::Bytes;
use http::StatusCode;
use maud::{Markup, html};
use proto::error::Code;
use service::{Caller, Child, Children, Error};

use super::{Frame, Problem, Visitor};
use crate::Source;
use crate::link::{self, KEY_BYTES_MAX};
use crate::reply::Reply;
use crate::widgets::pager::Pager;
use crate::widgets::{breadcrumbs, empty, key_link, meter, name, parent};

const PAGE_ROWS: usize = 100;

pub(super) async fn serve(
    source: &impl Source,
    frame: &Frame<'_>,
    visitor: &Visitor,
) -> Result<Reply, Problem> {
    let query = frame.query();
    let typed = query.bytes("find");
    let prefix = match &typed {
        Some(typed) => unquoted(typed.clone()),
        None => query.bytes("prefix").unwrap_or_default(),
    };
    if prefix.len() > KEY_BYTES_MAX {
        let text = format!("The prefix has more than {KEY_BYTES_MAX} bytes.");
        return Err(Problem::new(StatusCode::URI_TOO_LONG, text));
    }

    let caller = &visitor.caller;
    let pager = Pager::new(query, "from");
    let page = source.children(caller, prefix.clone(), pager.from.clone(), PAGE_ROWS).await?;
    let deleted_at = match typed {
        Some(_) => deletion(source, caller, &prefix).await?,
        None => None,
    };
    let first_page = match &typed {
        Some(typed) => link::with_field(link::KEYS, "find", typed),
        None => link::keys(&prefix),
    };

    // The key that was typed has a note of its own.
    let deleted = page.deleted.iter().filter(|(key, _)| deleted_at.is_none() || *key != prefix);
    let deleted = Vec::from_iter(deleted);

    let content = html! {
        div.heading {
            div {
                h1 { "Keys" }
                p #count {
                    (display::count(page.keys)) (if page.keys == 1 { " key" } else { " keys" })
                    @if !visitor.user.is_root { " that you may read" }
                    @if !prefix.is_empty() { " with this prefix" }
                    ", at revision " (page.revision)
                }
            }
            form.find action=(link::KEYS) role="search" {
                input #find name="find" value=(query.text("find")) aria-label="Key or prefix"
                    spellcheck="false" autocapitalize="none"
                    placeholder=r#"Key or prefix, such as /app/ or "a\x00""#;
                button { "Find" }
            }
        }
        section.card {
            header { (breadcrumbs(&prefix)) }
            @if let Some(revision) = deleted_at {
                p.note #deleted {
                    "The key " span.key { (name(&prefix)) } " was deleted at revision " (revision) ". "
                    a href=(link::key(link::KEY, &prefix, 0)) { "Show its history" }
                }
            }
            @if !page.children.is_empty() { (table(&prefix, &page)) }
            @else if !deleted.is_empty() { (deleted_table(&prefix, &deleted)) }
            @else if deleted_at.is_none() { (empty("No keys here.")) }
            (pager.links(&first_page, page.next.as_deref()))
        }
    };
    Ok(frame.page("Keys", &content))
}

/// The revision at which a key was deleted, if that is its last change and the caller may know.
async fn deletion(
    source: &impl Source,
    caller: &Caller,
    key: &Bytes,
) -> Result<Option<i64>, Error> {
    let history = match source.history(caller, key.clone(), 0, 1).await {
        // The caller may still read some of the keys that have this prefix.
        Err(error) if error.code == Code::PermissionDenied => return Ok(None),
        history => history?,
    };
    Ok(history.revisions.first().filter(|last| last.is_deletion).map(|last| last.revision))
}

/// A keyboard cannot type every byte, so text in quotes is read with Go's escapes.
fn unquoted(typed: Bytes) -> Bytes {
    match go_format::unquote(&typed) {
        Some((key, [])) if typed.starts_with(b"\"") => key.into(),
        _ => typed,
    }
}

fn table(prefix: &[u8], page: &Children) -> Markup {
    let likely_bytes = |child: &Child| child.estimate.unwrap_or(child.bytes);
    let largest = page.children.iter().map(likely_bytes).max().unwrap_or_default();
    html! {
        table #keys {
            thead {
                tr { th.wide { "Name" } th.number { "Keys" } th.number { "Value size" } td.share {} }
            }
            tbody {
                @for child in &page.children {
                    tr {
                        td.wide { (child_link(parent(prefix).len(), child)) }
                        td.number { @if child.is_prefix { (display::count(child.keys)) } }
                        td.number { (size(child)) }
                        td.share { (meter(likely_bytes(child) as f64, largest as f64)) }
                    }
                }
            }
        }
        @if page.children.iter().any(|child| child.estimate.is_some()) {
            p.note #sampled {
                "Only a sample of the largest prefixes was read. "
                code { "etcdctl space" } " measures all keys."
            }
        }
    }
}

/// A sample can miss the few values that hold most bytes, so only its sum is certain. The estimate
/// is added where that sum says little.
fn size(child: &Child) -> Markup {
    html! {
        @if child.estimate.is_some() { "at least " }
        (display::size(child.bytes))
        @if let Some(estimate) = child.estimate.filter(|estimate| *estimate > 2 * child.bytes) {
            div.muted { "perhaps " (display::size(estimate)) }
        }
    }
}

/// The deleted keys of a prefix that has no others, each with the revision of its deletion.
fn deleted_table(prefix: &[u8], deleted: &[&(Bytes, i64)]) -> Markup {
    html! {
        p.note { "No keys here. These were deleted, and have a history until it is compacted." }
        table #deleted-keys {
            thead { tr { th.wide { "Name" } th.number { "Deleted at revision" } } }
            tbody {
                @for (key, revision) in deleted {
                    tr {
                        td.wide { (key_link(key, label(parent(prefix).len(), key))) }
                        td.number { (revision) }
                    }
                }
            }
        }
    }
}

/// A path without the `shared` bytes that the breadcrumbs show.
fn label(shared: usize, path: &[u8]) -> &[u8] {
    // The key that equals the prefix has no name of its own.
    path.get(shared..).filter(|rest| !rest.is_empty()).unwrap_or(path)
}

fn child_link(shared: usize, child: &Child) -> Markup {
    let path = &child.path[..];
    let label = label(shared, path);
    html! {
        @if child.is_prefix && path.len() <= KEY_BYTES_MAX {
            a.key.prefix href=(link::keys(path)) { (name(label)) }
        } @else {
            (key_link(path, label))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_quoted_string_is_unquoted() {
        assert_eq!(unquoted(Bytes::from(r#""a\x00\xff""#)), b"a\0\xff"[..]);
        for typed in [r"a\x00", r#""a"b"#, "\"a", "'a'"] {
            assert_eq!(unquoted(Bytes::from(typed)), typed);
        }
    }
}
