//! Reads a saved store. As in Go, missing fields are empty and unknown fields are ignored.
//!
//! serde recurses and so limits nesting. The tree is therefore read with an explicit stack, and
//! serde reads only the flat values in it.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use crate::error::Malformed;
use crate::event::{Action, Event, Node};
use crate::history::{EVENTS_MAX, History};
use crate::stats::Stats;
use crate::store::Store;
use crate::tree::Entry;

#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct SavedHub {
    event_history: SavedHistory,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct SavedHistory {
    queue: SavedQueue,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct SavedQueue {
    events: Option<Vec<Option<SavedEvent>>>,
    front: usize,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct SavedEvent {
    action: Action,
    node: SavedNode,
    prev_node: Option<SavedNode>,
    #[serde(default)]
    refresh: bool,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "camelCase", default)]
struct SavedNode {
    key: String,
    value: Option<String>,
    dir: bool,
    expiration: Option<String>,
    ttl: i64,
    modified_index: u64,
    created_index: u64,
}

impl Store {
    /// Decodes the data of a raft snapshot. Empty data is an empty store.
    ///
    /// # Errors
    /// If the data is not the JSON of a store.
    pub fn load(json: &[u8]) -> Result<Self, Malformed> {
        if json.is_empty() {
            return Ok(Self::new());
        }

        let mut reader = Reader { json, at: 0, is_first: true };
        let mut root = Entry::default();
        let mut index = 0;
        let mut hub = SavedHub::default();
        let mut stats = Stats::default();
        let is_object = reader.open()?;
        while is_object && let Some(name) = reader.name()? {
            match name.as_str() {
                "Root" => root = reader.tree()?,
                "WatcherHub" => hub = reader.value()?,
                "CurrentIndex" => index = reader.value()?,
                "Stats" => stats = reader.value()?,
                _ => reader.skip()?,
            }
        }

        if !reader.rest().is_empty() {
            return Err(reader.unexpected());
        }
        Ok(Self::of_parts(root, index, hub.event_history.queue.into_history()?, stats))
    }
}

impl SavedQueue {
    fn into_history(self) -> Result<History, Malformed> {
        let mut slots = self.events.unwrap_or_default();
        let front = self.front.min(slots.len());
        // Go saves the history as a ring buffer, whose oldest event is at `front`.
        slots.rotate_left(front);

        let mut history = History { front: front % EVENTS_MAX, ..History::default() };
        for SavedEvent { action, node, prev_node, refresh } in slots.into_iter().flatten() {
            let node = node.into_node()?;
            let prev_node = prev_node.map(SavedNode::into_node);
            let prev_node = prev_node.transpose()?;
            history.push(Arc::new(Event { action, node, prev_node, etcd_index: 0, refresh }));
        }
        Ok(history)
    }
}

impl SavedNode {
    fn into_node(self) -> Result<Node, Malformed> {
        let Self { key, value, dir, expiration, ttl, modified_index, created_index } = self;
        let value = value.map(Arc::from);
        let expiration = parse_time(expiration)?;
        let nodes = Vec::new();
        Ok(Node { key, value, dir, expiration, ttl, nodes, modified_index, created_index })
    }
}

/// Parses a time in any zone. Go's zero time is `None`.
fn parse_time(text: Option<String>) -> Result<Option<i64>, Malformed> {
    let Some(text) = text else { return Ok(None) };
    let time =
        OffsetDateTime::parse(&text, &Rfc3339).map_err(|_| Malformed::new("a time", text))?;
    let nanos = time.unix_timestamp_nanos().clamp(i64::MIN.into(), i64::MAX.into());
    Ok((time.year() > 1).then_some(nanos as i64))
}

struct Reader<'a> {
    json: &'a [u8],
    at: usize,
    /// The last token opened an object, so no comma is due.
    is_first: bool,
}

/// A node whose object is being read.
struct OpenNode {
    name: String,
    entry: Entry,
    /// The reader is inside the node's `Children`.
    is_in_children: bool,
}

impl Reader<'_> {
    /// Reads the root node with all its descendants.
    fn tree(&mut self) -> Result<Entry, Malformed> {
        let begin = |name| OpenNode { name, entry: Entry::default(), is_in_children: false };
        if !self.open()? {
            return Ok(Entry::default());
        }

        let mut node = begin(String::new());
        let mut ancestors = Vec::new();
        loop {
            // Inside `Children`, a name starts a child. Elsewhere it is a field of the node. `None`
            // is a closing brace.
            match (self.name()?, node.is_in_children) {
                (Some(name), true) => {
                    if matches!(name.as_str(), "" | "." | "..") || name.contains('/') {
                        return Err(Malformed::new("the name of a node", format!("{name:?}")));
                    }
                    if !self.open()? {
                        return Err(self.unexpected());
                    }
                    ancestors.push(std::mem::replace(&mut node, begin(name)));
                }
                (None, true) => node.is_in_children = false,
                (Some(field), false) => self.field(&field, &mut node)?,
                (None, false) => {
                    let Some(parent) = ancestors.pop() else {
                        return Ok(node.entry);
                    };
                    let child = std::mem::replace(&mut node, parent);
                    node.entry.children.get_or_insert_default().insert(child.name, child.entry);
                }
            }
        }
    }

    fn field(&mut self, name: &str, node: &mut OpenNode) -> Result<(), Malformed> {
        let entry = &mut node.entry;
        match name {
            "CreatedIndex" => entry.created = self.value()?,
            "ModifiedIndex" => entry.modified = self.value()?,
            "ExpireTime" => entry.expiration = parse_time(self.value()?)?,
            "Value" => entry.value = self.value::<String>()?.into(),
            "Children" => {
                node.is_in_children = self.open()?;
                entry.children = node.is_in_children.then(BTreeMap::new);
            }
            _ => self.skip()?,
        }
        Ok(())
    }

    /// Reads the start of an object, or `null`, for which it returns `false`.
    fn open(&mut self) -> Result<bool, Malformed> {
        self.is_first = self.take(b"{");
        if self.is_first || self.take(b"null") { Ok(self.is_first) } else { Err(self.unexpected()) }
    }

    /// Reads the name of the next field, or the end of the object.
    fn name(&mut self) -> Result<Option<String>, Malformed> {
        let is_first = std::mem::take(&mut self.is_first);
        if self.take(b"}") {
            return Ok(None);
        }
        if !(is_first || self.take(b",")) || !self.rest().starts_with(b"\"") {
            return Err(self.unexpected());
        }
        let name = self.value()?;
        if self.take(b":") { Ok(Some(name)) } else { Err(self.unexpected()) }
    }

    /// Reads a value with serde. `null` is the default value.
    fn value<T: DeserializeOwned + Default>(&mut self) -> Result<T, Malformed> {
        let mut values = serde_json::Deserializer::from_slice(self.rest()).into_iter::<Option<T>>();
        let value = values.next();
        let length = values.byte_offset();
        let value = value.ok_or_else(|| self.unexpected())?.map_err(|error| {
            Malformed::new("a v2 store", format!("{error} of the value at byte {}", self.at))
        })?;
        self.at += length;
        Ok(value.unwrap_or_default())
    }

    fn skip(&mut self) -> Result<(), Malformed> {
        self.value::<IgnoredAny>().map(drop)
    }

    fn take(&mut self, token: &[u8]) -> bool {
        let is_next = self.rest().starts_with(token);
        if is_next {
            self.at += token.len();
        }
        is_next
    }

    /// Skips white space and returns the unread input.
    fn rest(&mut self) -> &[u8] {
        let rest = self.json[self.at..].trim_ascii_start();
        self.at = self.json.len() - rest.len();
        rest
    }

    fn unexpected(&self) -> Malformed {
        let what = if self.at == self.json.len() { "EOF" } else { "an unexpected character" };
        Malformed::new("a v2 store", format!("{what} at byte {}", self.at))
    }
}
