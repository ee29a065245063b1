//! A simulated clock that advances only when a test moves it.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use env::{Clock, Monotonic, WallTime};

/// Wall time at monotonic time zero, in Unix nanoseconds: 2026-01-01.
pub(crate) const WALL_START: u64 = 1_767_225_600_000_000_000;

/// A machine's monotonic and wall clocks. Clones share the same state.
#[derive(Clone, Debug)]
pub struct SimClock(Arc<ClockState>);

#[derive(Debug)]
struct ClockState {
    monotonic: AtomicU64,
    /// Wall time minus monotonic time, in nanoseconds.
    wall_offset: AtomicU64,
}

impl SimClock {
    /// Creates a clock at monotonic time zero and wall time 2026-01-01.
    #[must_use]
    pub fn new() -> Self {
        let (monotonic, wall_offset) = (AtomicU64::new(0), AtomicU64::new(WALL_START));
        Self(Arc::new(ClockState { monotonic, wall_offset }))
    }

    /// Advances both clocks to `now`. Never moves them backwards.
    pub fn advance_to(&self, now: Monotonic) {
        self.0.monotonic.fetch_max(now.0, Ordering::Relaxed);
    }

    /// Advances both clocks by a duration.
    pub fn advance(&self, by: Duration) {
        self.advance_to(self.now() + by);
    }

    /// Sets the wall clock without changing the monotonic clock.
    pub fn set_wall(&self, wall: WallTime) {
        self.0.wall_offset.store(wall.0.wrapping_sub(self.now().0), Ordering::Relaxed);
    }
}

impl Default for SimClock {
    fn default() -> Self {
        Self::new()
    }
}

impl Clock for SimClock {
    fn now(&self) -> Monotonic {
        Monotonic(self.0.monotonic.load(Ordering::Relaxed))
    }

    fn wall(&self) -> WallTime {
        WallTime(self.now().0.wrapping_add(self.0.wall_offset.load(Ordering::Relaxed)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wall_clock_can_jump_but_monotonic_clock_never_goes_back() {
        let clock = SimClock::new();
        clock.advance(Duration::from_secs(5));
        clock.set_wall(WallTime(7));
        clock.advance_to(Monotonic(1));
        assert_eq!((clock.now(), clock.wall()), (Monotonic(5_000_000_000), WallTime(7)));
        clock.advance(Duration::from_nanos(2));
        assert_eq!(clock.wall(), WallTime(9));
    }
}
