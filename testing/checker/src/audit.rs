//! Compares audit logs with the watch history. Keys must be printable, and lines must omit none.

use std::collections::BTreeMap;

use bytes::Bytes;
use proto::mvccpb::Event;
use proto::mvccpb::event::EventType;
use serde_json::Value;
use types::KeyRange;

/// The lines of a cluster's audit logs that have a revision.
#[derive(Default)]
pub struct AuditedWrites(BTreeMap<i64, Line>);

struct Line {
    text: String,
    /// The type, the range and the number of the events of each write, in the order of execution.
    writes: Vec<(EventType, KeyRange, usize)>,
}

impl AuditedWrites {
    /// Adds a line of any member.
    ///
    /// # Errors
    /// If it is no JSON, repeats a revision, or reports a change without a revision.
    pub fn add(&mut self, text: &str) -> Result<(), String> {
        let line: Value = serde_json::from_str(text).map_err(|error| format!("{error}: {text}"))?;
        let writes =
            Vec::from_iter(line["keys"].as_array().into_iter().flatten().filter_map(write));
        let has_change = line["result"] == "ok" && writes.iter().any(|(_, _, count)| *count > 0);
        let revision = match (line["revision"].as_i64(), has_change) {
            (None, false) => return Ok(()),
            (Some(revision), true) => revision,
            (None, true) => return Err(format!("a line has a change but no revision: {text}")),
            (Some(_), false) => return Err(format!("a line has a revision but no change: {text}")),
        };
        match self.0.insert(revision, Line { text: text.to_owned(), writes }) {
            Some(other) => Err(format!("two lines have one revision: {text} {}", other.text)),
            None => Ok(()),
        }
    }

    /// The line of a revision.
    #[must_use]
    pub fn line(&self, revision: i64) -> Option<&str> {
        self.0.get(&revision).map(|line| &*line.text)
    }

    /// Compares the events of whole revisions with their lines. Returns how many had a line.
    ///
    /// # Errors
    /// If a line's writes are not exactly the events of its revision.
    pub fn check(&self, events: &[Event]) -> Result<u64, String> {
        let revision = |event: &Event| event.kv.as_ref().map_or(0, |kv| kv.mod_revision);
        let mut compared = 0;
        for events in events.chunk_by(|one, next| revision(one) == revision(next)) {
            let Some(Line { text, writes }) = self.0.get(&revision(&events[0])) else { continue };
            let mut rest = events.iter();
            let have_happened = writes.iter().all(|(kind, range, count)| {
                let fits = |event: &&Event| {
                    event.r#type() == *kind && event.kv.iter().any(|kv| range.contains(&kv.key))
                };
                *count > 0 && rest.by_ref().take(*count).filter(fits).count() == *count
            });
            if !have_happened || rest.next().is_some() {
                return Err(format!("a line differs from its events: {text} {events:?}"));
            }
            compared += 1;
        }
        Ok(compared)
    }
}

fn write(entry: &Value) -> Option<(EventType, KeyRange, usize)> {
    let kind = match entry["op"].as_str()? {
        "put" => EventType::Put,
        "delete" => EventType::Delete,
        _ => return None,
    };
    let [key, end] = ["key", "range_end"]
        .map(|name| Bytes::from(entry[name].as_str().unwrap_or_default().replace("\\x00", "\0")));
    Some((kind, KeyRange::parse(key, end), entry["deleted"].as_u64().unwrap_or(1) as usize))
}
