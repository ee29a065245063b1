//! Whether watches with `prev_kv` keep up with three members at their highest write rate.

use super::kubernetes::Report;

/// The least write rate, as a multiple of Go's. Slow writes alone would also bound the lag.
pub const RATE_FACTOR_MIN: f64 = 3.0;

/// A lag below this may grow by any factor.
const SHORT_LAG_MS: f64 = 1000.0;
const GROWTH_MAX: f64 = 1.5;

/// The median lag of the slowest watcher, in the first and in the last quarter of a run.
#[derive(Clone, Copy)]
pub struct Lag {
    pub first_ms: f64,
    pub last_ms: f64,
}

impl Lag {
    pub fn of(updates: &Report) -> Self {
        Self {
            first_ms: updates.get("watch_first_lag_ms"),
            last_ms: updates.get("watch_last_lag_ms"),
        }
    }

    pub fn is_bounded(self) -> bool {
        self.last_ms < SHORT_LAG_MS || self.last_ms <= GROWTH_MAX * self.first_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bounded_lag_is_short_or_grows_little() {
        let is_bounded = |first_ms, last_ms| Lag { first_ms, last_ms }.is_bounded();
        assert!(is_bounded(10.0, 999.0));
        assert!(is_bounded(2000.0, 3000.0));
        assert!(!is_bounded(10.0, 1000.0));
        assert!(!is_bounded(2000.0, 3001.0));
        assert!(!is_bounded(2000.0, f64::NAN));
    }
}
