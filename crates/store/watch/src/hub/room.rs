//! Bounds the bytes that are queued for the streams.
//!
//! Each stream gets an equal share. Once the hub is *full*, it gets only a small reserve, which is
//! enough for a client that reads. A revision cannot be split, so one that exceeds the reserve is
//! an *overdraft*, and the streams of a connection take turns at those.
//!
//! Invariants: beyond the limit of a full hub, a stream adds at most two reserves of events and a
//! connection one revision; no stream waits for a stream of another connection.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::{Hub, Limits};
use crate::event::StreamId;
use crate::response;
use crate::stream::Stream;

/// The stream that has a connection's overdraft, and those that wait for it.
#[derive(Debug)]
pub(super) struct Overdraft {
    holder: StreamId,
    waiting: BTreeSet<StreamId>,
}

impl<H> Hub<H> {
    /// The [weight](crate::weight) of all responses that are not drained yet.
    #[must_use]
    pub const fn queued_bytes(&self) -> usize {
        self.queued
    }

    /// Whether twice the limit is queued.
    const fn is_full(&self) -> bool {
        self.queued / 2 >= self.limits.total_bytes_max
    }

    /// How many bytes each stream may have queued.
    fn capacity(&self) -> usize {
        let Limits { stream_bytes_max, total_bytes_max, stream_bytes_min, .. } = self.limits;
        let share = if self.is_full() { 0 } else { total_bytes_max / self.streams.len().max(1) };
        share.clamp(stream_bytes_min, stream_bytes_max)
    }

    /// How many bytes may still be queued for a stream.
    pub(super) fn room(&self, stream: &Stream) -> usize {
        self.capacity().saturating_sub(stream.queued)
    }

    /// Whether these events, each with its revision, may be queued for a stream. Unless the hub is
    /// full, any room admits a response of any size. A stream that needs its connection's overdraft
    /// takes it here, or starts to wait for it.
    pub(super) fn admit<'a>(
        &mut self,
        stream: StreamId,
        events: impl Iterator<Item = &'a (i64, Bytes)>,
    ) -> bool {
        let entry = &self.streams[&stream];
        if self.room(entry) == 0 {
            return false;
        }
        if !self.is_full() {
            return true;
        }

        let mut bytes = 0;
        let mut first_revision = None;
        let mut is_divisible = false;
        for (revision, event) in events {
            bytes += response::event_bytes(event);
            is_divisible |= *first_revision.get_or_insert(revision) != revision;
        }

        if bytes <= self.limits.stream_bytes_min {
            return true;
        }
        if is_divisible {
            // The next scan cuts the response at a revision.
            return false;
        }

        // This is a single revision above the reserve, so the stream needs its overdraft.
        let Some(connection) = entry.connection else { return true };
        let unused = Overdraft { holder: stream, waiting: BTreeSet::new() };
        let overdraft = self.overdrafts.entry(connection).or_insert(unused);
        if overdraft.holder != stream {
            overdraft.waiting.insert(stream);
            return false;
        }
        true
    }

    /// Records that `bytes` have left a stream's queue, and resumes the streams that were waiting.
    pub(super) fn drained(&mut self, stream: StreamId, bytes: usize) {
        let Some(entry) = self.streams.get_mut(&stream) else { return };
        self.queued -= bytes.min(entry.queued);
        entry.queued = entry.queued.saturating_sub(bytes);

        // The holder gives up the overdraft once its queue is back within the reserve.
        let mut resumed = BTreeSet::new();
        if let Some(connection) = entry.connection
            && let Some(overdraft) = self.overdrafts.get_mut(&connection)
        {
            overdraft.waiting.remove(&stream);
            if overdraft.holder == stream && entry.queued < self.limits.stream_bytes_min {
                resumed = std::mem::take(&mut overdraft.waiting);
                self.overdrafts.remove(&connection);
            }
        }

        // A hub that is not full needs no overdrafts.
        if !self.is_full() {
            for overdraft in std::mem::take(&mut self.overdrafts).into_values() {
                resumed.extend(overdraft.waiting);
            }
        }

        for waiting in resumed {
            self.update_ready(waiting);
        }
        self.update_ready(stream);
    }

    /// Records whether the next catch-up step serves a stream.
    pub(super) fn update_ready(&mut self, stream: StreamId) {
        if self.is_ready(stream) {
            self.ready.insert(stream);
        } else {
            self.ready.remove(&stream);
        }
    }

    fn is_ready(&self, stream: StreamId) -> bool {
        let Some(entry) = self.streams.get(&stream) else { return false };
        if entry.lagging.is_empty() {
            return false;
        }

        // Catch-up waits until a quarter of the queue is free. A step for every few bytes drained
        // would send each watcher one revision per response.
        if self.room(entry) < (self.capacity() / 4).max(1) {
            return false;
        }

        let overdraft = entry.connection.and_then(|connection| self.overdrafts.get(&connection));
        !overdraft.is_some_and(|overdraft| overdraft.waiting.contains(&stream))
    }
}
