//! Schedules the faults of a run.

use super::fault::Injection;
use super::generator::{Deck, Generator};

/// One in this many faults is paired with a second fault.
const PAIR_ONE_IN: u64 = 4;

/// How often the second fault is redrawn if it conflicts with the first.
const TRIES: u32 = 20;

/// Yields a run's faults in order, with long pauses spread evenly among them.
pub struct Schedule {
    deck: Deck,
    /// The total number of faults, and how many of them are one-minute pauses.
    wanted: u64,
    long_pauses: u64,
    made: u64,
    long_made: u64,
    pairs: bool,
}

impl Schedule {
    /// The short fixed list of faults, one at a time.
    pub fn fixed() -> Self {
        let (deck, wanted) = (Deck::fixed(), Deck::FIXED_COUNT);
        Self { deck, wanted, long_pauses: 0, made: 0, long_made: 0, pairs: false }
    }

    /// `wanted` faults drawn from a seed, including `long_pauses` long pauses.
    pub fn drawn(seed: u64, wanted: u64, long_pauses: u64, fail_points: bool) -> Self {
        let deck = Deck::new(seed, fail_points);
        Self { deck, wanted, long_pauses, made: 0, long_made: 0, pairs: true }
    }

    /// Whether all faults have been scheduled.
    pub const fn is_done(&self) -> bool {
        self.made >= self.wanted
    }

    /// The next fault, or pair of simultaneous faults, given the current leader.
    pub fn next(&mut self, generator: &mut Generator, leader: usize) -> Vec<Injection> {
        if (self.made * self.long_pauses + self.wanted / 2) / self.wanted > self.long_made {
            (self.made, self.long_made) = (self.made + 1, self.long_made + 1);
            return vec![generator.long_pause(leader)];
        }
        let mut injections = vec![generator.fault(self.deck.draw(), leader)];
        if self.pairs && generator.one_in(PAIR_ONE_IN) {
            injections.extend(self.another(generator, leader, &injections[0]));
        }
        self.made += injections.len() as u64;
        injections
    }

    fn another(
        &mut self,
        generator: &mut Generator,
        leader: usize,
        one: &Injection,
    ) -> Option<Injection> {
        let name = self.deck.draw();
        for _ in 0..TRIES {
            let other = generator.fault(name, leader);
            if !one.fault.clashes(&other.fault) {
                return Some(other);
            }
        }
        self.deck.put_back(name);
        None
    }

    /// The minimum count of each kind in a finished run.
    pub fn minimums(&self) -> Vec<(&'static str, u64)> {
        let mut minimums: Vec<_> = self.deck.minimums(self.wanted - self.long_pauses).collect();
        minimums.push((super::generator::LONG_PAUSE, self.long_pauses));
        minimums
    }
}
