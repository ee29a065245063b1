//! Time bounds on the creation of each revision.

use crate::history::{History, Time};
use crate::place::{Cause, Places};
use crate::store::Store;

/// For each revision, the earliest time at which it can have existed and the time by which it
/// certainly did.
#[derive(Clone, Debug)]
pub struct Times {
    base: i64,
    earliest: Vec<Time>,
    seen: Vec<Time>,
}

impl Times {
    /// Derives the bounds. A revision is no older than the call that created it or than earlier
    /// revisions. It exists once a response shows it or a later one.
    pub fn new(history: &History, store: &Store, places: &Places) -> Self {
        let count = (store.last() - store.base()) as usize;
        let mut times = Self {
            base: store.base(),
            earliest: Vec::with_capacity(count),
            seen: vec![Time::NEVER; count],
        };
        let mut latest = Time::ZERO;
        for (_, cause) in places.causes() {
            if let Cause::Call(number) = cause {
                latest = latest.max(history.operations[number].begin);
            }
            times.earliest.push(latest);
        }
        for operation in &history.operations {
            if let Some(header) = operation.header() {
                times.see(header.revision, operation.end());
            }
        }
        for response in history.watches.iter().flat_map(|watch| &watch.responses) {
            times.see(response.revision, response.at);
            for kv in response.events.iter().filter_map(|event| event.kv.as_ref()) {
                times.see(kv.mod_revision, response.at);
            }
        }
        for position in (1..count).rev() {
            times.seen[position - 1] = times.seen[position - 1].min(times.seen[position]);
        }
        times
    }

    fn position(&self, revision: i64) -> Option<usize> {
        usize::try_from(revision - self.base - 1).ok().filter(|&at| at < self.earliest.len())
    }

    fn see(&mut self, revision: i64, at: Time) {
        if let Some(position) = self.position(revision) {
            self.seen[position] = self.seen[position].min(at);
        }
    }

    /// The earliest time at which the revision can have existed.
    pub fn not_before(&self, revision: i64) -> Time {
        self.position(revision).map_or(Time::ZERO, |position| self.earliest[position])
    }

    /// The time by which the revision certainly existed.
    pub fn seen(&self, revision: i64) -> Time {
        self.position(revision).map_or(Time::NEVER, |position| self.seen[position])
    }
}
