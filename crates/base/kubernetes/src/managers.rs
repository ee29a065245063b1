//! Finds the writer of an object in its `managedFields`. A manager's name is the client's own claim.
//!
//! An entry's time is that of the last write that set one of its fields. A write that only removes
//! a field, or marks the object, sets no time, and `kubectl scale` adds an entry without one. All of
//! them can take a field from another entry, so a change of its fields alone shows no writer.

use serde::Deserialize;
use serde_json::Value as Json;

use crate::metadata::{parse_time, string_of, time_of};
use crate::wire::{self, Fields, Value};
use crate::{DeletionMarkers, Encoding, Object};

/// What is known about the value before a revision.
#[derive(Clone, Copy)]
pub enum Previous<'a> {
    /// The revision has created the object.
    Missing,
    /// It is compacted, or was not read.
    Unknown,
    /// The stored bytes.
    Value(&'a [u8]),
}

struct Entry {
    manager: String,
    operation: String,
    subresource: String,
    /// Seconds since 1970.
    time: Option<i64>,
    /// The size of the list of its fields.
    field_bytes: usize,
}

impl Entry {
    fn is_version_of(&self, other: &Self) -> bool {
        self.manager == other.manager
            && self.operation == other.operation
            && self.subresource == other.subresource
    }
}

/// The manager of the newest entry. It is an estimate of the last writer.
#[must_use]
pub fn newest_manager(value: &[u8]) -> Option<String> {
    newest(entries::<serde::de::IgnoredAny>(value, |_| 0)?.iter())
}

/// The manager that has written `value`, if its entry is new, has a new time, or has the revision's
/// own `time`, in seconds since 1970.
#[must_use]
pub fn writer(previous: Previous<'_>, value: &[u8], time: Option<i64>) -> Option<String> {
    let sized = |value| entries::<Json>(value, |fields| fields.to_string().len());
    let current = sized(value)?;
    let before = match previous {
        Previous::Missing => Some(Vec::new()),
        Previous::Unknown => None,
        Previous::Value(previous) => sized(previous),
    };
    let earlier = |entry: &Entry| before.iter().flatten().find(|it| it.is_version_of(entry));

    let has_changed = |entry: &&Entry| earlier(entry).is_none_or(|it| it.time != entry.time);
    if before.is_some() && current.iter().any(|entry| has_changed(&entry)) {
        return newest(current.iter().filter(has_changed));
    }

    // A second write within one second leaves the time as it is. But so does another client's
    // write that takes a field away, or that marks the object.
    let has_shrunk =
        |entry: &Entry| earlier(entry).is_some_and(|it| it.field_bytes > entry.field_bytes);
    let mut dated = current.iter().filter(|entry| time.is_some() && entry.time == time);
    let first = dated.next()?;
    let is_certain = dated.all(|entry| entry.manager == first.manager)
        && !current.iter().any(has_shrunk)
        && !DeletionMarkers::is_marked(value);
    newest(is_certain.then_some(first).into_iter())
}

/// Times have whole seconds. Within one, a status is written after its object.
fn newest<'a>(entries: impl Iterator<Item = &'a Entry>) -> Option<String> {
    let newest = entries.max_by_key(|entry| (entry.time, !entry.subresource.is_empty()))?;
    Some(newest.manager.clone()).filter(|manager| !manager.is_empty())
}

/// `None` unless the value is a readable object. `size` measures an entry's fields in JSON.
fn entries<F>(value: &[u8], size: fn(&F) -> usize) -> Option<Vec<Entry>>
where
    F: serde::de::DeserializeOwned,
{
    // `Object::parse` would read JSON a second time.
    if value.starts_with(b"{") {
        return json_entries(value, size);
    }
    let object = Object::parse(value)?;
    if object.encoding == Encoding::Json {
        return json_entries(object.body, size);
    }

    // The field numbers are those in `schema`.
    let entries = Fields(wire::bytes_of(object.body, 1)?).filter_map(|field| match field {
        (17, Value::Bytes(entry)) => Some(Entry {
            manager: string_of(entry, 1),
            operation: string_of(entry, 2),
            subresource: string_of(entry, 8),
            time: time_of(entry, 4),
            field_bytes: wire::bytes_of(entry, 7).unwrap_or_default().len(),
        }),
        _ => None,
    });
    Some(entries.collect())
}

fn json_entries<F>(json: &[u8], size: fn(&F) -> usize) -> Option<Vec<Entry>>
where
    F: serde::de::DeserializeOwned,
{
    let object: JsonObject<F> = serde_json::from_slice(json).ok()?;
    let entries = object.metadata.managed_fields.into_iter().flatten().map(|entry| Entry {
        time: entry.time.as_deref().and_then(parse_time),
        field_bytes: entry.fields_v1.as_ref().map_or(0, size),
        manager: entry.manager,
        operation: entry.operation,
        subresource: entry.subresource,
    });
    (!object.kind.is_empty()).then(|| entries.collect())
}

#[derive(Deserialize)]
struct JsonObject<F> {
    kind: String,
    metadata: JsonMetadata<F>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct JsonMetadata<F> {
    managed_fields: Option<Vec<JsonEntry<F>>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct JsonEntry<F> {
    #[serde(default)]
    manager: String,
    #[serde(default)]
    operation: String,
    #[serde(default)]
    subresource: String,
    time: Option<String>,
    fields_v1: Option<F>,
}
