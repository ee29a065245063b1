//! The size of the proposal window that the disk and the peers call for.
//!
//! A proposal waits behind the whole window, so the window is small. That would limit the
//! throughput where the time goes to a slow disk or to distant peers, which take no longer for a
//! larger batch. So, as in TCP Vegas, the window of a member with a backlog doubles for as long as
//! that adds little latency. It returns to its minimum periodically, to measure the base latency
//! again. With 2,000 clients and syncs of 20 ms, a fixed window takes 3.7 times the CPU time.
//!
//! The caller supplies the time.

use std::time::Duration;

use env::Monotonic;

/// What a proposal costs besides its bytes, for the CPU time that it takes.
pub const ENTRY_BYTES: usize = 12 << 10;
/// The window of a backlog: about 185 small proposals, which still makes large batches.
pub const WINDOW_BYTES: usize = 2304 << 10;
/// With a lower base latency, the smallest window is no limit on the throughput.
const SLOW: Duration = Duration::from_millis(15);
/// A round has at least this many proposals, so that one pause does not decide it.
const ROUND_PROPOSALS_MIN: u32 = 32;
/// The window returns to its minimum after this many base latencies, and at least this long.
const PROBE_LATENCIES: u32 = 50;
const PROBE_INTERVAL_MIN: Duration = Duration::from_secs(10);

/// The size of the window, and the measurements of the current round.
#[derive(Debug)]
pub(crate) struct Window {
    bytes: usize,
    pub(crate) bytes_min: usize,
    bytes_max: usize,
    /// The lowest mean latency of a round since the window was last at its minimum.
    base: Duration,
    /// When a larger window returns to the minimum.
    probe_at: Monotonic,
    round: Round,
}

/// The proposals that were admitted and applied since the last decision.
#[derive(Debug, Default)]
struct Round {
    start: Monotonic,
    cost: usize,
    proposals: u32,
    latency: Duration,
}

impl Window {
    pub(crate) fn new(bytes_min: usize, bytes_max: usize) -> Self {
        Self {
            bytes: bytes_min,
            bytes_min,
            bytes_max,
            base: Duration::ZERO,
            probe_at: Monotonic::default(),
            round: Round::default(),
        }
    }

    /// The size at `now`.
    pub(crate) fn bytes(&mut self, now: Monotonic) -> usize {
        if self.bytes > self.bytes_min && now >= self.probe_at {
            self.resize(now, self.bytes_min);
        }
        self.bytes
    }

    /// Records a proposal that had to wait for the window, and has now been applied.
    pub(crate) fn record(&mut self, admitted: Monotonic, now: Monotonic, cost: usize) {
        let round = &mut self.round;
        // This proposal was admitted in an earlier round, when the window may have had another
        // size.
        if admitted < round.start {
            return;
        }

        round.cost += cost;
        round.proposals += 1;
        round.latency += now.since(admitted);
        if round.cost < self.bytes || round.proposals < ROUND_PROPOSALS_MIN {
            return;
        }

        let mean = round.latency / round.proposals;
        if self.bytes == self.bytes_min {
            self.base = mean;
            self.probe_at = now + (mean * PROBE_LATENCIES).max(PROBE_INTERVAL_MIN);
        }
        self.base = self.base.min(mean);

        let has_room = self.base >= SLOW && mean < self.base * 3 / 2;
        self.resize(now, if has_room { self.bytes * 2 } else { self.bytes / 2 });
    }

    /// Halves the window, down to its minimum.
    pub(crate) fn shrink(&mut self, now: Monotonic) {
        self.resize(now, self.bytes / 2);
    }

    fn resize(&mut self, now: Monotonic, bytes: usize) {
        self.bytes = bytes.clamp(self.bytes_min, self.bytes_max);
        self.round = Round { start: now, ..Round::default() };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The window's size in multiples of the minimum, after each of `rounds` rounds. `latency_ms`
    /// maps such a size to the latency.
    fn sizes(memory_bytes: u64, rounds: usize, latency_ms: fn(u64) -> u64) -> Vec<usize> {
        let bytes_max = crate::Budget::Proposals.of(memory_bytes);
        let mut window = Window::new(WINDOW_BYTES, bytes_max);
        let mut now = Monotonic::default();
        let round = |_| {
            let admitted = now;
            let bytes = window.bytes(now);
            now = now + Duration::from_millis(latency_ms((bytes / WINDOW_BYTES) as u64));
            (0..bytes / ENTRY_BYTES).for_each(|_| window.record(admitted, now, ENTRY_BYTES));
            window.bytes(now) / WINDOW_BYTES
        };
        (0..rounds).map(round).collect()
    }

    #[test]
    fn window_stays_small_if_the_latency_is_low_or_grows_with_it() {
        assert_eq!(sizes(u64::MAX, 4, |_| 10), [1; 4]);
        assert_eq!(sizes(u64::MAX, 6, |size| 100 * size), [2, 1, 2, 1, 2, 1]);
    }

    #[test]
    fn window_grows_on_a_slow_disk_as_far_as_the_memory_allows() {
        assert_eq!(sizes(u64::MAX, 6, |size| 600 + 8 * size), [2, 4, 8, 16, 32, 32]);
        assert_eq!(sizes(512 << 20, 5, |_| 600), [2, 4, 8, 14, 14]);
    }

    #[test]
    fn large_window_returns_to_the_minimum_periodically() {
        assert_eq!(sizes(u64::MAX, 53, |_| 200)[49..], [32, 1, 2, 4]);
    }
}
