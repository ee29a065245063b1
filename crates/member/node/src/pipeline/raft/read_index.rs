//! Linearizable reads: finds the index that each read must wait for.
//!
//! One `ReadIndex` round serves every read that arrived before it began, so also those of earlier
//! rounds. Where a round is short, the next one waits for it. Otherwise rounds overlap, evenly
//! spaced over the round trip. A retry is a further round with a fresh ID, so that an old response
//! never serves a newer read (etcd #20418). Reads are opaque tokens here.
//!
//! Invariants: at most [`ROUNDS_MAX`] rounds are in flight; a read gets its index only from a round
//! that began after it arrived; abandoned reads are dropped at the next retry, however long there
//! is no response.

use std::collections::VecDeque;
use std::time::Duration;

use env::Monotonic;

/// How long a round may take before it is retried, at the default election timeout (etcd's
/// `readIndexRetryTime`).
pub const READ_RETRY_INTERVAL: Duration = Duration::from_millis(500);
const ROUNDS_MAX: usize = 16;
/// The least time between overlapping rounds, which bounds their CPU cost.
const SPACING_MIN: Duration = Duration::from_millis(2);

/// Reads of type `T` that wait for a read index.
#[derive(Debug)]
pub struct Reads<T> {
    waiting: Vec<T>,
    /// Oldest first.
    rounds: VecDeque<Round<T>>,
    /// How long the last completed round took.
    round_trip: Duration,
    last_retry: Monotonic,
    pub(crate) retry_interval: Duration,
    /// Whether a read's caller has left.
    is_abandoned: fn(&T) -> bool,
}

#[derive(Debug)]
struct Round<T> {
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
            rounds: VecDeque::new(),
            round_trip: Duration::ZERO,
            last_retry: Monotonic(0),
            retry_interval: READ_RETRY_INTERVAL,
            is_abandoned,
        }
    }

    /// Adds a read for the next round.
    pub fn add(&mut self, read: T) {
        env::planted!("read-joins-sent-round", {
            if let Some(round) = self.rounds.back_mut() {
                return round.reads.push(read);
            }
        });
        self.waiting.push(read);
    }

    /// When the next round should begin. `None` if no read waits, or a round must complete first.
    #[must_use]
    pub fn due(&self) -> Option<Monotonic> {
        if self.waiting.is_empty() {
            return None;
        }
        let Some(newest) = self.rounds.back() else { return Some(Monotonic(0)) };
        let spacing = SPACING_MIN.max(self.round_trip / ROUNDS_MAX as u32);
        let may_overlap = self.round_trip > spacing && self.rounds.len() < ROUNDS_MAX;
        may_overlap.then(|| newest.began + spacing)
    }

    /// Begins a round for all waiting reads. `id` must never have been used before.
    pub fn begin(&mut self, id: u64, now: Monotonic) {
        // A later round also serves earlier reads, so the oldest round passes its reads on.
        if self.rounds.len() == ROUNDS_MAX {
            let oldest = self.rounds.pop_front().expect("the queue is full");
            self.rounds[0].reads.splice(..0, oldest.reads);
        }
        self.rounds.push_back(Round { reads: std::mem::take(&mut self.waiting), id, began: now });
    }

    /// Whether a round is in flight.
    #[must_use]
    pub fn is_in_flight(&self) -> bool {
        !self.rounds.is_empty()
    }

    /// When the oldest round in flight began, or was last retried.
    #[must_use]
    pub fn began(&self) -> Option<Monotonic> {
        self.rounds.front().map(|round| round.began.max(self.last_retry))
    }

    /// Whether the rounds in flight are due for a retry.
    #[must_use]
    pub fn is_late(&self, now: Monotonic) -> bool {
        self.began().is_some_and(|began| now.since(began) >= self.retry_interval)
    }

    /// Begins a round that repeats those in flight. Returns `false`, and drops all rounds, if all
    /// callers have left.
    pub fn retry(&mut self, id: u64, now: Monotonic) -> bool {
        self.begin(id, now);
        self.last_retry = now;
        for round in &mut self.rounds {
            round.reads.retain(|read| !(self.is_abandoned)(read));
        }
        self.drop_unneeded();
        self.is_in_flight()
    }

    /// Handles raft's response to the round `id`. Returns the reads that it serves.
    pub fn complete(&mut self, id: u64, now: Monotonic) -> Option<Vec<T>> {
        env::planted!("read-index-of-old-round", id = self.rounds.back().map_or(id, |it| it.id));
        let position = self.rounds.iter().position(|round| round.id == id)?;
        self.round_trip = now.since(self.rounds[position].began);
        let reads = self.rounds.drain(..=position).flat_map(|round| round.reads).collect();
        self.drop_unneeded();
        Some(reads)
    }

    /// Drops the rounds whose responses would serve no read.
    fn drop_unneeded(&mut self) {
        while self.rounds.pop_front_if(|round| round.reads.is_empty()).is_some() {}
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use env::{Rng as _, SeededRng};

    use super::*;

    fn at(millis: u64) -> Monotonic {
        Monotonic(0) + Duration::from_millis(millis)
    }

    /// After a round of `millis`, round 1 has begun for `a` at 100 ms, and `b` waits.
    fn after_round_of(millis: u64) -> Reads<char> {
        let mut reads = Reads::new(|read: &char| read.is_uppercase());
        reads.begin(0, at(0));
        reads.complete(0, at(millis));
        reads.add('a');
        reads.begin(1, at(100));
        reads.add('b');
        reads
    }

    #[test]
    fn short_rounds_do_not_overlap() {
        let mut reads = after_round_of(1);
        assert_eq!(reads.due(), None);
        assert_eq!(reads.complete(1, at(101)), Some(vec!['a']));
        assert_eq!(reads.due(), Some(at(0)));
    }

    #[test]
    fn long_rounds_overlap_up_to_the_bound() {
        assert_eq!(after_round_of(80).due(), Some(at(105)));
        let mut reads = after_round_of(20);
        let mut id = 1;
        while let Some(due) = reads.due() {
            assert_eq!(due, at(100 + 2 * id));
            id += 1;
            reads.begin(id, due);
            reads.add('c');
        }
        assert_eq!(id, ROUNDS_MAX as u64);
        assert!(reads.retry(99, at(600)) && reads.rounds.len() == ROUNDS_MAX);
        assert_eq!(reads.complete(3, at(601)), Some(vec!['a', 'b', 'c']));
        assert_eq!(reads.complete(2, at(602)), None);
    }

    #[test]
    fn late_response_serves_only_the_reads_that_preceded_its_request() {
        let mut reads = after_round_of(1);
        assert!(reads.is_late(at(600)) && reads.retry(2, at(600)) && !reads.is_late(at(600)));
        assert_eq!(reads.complete(1, at(700)), Some(vec!['a']));
        assert_eq!(reads.complete(2, at(700)), Some(vec!['b']));
    }

    /// Raft's rule: a read may use only an index that was requested after the read arrived. Here a
    /// read and a round are both named by their step, so the rule is that the read is the lower.
    #[test]
    fn each_read_is_served_once_by_a_round_that_began_after_it_arrived() {
        const STEPS: u64 = 200;
        let is_abandoned: fn(&u64) -> bool = |read| read.is_multiple_of(5);

        for seed in 0..100 {
            let mut rng = SeededRng::new(seed);
            let mut reads = Reads::new(is_abandoned);
            let mut unserved = BTreeSet::new();
            // Some seeds get so few responses that their rounds reach the bound.
            let responses_in_100 = 1 + seed / 2;

            for step in 1..STEPS {
                if rng.below(100) < responses_in_100 {
                    // A response may be late or repeated, or belong to another request.
                    let round = step.saturating_sub(rng.below(8));
                    for read in reads.complete(round, at(step)).unwrap_or_default() {
                        assert!(read < round && unserved.remove(&read), "seed {seed}");
                    }
                    continue;
                }
                match rng.below(6) {
                    0 => _ = reads.retry(step, at(step)),
                    1 | 2 => reads.begin(step, at(step)),
                    _ => {
                        reads.add(step);
                        unserved.insert(step);
                    }
                }
                assert!(reads.rounds.len() <= ROUNDS_MAX);
            }

            reads.retry(STEPS, at(STEPS));
            let served = reads.complete(STEPS, at(STEPS)).unwrap_or_default();
            unserved.retain(|read| !is_abandoned(read));
            assert_eq!(served, Vec::from_iter(unserved), "seed {seed}");
        }
    }

    #[test]
    fn retry_drops_abandoned_reads() {
        let mut reads = after_round_of(1);
        reads.add('C');
        assert!(reads.retry(2, at(600)));
        assert_eq!(reads.complete(2, at(601)), Some(vec!['a', 'b']));
        reads.add('D');
        reads.begin(3, at(700));
        assert!(!reads.retry(4, at(1200)));
        assert!(!reads.is_in_flight());
    }
}
