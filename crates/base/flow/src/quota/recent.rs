//! The recent rate of a prefix's puts, for reports.

use std::time::Duration;

use env::Monotonic;

const PERIOD_NANOS: u64 = 5_000_000_000;

/// The puts of the current period of the clock, and of the one before.
#[derive(Clone, Copy, Default)]
pub(super) struct RecentPuts {
    period: u64,
    /// Negative if it corrects puts of the period before.
    current: i64,
    previous: i64,
}

impl RecentPuts {
    pub(super) fn add(&mut self, puts: i64, now: Monotonic) {
        *self = self.at(now);
        self.current += puts;
    }

    /// The mean since the start of the previous period.
    pub(super) fn per_second(self, now: Monotonic) -> u64 {
        let Self { current, previous, .. } = self.at(now);
        let span = Duration::from_nanos(PERIOD_NANOS + now.0 % PERIOD_NANOS);
        ((current + previous) as f64 / span.as_secs_f64()).round() as u64
    }

    pub(super) fn is_empty(self, now: Monotonic) -> bool {
        let Self { current, previous, .. } = self.at(now);
        current == 0 && previous == 0
    }

    fn at(self, now: Monotonic) -> Self {
        let period = now.0 / PERIOD_NANOS;
        match period.saturating_sub(self.period) {
            0 => self,
            1 => Self { period, current: 0, previous: self.current },
            _ => Self { period, ..Self::default() },
        }
    }
}
