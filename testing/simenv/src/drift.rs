//! Clock drift: conversion between a process's local time and the simulation's true time.

use std::time::Duration;

use env::{Monotonic, WallTime};

use crate::clock::{SimClock, WALL_START};

const MILLION: u128 = 1_000_000;

/// The clocks of one process. By default, its monotonic clock is at zero when it starts.
#[derive(Clone, Copy, Debug)]
pub struct Clocks {
    start: Monotonic,
    /// Drift in parts per million. Positive is faster than true time.
    drift: i64,
    /// The local time at `start`.
    uptime: Duration,
}

impl Clocks {
    /// Clocks without offset or drift.
    #[must_use]
    pub const fn true_time() -> Self {
        Self::new(Monotonic(0), 0)
    }

    /// The clocks of a process that starts at true time `start` and drifts by `drift` ppm.
    #[must_use]
    pub const fn new(start: Monotonic, drift: i64) -> Self {
        Self { start, drift, uptime: Duration::ZERO }
    }

    /// Makes the monotonic clock start at `uptime`.
    #[must_use]
    pub const fn with_uptime(self, uptime: Duration) -> Self {
        Self { uptime, ..self }
    }

    fn rate(self) -> u128 {
        (MILLION as i64 + self.drift).max(1) as u128
    }

    /// Fast path: most clocks do not drift, and simulations read the time very often.
    const fn has_no_drift(self) -> bool {
        self.drift == 0
    }

    /// Converts true time to the process's local time.
    #[must_use]
    pub fn local(self, now: Monotonic) -> Monotonic {
        let passed = now.0.saturating_sub(self.start.0);
        if self.has_no_drift() {
            return Monotonic(passed) + self.uptime;
        }
        Monotonic((u128::from(passed) * self.rate() / MILLION) as u64) + self.uptime
    }

    /// The true time at which the process's clock reaches `local`.
    #[must_use]
    pub fn to_true_time(self, local: Monotonic) -> Monotonic {
        let local_passed = local.0.saturating_sub(self.uptime.as_nanos() as u64);
        let passed = if self.has_no_drift() {
            local_passed
        } else {
            let passed = (u128::from(local_passed) * MILLION).div_ceil(self.rate());
            u64::try_from(passed).unwrap_or(u64::MAX)
        };
        Monotonic(self.start.0.saturating_add(passed))
    }

    /// The true time at which the process's clock has advanced by `wait` from `now`.
    #[must_use]
    pub fn after(self, now: Monotonic, wait: Duration) -> Monotonic {
        self.to_true_time(self.local(now) + wait)
    }

    /// Advances `clock` to the local time that corresponds to `now`.
    pub fn set(self, clock: &SimClock, now: Monotonic) {
        clock.advance_to(self.local(now));
    }

    /// Creates the process's clock, with the wall clock offset by `wall_off` nanoseconds.
    #[must_use]
    pub fn clock(self, now: Monotonic, wall_off: i64) -> SimClock {
        let clock = SimClock::new();
        self.set(&clock, now);
        clock.set_wall(WallTime((WALL_START + now.0).saturating_add_signed(wall_off)));
        clock
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn uptime_shifts_the_local_time_but_no_timer() {
        let start = Monotonic(7);
        let wait = Duration::from_secs(1);
        for drift in [0, 100_000] {
            let new = Clocks::new(start, drift);
            let old = new.with_uptime(Duration::from_nanos(500));
            assert_eq!(old.local(start), Monotonic(500));
            assert_eq!(old.after(start, wait), new.after(start, wait));
        }
    }

    #[test]
    fn to_true_time_is_the_first_instant_that_reaches_the_local_time() {
        for drift in [-100_000, -1, 0, 1, 7, 100_000] {
            let clocks = Clocks::new(Monotonic(12_345), drift);
            for local in [0, 1, 999, 1_000_000_007, 86_400_000_000_000] {
                let at = clocks.to_true_time(Monotonic(local));
                assert!(clocks.local(at).0 >= local, "{drift} {local}");
                assert!(local == 0 || clocks.local(Monotonic(at.0 - 1)).0 < local);
            }
        }
    }
}
