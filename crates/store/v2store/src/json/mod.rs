//! Go etcd's JSON for events and for a saved store.

mod load;
mod save;

use serde::Serialize;

/// Serializes a flat value like Go, which also escapes some characters that are special in HTML.
pub(crate) fn compact(value: &impl Serialize) -> String {
    let plain = serde_json::to_string(value).expect("only strings, numbers and lists");
    go_format::json::html_escape(&plain)
}
