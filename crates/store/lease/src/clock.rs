//! The time by which leases expire, which stops while clients cannot renew them.
//!
//! Invariant: it never runs faster than the caller's clock, so no lease expires early.

use std::time::Duration;

use env::Monotonic;

/// A clock that runs only for as long as it was last allowed to.
pub(crate) struct LeaseClock {
    /// The caller's time at the last [`run_for`](Self::run_for).
    since: Monotonic,
    /// This clock's time at that call.
    base: Monotonic,
    /// How long the clock runs after that call.
    allowance: Duration,
}

impl LeaseClock {
    /// Equals the caller's clock until the first [`run_for`](Self::run_for).
    pub(crate) const UNLIMITED: Self =
        Self { since: Monotonic(0), base: Monotonic(0), allowance: Duration::MAX };

    pub(crate) fn read(&self, now: Monotonic) -> Monotonic {
        self.base + now.since(self.since).min(self.allowance)
    }

    /// The caller's time at which this clock reaches `time`, unless it stops before.
    pub(crate) fn reaches(&self, time: Monotonic) -> Monotonic {
        self.since + time.since(self.base)
    }

    /// Returns how long the clock has been stopped since the previous call.
    pub(crate) fn run_for(&mut self, now: Monotonic, allowance: Duration) -> Duration {
        let stopped = now.since(self.since).saturating_sub(self.allowance);
        *self = Self { since: now, base: self.read(now), allowance };
        stopped
    }
}
