//! The recent responses of one upstream watch.
//!
//! Invariant: the history has every event with a revision in `first..next`, and no other.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use bytes::Bytes;
use proto::etcdserverpb::ResponseHeader;
use service::Error;

/// Events are dropped beyond this size, except for the latest response.
const BYTES_MAX: usize = 4 << 20;
/// Events are dropped after this time.
pub const AGE_MAX: Duration = Duration::from_secs(10);
/// Progress wakes the readers that forward none at most this often. They need it only to merge feeds,
/// and to keep their position ahead of compactions.
pub const WAKE_INTERVAL: Duration = Duration::from_secs(5);

/// An encoded `mvccpb.Event` and its revision.
pub type Event = (i64, Bytes);

/// The events of one response.
struct Batch {
    header: ResponseHeader,
    events: Vec<Event>,
    last_revision: i64,
    bytes: usize,
    received_at: Instant,
}

/// Why an upstream watch has closed for good.
#[derive(Clone, Debug)]
pub enum Closed {
    /// The revisions before this one are compacted.
    Compacted(ResponseHeader, i64),
    /// The watch is canceled for this reason: its user has lost the permission for good, or the
    /// member has no memory for its keys.
    Canceled(ResponseHeader, String),
    Failed(Error),
}

#[derive(Default)]
pub struct History {
    pub first: i64,
    pub next: i64,
    batches: VecDeque<Batch>,
    bytes: usize,
    /// The header of the latest progress notification of either kind.
    pub progress: ResponseHeader,
    /// The number of responses to progress requests.
    pub requested_count: u64,
    /// The number of notifications that the member sent without a request.
    pub periodic_count: u64,
    /// When progress last woke all readers.
    woke_at: Option<Instant>,
    pub closed: Option<Closed>,
}

impl History {
    pub fn starting_at(revision: i64) -> Self {
        Self { first: revision, next: revision, ..Self::default() }
    }

    /// Adds the events that are new. Returns whether there are any.
    pub fn add(&mut self, header: ResponseHeader, mut events: Vec<Event>, now: Instant) -> bool {
        events.retain(|(revision, _)| *revision >= self.next);
        let Some(&(last_revision, _)) = events.last() else { return false };
        let bytes = events.iter().map(|(_, event)| event.len() + size_of::<Event>()).sum();

        while self.bytes + bytes > BYTES_MAX && !self.batches.is_empty() {
            self.drop_oldest();
        }

        self.next = last_revision + 1;
        self.bytes += bytes;
        self.batches.push_back(Batch { header, events, last_revision, bytes, received_at: now });
        true
    }

    /// Returns whether to wake all readers.
    pub fn add_progress(
        &mut self,
        header: ResponseHeader,
        is_periodic: bool,
        now: Instant,
    ) -> bool {
        self.next = self.next.max(header.revision + 1);
        self.progress = header;
        self.requested_count += u64::from(!is_periodic);
        self.periodic_count += u64::from(is_periodic);
        let wakes_all = self.woke_at.is_none_or(|at| now >= at + WAKE_INTERVAL);
        if wakes_all {
            self.woke_at = Some(now);
        }
        wakes_all
    }

    pub fn drop_expired(&mut self, now: Instant) {
        while self.batches.front().is_some_and(|batch| now >= batch.received_at + AGE_MAX) {
            self.drop_oldest();
        }
    }

    /// The events from `revision` to the end of their response, with its header.
    pub fn read(&self, revision: i64) -> Option<(ResponseHeader, &[Event])> {
        let position = self.batches.partition_point(|batch| batch.last_revision < revision);
        let Batch { header, events, .. } = self.batches.get(position)?;
        Some((*header, &events[events.partition_point(|(other, _)| *other < revision)..]))
    }

    fn drop_oldest(&mut self) {
        let Some(batch) = self.batches.pop_front() else { return };
        self.first = batch.last_revision + 1;
        self.bytes -= batch.bytes;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn add(history: &mut History, revisions: &[i64], bytes: usize, now: Instant) -> bool {
        let event = Bytes::from(vec![0; bytes]);
        let events = revisions.iter().map(|revision| (*revision, event.clone())).collect();
        history.add(ResponseHeader::default(), events, now)
    }

    fn read(history: &History, revision: i64) -> Vec<i64> {
        let events = history.read(revision).map_or(&[][..], |(_, events)| events);
        events.iter().map(|(revision, _)| *revision).collect()
    }

    #[test]
    fn events_that_a_resumed_watch_repeats_are_dropped() {
        let mut history = History::starting_at(5);
        let now = Instant::now();
        assert!(!add(&mut history, &[4], 1, now));
        assert!(add(&mut history, &[4, 5, 7, 7], 1, now));
        assert!(add(&mut history, &[7, 7, 9], 1, now));
        assert_eq!(
            [5, 6, 8, 10].map(|at| read(&history, at)),
            [&[5, 7, 7][..], &[7, 7], &[9], &[]]
        );
    }

    #[test]
    fn size_and_age_move_the_first_revision() {
        let mut history = History::starting_at(1);
        let now = Instant::now();
        add(&mut history, &[2], 1, now);
        add(&mut history, &[4], BYTES_MAX, now);
        assert_eq!((history.first, read(&history, 3)), (3, vec![4]));
        history.drop_expired(now + AGE_MAX);
        assert_eq!((history.first, history.next, history.bytes), (5, 5, 0));
    }
}
