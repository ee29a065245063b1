//! Linearizable reads: finds the index that each read must wait for.
//!
//! One `ReadIndex` round serves every read that is waiting when it begins. A round without a
//! response is retried under a fresh ID, so that a response to an old attempt is never mistaken for
//! one to a new attempt (etcd #20418). Reads are opaque tokens here.
//!
//! Invariants: at most one round is in flight; a read gets its index only from a round that began
//! after it arrived; abandoned reads are dropped at the next retry, however long there is no
//! response.

use std::time::Duration;

use env::Monotonic;
use types::Index;

/// How long a round may take before it is retried, at the default election timeout (etcd's
/// `readIndexRetryTime`).
pub const READ_RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// Reads of type `T` that wait for a read index.
#[derive(Debug)]
pub struct Reads<T> {
    waiting: Vec<T>,
    round: Option<Round<T>>,
    /// Must exceed two round trips to the leader: a retry discards the response to the last
    /// attempt.
    pub(crate) retry_interval: Duration,
    /// Whether a read's caller has left.
    is_abandoned: fn(&T) -> bool,
}

#[derive(Debug)]
struct Round<T> {
    reads: Vec<T>,
    /// The ID of the latest attempt.
    id: u64,
    began: Monotonic,
}

impl<T> Reads<T> {
    /// Creates an empty set. `is_abandoned` reports whether a read's caller has left.
    #[must_use]
    pub const fn new(is_abandoned: fn(&T) -> bool) -> Self {
        Self { waiting: Vec::new(), round: None, retry_interval: READ_RETRY_INTERVAL, is_abandoned }
    }

    /// Adds a read for the next round.
    pub fn add(&mut self, read: T) {
        self.waiting.push(read);
    }

    /// Whether a round should begin: reads are waiting and none is in flight.
    #[must_use]
    pub fn is_due(&self) -> bool {
        self.round.is_none() && !self.waiting.is_empty()
    }

    /// Begins a round for all waiting reads. `id` must never have been used before.
    ///
    /// # Panics
    /// If a round is in flight.
    pub fn begin(&mut self, id: u64, now: Monotonic) {
        assert!(self.round.is_none(), "a round of reads is under way");
        self.round = Some(Round { reads: std::mem::take(&mut self.waiting), id, began: now });
    }

    /// Whether a round is in flight.
    #[must_use]
    pub const fn is_in_flight(&self) -> bool {
        self.round.is_some()
    }

    /// When the latest attempt of the round in flight began.
    #[must_use]
    pub fn began(&self) -> Option<Monotonic> {
        self.round.as_ref().map(|round| round.began)
    }

    /// Whether the round in flight is due for a retry.
    #[must_use]
    pub fn is_late(&self, now: Monotonic) -> bool {
        self.round.as_ref().is_some_and(|round| now.since(round.began) >= self.retry_interval)
    }

    /// Retries the round under a fresh ID, adding the reads that arrived meanwhile. Returns
    /// `false`, and drops the round, if all callers have left.
    pub fn retry(&mut self, id: u64, now: Monotonic) -> bool {
        let Some(mut round) = self.round.take() else { return false };
        round.reads.append(&mut self.waiting);
        round.reads.retain(|read| !(self.is_abandoned)(read));
        if !round.reads.is_empty() {
            self.round = Some(Round { reads: round.reads, id, began: now });
        }
        self.round.is_some()
    }

    /// Handles raft's response. Returns the round's reads if `id` is its latest attempt.
    pub fn complete(&mut self, id: u64, index: Index) -> Option<(Index, Vec<T>)> {
        env::planted!("read-index-of-old-round", id = self.round.as_ref().map_or(id, |it| it.id));
        let round = self.round.take_if(|round| round.id == id)?;
        Some((index, round.reads))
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
    fn response_to_an_old_attempt_is_ignored() {
        let mut reads = Reads::new(|_| false);
        reads.add('a');
        reads.begin(1, Monotonic(0));
        let late = Monotonic(0) + READ_RETRY_INTERVAL;
        assert!(reads.is_late(late));
        reads.add('b');
        assert!(reads.retry(2, late));
        assert!(!reads.is_late(late));
        assert_eq!(reads.complete(1, Index(5)), None);
        assert_eq!(reads.complete(2, Index(6)), Some((Index(6), vec!['a', 'b'])));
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
