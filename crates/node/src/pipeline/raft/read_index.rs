//! Linearizable reads: finds the index that each read must wait for.
//!
//! One `ReadIndex` round serves every read that is waiting when it begins. A round without a
//! response is retried under a fresh ID, so that a response to an old attempt is never mistaken for
//! one to a new attempt (etcd #20418). A late response still serves the reads that its attempt began
//! with, or slow peers would complete no read at all. Reads are opaque tokens here.
//!
//! Invariants: at most one round is in flight; a read gets its index only from an attempt that began
//! after it arrived; abandoned reads are dropped at the next retry, however long there is no
//! response.

use std::time::Duration;

use env::Monotonic;
use types::Index;

/// How long a round may take before it is retried, at the default election timeout (etcd's
/// `readIndexRetryTime`).
pub const READ_RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// The most attempts whose responses are awaited.
const ATTEMPTS_MAX: usize = 16;

/// Reads of type `T` that wait for a read index.
#[derive(Debug)]
pub struct Reads<T> {
    waiting: Vec<T>,
    /// The round in flight, oldest attempt first. The first one has reads.
    attempts: Vec<Attempt<T>>,
    pub(crate) retry_interval: Duration,
    /// Whether a read's caller has left.
    is_abandoned: fn(&T) -> bool,
}

#[derive(Debug)]
struct Attempt<T> {
    /// The reads that no earlier attempt serves.
    reads: Vec<T>,
    id: u64,
    began: Monotonic,
}

impl<T> Reads<T> {
    /// Creates an empty set. `is_abandoned` reports whether a read's caller has left.
    #[must_use]
    pub const fn new(is_abandoned: fn(&T) -> bool) -> Self {
        Self {
            waiting: Vec::new(),
            attempts: Vec::new(),
            retry_interval: READ_RETRY_INTERVAL,
            is_abandoned,
        }
    }

    /// Adds a read for the next round.
    pub fn add(&mut self, read: T) {
        self.waiting.push(read);
    }

    /// Whether a round should begin: reads are waiting and none is in flight.
    #[must_use]
    pub fn is_due(&self) -> bool {
        self.attempts.is_empty() && !self.waiting.is_empty()
    }

    /// Begins a round for all waiting reads. `id` must never have been used before.
    ///
    /// # Panics
    /// If a round is in flight.
    pub fn begin(&mut self, id: u64, now: Monotonic) {
        assert!(self.attempts.is_empty(), "a round of reads is under way");
        self.attempts.push(Attempt { reads: std::mem::take(&mut self.waiting), id, began: now });
    }

    /// Whether a round is in flight.
    #[must_use]
    pub const fn is_in_flight(&self) -> bool {
        !self.attempts.is_empty()
    }

    /// When the latest attempt of the round in flight began.
    #[must_use]
    pub fn began(&self) -> Option<Monotonic> {
        self.attempts.last().map(|attempt| attempt.began)
    }

    /// Whether the round in flight is due for a retry.
    #[must_use]
    pub fn is_late(&self, now: Monotonic) -> bool {
        self.began().is_some_and(|began| now.since(began) >= self.retry_interval)
    }

    /// Retries the round under a fresh ID, adding the reads that arrived meanwhile. Returns
    /// `false`, and drops the round, if all callers have left.
    pub fn retry(&mut self, id: u64, now: Monotonic) -> bool {
        self.attempts.push(Attempt { reads: std::mem::take(&mut self.waiting), id, began: now });
        if self.attempts.len() > ATTEMPTS_MAX {
            let oldest = self.attempts.remove(0);
            self.attempts[0].reads.extend(oldest.reads);
        }
        for attempt in &mut self.attempts {
            attempt.reads.retain(|read| !(self.is_abandoned)(read));
        }
        self.drop_unneeded_attempts();
        self.is_in_flight()
    }

    /// Handles raft's response. Returns the reads that arrived before the attempt `id` began.
    pub fn complete(&mut self, id: u64, index: Index) -> Option<(Index, Vec<T>)> {
        env::planted!("read-index-of-old-round", id = self.attempts.last().map_or(id, |it| it.id));
        let position = self.attempts.iter().position(|attempt| attempt.id == id)?;
        let mut reads = std::mem::take(&mut self.attempts[0].reads);
        reads.extend(self.attempts.drain(..=position).flat_map(|attempt| attempt.reads));
        self.drop_unneeded_attempts();
        Some((index, reads))
    }

    fn drop_unneeded_attempts(&mut self) {
        let unneeded = self.attempts.iter().take_while(|attempt| attempt.reads.is_empty()).count();
        self.attempts.drain(..unneeded);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn round_serves_only_reads_that_arrived_before_it() {
        let mut reads = Reads::new(|_| false);
        reads.add('a');
        reads.add('b');
        assert!(reads.is_due());
        reads.begin(1, Monotonic(0));
        reads.add('c');
        assert!(!reads.is_due());
        assert_eq!(reads.complete(1, Index(7)), Some((Index(7), vec!['a', 'b'])));
        assert!(reads.is_due());
    }

    #[test]
    fn response_to_an_old_attempt_serves_no_later_read() {
        let mut reads = Reads::new(|_| false);
        reads.add('a');
        reads.begin(1, Monotonic(0));
        let late = Monotonic(0) + READ_RETRY_INTERVAL;
        assert!(reads.is_late(late));
        reads.add('b');
        assert!(reads.retry(2, late));
        assert!(!reads.is_late(late));
        assert_eq!(reads.complete(1, Index(5)), Some((Index(5), vec!['a'])));
        assert_eq!(reads.complete(1, Index(5)), None);
        assert_eq!(reads.complete(2, Index(6)), Some((Index(6), vec!['b'])));
    }

    #[test]
    fn reads_of_a_forgotten_attempt_wait_for_a_later_one() {
        let mut reads = Reads::new(|_| false);
        reads.add('a');
        reads.begin(0, Monotonic(0));
        assert!((1..=ATTEMPTS_MAX as u64).all(|id| reads.retry(id, Monotonic(0))));
        assert_eq!(reads.complete(0, Index(5)), None);
        assert_eq!(reads.complete(3, Index(6)), Some((Index(6), vec!['a'])));
        assert!(!reads.is_in_flight());
    }

    #[test]
    fn retry_drops_abandoned_reads() {
        let mut reads = Reads::new(|read: &char| read.is_uppercase());
        reads.add('A');
        reads.add('b');
        reads.begin(1, Monotonic(0));
        reads.add('C');
        assert!(reads.retry(2, Monotonic(0) + READ_RETRY_INTERVAL));
        assert_eq!(reads.complete(2, Index(6)), Some((Index(6), vec!['b'])));
        reads.add('D');
        reads.begin(3, Monotonic(0));
        assert!(!reads.retry(4, Monotonic(0) + READ_RETRY_INTERVAL));
        assert!(!reads.is_in_flight());
    }
}
