//! The first copy of a mirror, which outlasts compactions of the source.
//!
//! A pass reads the source in key order. If its revision is compacted, it goes on from the same key
//! at the newest revision. The keys before that one are then out of date, so another pass follows.
//! Those later passes list only the keys, and fetch the values that have changed.
//!
//! Invariant: a key is deleted only if this process has written it, or `extra` has adopted it.

use bytes::Bytes;
use cli::failure::{ERROR, Failure};
use client::{Client, EtcdError, Pages, Safety};
use kv_cli::range::prefix_range;
use proto::etcdserverpb::{RangeRequest, RangeResponse};
use proto::mvccpb::event::EventType;
use proto::mvccpb::{Event, KeyValue};
use std::collections::BTreeMap;
use std::ops::Bound;
use undo::limits::BATCH_BYTES;

use super::destination::Destination;
use crate::command::retry::retry;
use crate::context::warn;
use crate::restored::is_compacted;

/// The revision of an adopted key. It equals no `mod_revision`, so the key is copied or deleted.
const ADOPTED: i64 = 0;

/// The result of a copy.
pub struct Copied {
    /// The source's revision whose keys the destination has.
    pub revision: i64,
    /// The source's newest revision when the copy finished.
    pub finished_at: i64,
}

/// Copies the keys, and remembers what it has written.
pub struct Copier {
    source: Client,
    prefix: Bytes,
    ops_max: usize,
    /// The source's keys that were put at the destination, with their `mod_revision` at the source.
    written: BTreeMap<Box<[u8]>, i64>,
}

impl Copier {
    /// The `adopted` keys are at the destination already, with unknown values.
    pub fn new(source: Client, prefix: Bytes, ops_max: usize, adopted: Vec<Bytes>) -> Self {
        let written = adopted.into_iter().map(|key| (key[..].into(), ADOPTED)).collect();
        Self { source, prefix, ops_max, written }
    }

    /// Runs passes until one of them has seen no compaction.
    ///
    /// # Errors
    /// If the source refuses a read, or the destination a write.
    pub async fn run(&mut self, destination: &mut Destination<'_>) -> Result<Copied, Failure> {
        loop {
            let Some(revision) = self.pass(destination).await? else { continue };

            // Also finds a compaction at the next revision, whose deletions older Go members do not
            // send to a watch.
            let (key, _) = prefix_range(&self.prefix);
            let request = RangeRequest { key, revision, count_only: true, ..Default::default() };
            match self.read(&request).await {
                Ok(response) => {
                    let finished_at = response.header.unwrap_or_default().revision;
                    return Ok(Copied { revision, finished_at });
                }
                Err(failure) if is_compacted(&failure) => self.log_compaction(),
                Err(failure) => return Err(failure),
            }
        }
    }

    /// Notes changes that were written to the destination.
    pub fn record(&mut self, events: &[Event]) {
        for event in events {
            let Some(kv) = &event.kv else { continue };
            match event.r#type() {
                EventType::Put => self.written.insert(kv.key[..].into(), kv.mod_revision),
                EventType::Delete => self.written.remove(&kv.key[..]),
            };
        }
    }

    /// Logs why the copy goes on from a newer revision.
    pub fn log_compaction(&self) {
        let endpoints = self.source.endpoints().join(",");
        warn("continuing the copy at a newer revision", &endpoints, EtcdError::Compacted.text());
    }

    /// Goes through all keys once. Returns the revision that it read, or `None` if it read several.
    async fn pass(&mut self, destination: &mut Destination<'_>) -> Result<Option<i64>, Failure> {
        let (key, range_end) = prefix_range(&self.prefix);
        let keys_only = self.written.values().any(|revision| *revision != ADOPTED);
        let mut rest = RangeRequest { key, range_end, keys_only, ..RangeRequest::default() };
        let mut has_one_revision = true;
        loop {
            match self.scan(&mut rest, destination).await {
                Ok(revision) => return Ok(has_one_revision.then_some(revision)),
                Err(failure) if is_compacted(&failure) => self.log_compaction(),
                Err(failure) => return Err(failure),
            }
            has_one_revision = false;
        }
    }

    /// Copies the range `rest` at the newest revision, which it returns. Moves the start of `rest`
    /// past each page that is done.
    async fn scan(
        &mut self,
        rest: &mut RangeRequest,
        destination: &mut Destination<'_>,
    ) -> Result<i64, Failure> {
        let mut pages = Pages::new(self.source.clone(), rest.clone());
        let mut first_revision = None;
        while let Some(page) = retry(&self.source, async || pages.next().await).await? {
            let revision = *first_revision.get_or_insert(page.header.unwrap_or_default().revision);

            let mut batch = Vec::new();
            let mut bytes = 0;
            for (kind, mut kv) in self.changes(&rest.key, &page) {
                if kind == EventType::Put && rest.keys_only {
                    kv.value = self.value_at(&kv.key, revision).await?;
                }
                bytes += kv.key.len() + kv.value.len();
                batch.push(Event { r#type: kind.into(), kv: Some(kv), prev_kv: None });
                if batch.len() >= self.ops_max || bytes >= BATCH_BYTES {
                    self.write(std::mem::take(&mut batch), destination).await?;
                    bytes = 0;
                }
            }
            self.write(batch, destination).await?;

            if let Some(last) = page.kvs.last() {
                rest.key = [&last.key[..], b"\0"].concat().into();
            }
        }
        Ok(first_revision.expect("a range has at least one page"))
    }

    /// How a page that begins at `start` differs from the keys that were written.
    fn changes(&self, start: &[u8], page: &RangeResponse) -> Vec<(EventType, KeyValue)> {
        let mut changes = Vec::new();
        for kv in &page.kvs {
            if self.written.get(&kv.key[..]) != Some(&kv.mod_revision) {
                changes.push((EventType::Put, kv.clone()));
            }
        }

        let end = match page.kvs.last() {
            Some(last) if page.more => Bound::Included(&last.key[..]),
            _ => Bound::Unbounded,
        };
        for (key, _) in self.written.range::<[u8], _>((Bound::Included(start), end)) {
            if page.kvs.binary_search_by(|kv| kv.key[..].cmp(key)).is_err() {
                let key = Bytes::copy_from_slice(key);
                changes.push((EventType::Delete, KeyValue { key, ..KeyValue::default() }));
            }
        }
        changes
    }

    async fn value_at(&self, key: &Bytes, revision: i64) -> Result<Bytes, Failure> {
        let request = RangeRequest { key: key.clone(), revision, ..RangeRequest::default() };
        let kv = self.read(&request).await?.kvs.pop().ok_or_else(|| {
            let key = display::name(key);
            Failure::new(ERROR, format!("the source lists \"{key}\", but then does not return it"))
        })?;
        Ok(kv.value)
    }

    async fn read(&self, request: &RangeRequest) -> Result<RangeResponse, Failure> {
        Ok(retry(&self.source, async || self.source.send(Safety::Read, request).await).await?)
    }

    async fn write(
        &mut self,
        batch: Vec<Event>,
        destination: &mut Destination<'_>,
    ) -> Result<(), Failure> {
        destination.write_in_parts(&batch).await?;
        self.record(&batch);
        Ok(())
    }
}
