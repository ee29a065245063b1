//! Replays a history of events to compute the keys and the hash that a server must have at a
//! revision.
//!
//! The model is independent of any server. The hash follows etcd's `HashKV`: CRC-32C over the
//! bucket name and the rows that remain after compaction, in order.
//!
//! Invariants: revisions never decrease; a put's version and create revision follow from the
//! earlier events.

use prost::Message as _;
use proto::mvccpb::{Event, KeyValue, event::EventType};
use std::collections::{BTreeMap, BTreeSet};

/// One row of the server's bucket `key`.
struct Row {
    key: Vec<u8>,
    /// `None` for a tombstone.
    kv: Option<KeyValue>,
}

/// The full history, except what compactions have removed.
#[derive(Default)]
pub struct Model {
    rows: BTreeMap<(i64, i64), Row>,
    live: BTreeMap<Vec<u8>, KeyValue>,
    last: (i64, i64),
}

impl Model {
    /// The latest revision with an event.
    pub const fn revision(&self) -> i64 {
        self.last.0
    }

    /// The keys that currently exist.
    pub const fn live(&self) -> &BTreeMap<Vec<u8>, KeyValue> {
        &self.live
    }

    /// Adds the next event.
    pub fn add(&mut self, event: &Event) -> Result<(), String> {
        let kv = event.kv.as_ref().ok_or("an event without a key")?;
        let (main, key) = (kv.mod_revision, kv.key.to_vec());
        if main < self.last.0 {
            return Err(format!("an event of revision {main} after {}", self.last.0));
        }
        let sub = if main == self.last.0 { self.last.1 + 1 } else { 0 };
        self.last = (main, sub);
        let before = self.live.get(&key);
        if event.r#type == EventType::Delete as i32 {
            if before.is_none() {
                return Err(format!("a deletion of a missing key: {event:?}"));
            }
            self.live.remove(&key);
            self.rows.insert((main, sub), Row { key, kv: None });
            return Ok(());
        }
        let version = before.map_or(1, |before| before.version + 1);
        let created = before.map_or(main, |before| before.create_revision);
        if (kv.version, kv.create_revision) != (version, created) {
            return Err(format!("version {version} created at {created} expected: {event:?}"));
        }
        self.live.insert(key.clone(), kv.clone());
        self.rows.insert((main, sub), Row { key, kv: Some(kv.clone()) });
        Ok(())
    }

    /// Removes the rows that a compaction at this revision removes.
    pub fn compact(&mut self, at: i64) {
        let kept = self.newest(at);
        self.rows.retain(|revision, _| revision.0 > at || kept.contains(revision));
    }

    /// The latest row of each key up to a revision, unless that row is a tombstone.
    fn newest(&self, at: i64) -> BTreeSet<(i64, i64)> {
        let mut newest = BTreeMap::new();
        for (revision, row) in self.rows.range(..=(at, i64::MAX)) {
            newest.insert(&row.key, (*revision, row.kv.is_some()));
        }
        newest.into_values().filter_map(|(revision, put)| put.then_some(revision)).collect()
    }

    /// HashKV at a revision, where `compacted` is the server's compacted revision.
    pub fn hash_kv(&self, at: i64, compacted: i64) -> u32 {
        let kept = self.newest(at);
        let mut hash = crc32c::crc32c(b"key");
        for (revision, row) in self.rows.range(..=(at, i64::MAX)) {
            let deleted_then = revision.0 == compacted && row.kv.is_none();
            let taken = revision.0 <= compacted && !kept.is_empty() && !kept.contains(revision);
            if taken || deleted_then {
                continue;
            }
            let mut bytes =
                [&revision.0.to_be_bytes()[..], b"_", &revision.1.to_be_bytes()].concat();
            if row.kv.is_none() {
                bytes.push(b't');
            }
            hash = crc32c::crc32c_append(hash, &bytes);
            let value = row
                .kv
                .clone()
                .unwrap_or_else(|| KeyValue { key: row.key.clone().into(), ..KeyValue::default() });
            hash = crc32c::crc32c_append(hash, &value.encode_to_vec());
        }
        hash
    }
}
