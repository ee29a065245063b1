//! zap's sampling, with etcd's parameters: of the lines with the same level and message, the first
//! 100 in a second are logged, and then every 100th.
//!
//! Invariant: a line is dropped only after 100 lines of its own kind. In zap, two messages that
//! share a slot also share their count.

use std::hash::{DefaultHasher, Hash, Hasher};

use super::Level;

const INITIAL: u64 = 100;
const THEREAFTER: u64 = 100;
const WINDOW_NANOS: u64 = 1_000_000_000;
const SLOTS: usize = 1024;

/// Counts recent lines, in constant memory.
pub(super) struct Sampler(Vec<Slot>);

#[derive(Clone, Copy, Default)]
struct Slot {
    /// The hash of the level and the message.
    key: u64,
    window_start: u64,
    count: u64,
}

impl Sampler {
    pub fn new() -> Self {
        Self(vec![Slot::default(); SLOTS])
    }

    /// Counts a line, and returns whether it is logged.
    pub fn admit(&mut self, level: Level, message: &str, unix_nanos: u64) -> bool {
        let mut hasher = DefaultHasher::new();
        (level, message).hash(&mut hasher);
        let key = hasher.finish();

        let slot = &mut self.0[key as usize % SLOTS];
        // The wall clock can also step back.
        if slot.key != key || unix_nanos.abs_diff(slot.window_start) >= WINDOW_NANOS {
            *slot = Slot { key, window_start: unix_nanos, count: 0 };
        }

        slot.count += 1;
        slot.count <= INITIAL || (slot.count - INITIAL).is_multiple_of(THEREAFTER)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: u64 = 50 * WINDOW_NANOS;

    /// The numbers of the admitted lines among 350 equal ones.
    fn flood(sampler: &mut Sampler, time: u64) -> Vec<u64> {
        (1..=350).filter(|_| sampler.admit(Level::Warn, "flood", time)).collect()
    }

    #[test]
    fn each_second_admits_100_lines_and_then_every_100th() {
        let expected: Vec<u64> = (1..=100).chain([200, 300]).collect();
        let mut sampler = Sampler::new();
        assert_eq!(flood(&mut sampler, NOW), expected);
        assert_eq!(flood(&mut sampler, NOW + WINDOW_NANOS - 1), [50, 150, 250, 350]);
        assert_eq!(flood(&mut sampler, NOW + WINDOW_NANOS), expected);
        assert_eq!(flood(&mut sampler, NOW - 10 * WINDOW_NANOS), expected);
    }

    #[test]
    fn a_flood_hides_no_other_line() {
        let mut sampler = Sampler::new();
        flood(&mut sampler, NOW);
        assert!(sampler.admit(Level::Error, "flood", NOW));
        assert!((0..10 * SLOTS).all(|number| sampler.admit(Level::Warn, &number.to_string(), NOW)));
    }
}
