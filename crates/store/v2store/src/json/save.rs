//! Writes events and the store as JSON, byte for byte like Go etcd.

use go_format::json::{Encoder, push_string};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use crate::event::{Event, Node};
use crate::history::{EVENTS_MAX, History};
use crate::path;
use crate::store::Store;
use crate::tree::{Entry, Visit};

/// Go's zero time, which means that a node never expires.
const NO_EXPIRY: &str = "0001-01-01T00:00:00Z";

impl Store {
    /// Encodes the store as the data of a raft snapshot.
    #[must_use]
    pub fn save(&self) -> String {
        let mut out = Writer::default();
        out.open('{');
        out.name("Root");
        self.root.walk("/", |_, _| true, |visit, path, entry| out.entry(visit, path, entry));
        out.name("WatcherHub").open('{');
        out.name("EventHistory").history(&self.history);
        out.close('}');
        out.name("CurrentIndex").plain(self.index);
        out.name("Stats").plain(self.stats.to_json());
        out.name("CurrentVersion").plain(2);
        out.close('}');
        out.text
    }
}

impl Event {
    /// The body of a response, without a final newline. `prefix` is trimmed from every key.
    #[must_use]
    pub fn to_json(&self, prefix: &str) -> String {
        let mut out = Writer::default();
        out.event(self, prefix);
        out.text
    }
}

/// Appends JSON tokens, with a comma before each that follows a value.
#[derive(Default)]
struct Writer {
    text: String,
    follows_value: bool,
}

impl Writer {
    /// Writes a comma if the previous token was a value.
    fn separate(&mut self) {
        if self.follows_value {
            self.text.push(',');
        }
    }

    fn open(&mut self, bracket: char) {
        self.separate();
        self.text.push(bracket);
        self.follows_value = false;
    }

    fn close(&mut self, bracket: char) {
        self.text.push(bracket);
        self.follows_value = true;
    }

    fn name(&mut self, name: &str) -> &mut Self {
        self.string(name);
        self.text.push(':');
        self.follows_value = false;
        self
    }

    fn string(&mut self, value: &str) {
        self.separate();
        push_string(&mut self.text, value, Encoder::Standard);
        self.follows_value = true;
    }

    fn plain(&mut self, value: impl ToString) {
        self.separate();
        self.text.push_str(&value.to_string());
        self.follows_value = true;
    }

    /// Writes a field unless it is zero or false.
    fn optional<T: ToString + Default + PartialEq>(&mut self, name: &str, value: T) {
        if value != T::default() {
            self.name(name).plain(value);
        }
    }

    fn time(&mut self, nanos: Option<i64>) {
        let time = nanos.and_then(|at| OffsetDateTime::from_unix_timestamp_nanos(at.into()).ok());
        let text = time.and_then(|time| time.format(&Rfc3339).ok());
        self.string(text.as_deref().unwrap_or(NO_EXPIRY));
    }

    /// Writes the part of a tree entry that precedes or follows its children.
    fn entry(&mut self, visit: Visit, path: &str, entry: &Entry) {
        if visit == Visit::Leave {
            if entry.is_dir() {
                self.close('}');
            }
            return self.close('}');
        }

        if path != "/" {
            self.name(path::split(path).1);
        }
        self.open('{');
        self.name("Path").string(path);
        self.name("CreatedIndex").plain(entry.created);
        self.name("ModifiedIndex").plain(entry.modified);
        self.name("ExpireTime").time(entry.expiration);
        self.name("Value").string(&entry.value);
        self.name("Children");
        if entry.is_dir() { self.open('{') } else { self.plain("null") }
    }

    /// Writes the history as a ring buffer with all its slots.
    fn history(&mut self, history: &History) {
        let History { events, front } = history;
        self.open('{');
        self.name("Queue").open('{');
        self.name("Events").open('[');
        for slot in 0..EVENTS_MAX {
            match events.get((slot + EVENTS_MAX - front) % EVENTS_MAX) {
                Some(event) => self.event(event, ""),
                None => self.plain("null"),
            }
        }
        self.close(']');

        self.name("Size").plain(events.len());
        self.name("Front").plain(front);
        self.name("Back").plain((front + events.len()) % EVENTS_MAX);
        self.name("Capacity").plain(EVENTS_MAX);
        self.close('}');

        self.name("StartIndex").plain(history.start_index());
        self.name("LastIndex").plain(events.back().map_or(0, |event| event.index()));
        self.close('}');
    }

    fn event(&mut self, event: &Event, prefix: &str) {
        self.open('{');
        self.name("action").string(event.action.name());
        self.name("node").node(&event.node, prefix);
        if let Some(previous) = &event.prev_node {
            self.name("prevNode").node(previous, prefix);
        }
        self.optional("refresh", event.refresh);
        self.close('}');
    }

    fn node(&mut self, node: &Node, prefix: &str) {
        self.begin_node(node, prefix);
        // An explicit stack, because a listing can be too deep for recursion.
        let mut open = vec![(node, node.nodes.iter())];
        while let Some((node, children)) = open.last_mut() {
            if let Some(child) = children.next() {
                self.begin_node(child, prefix);
                open.push((child, child.nodes.iter()));
                continue;
            }

            if !node.nodes.is_empty() {
                self.close(']');
            }
            self.optional("modifiedIndex", node.modified_index);
            self.optional("createdIndex", node.created_index);
            self.close('}');
            open.pop();
        }
    }

    /// Writes the part of a node that precedes its children.
    fn begin_node(&mut self, node: &Node, prefix: &str) {
        self.open('{');
        let key = node.key.strip_prefix(prefix).unwrap_or(&node.key);
        if !key.is_empty() {
            self.name("key").string(key);
        }
        if let Some(value) = &node.value {
            self.name("value").string(value);
        }
        self.optional("dir", node.dir);
        if node.expiration.is_some() {
            self.name("expiration").time(node.expiration);
        }
        self.optional("ttl", node.ttl);

        if !node.nodes.is_empty() {
            self.name("nodes").open('[');
        }
    }
}
