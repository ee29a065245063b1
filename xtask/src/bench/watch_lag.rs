//! Whether watches with `prev_kv` keep up with three members at their highest write rate.

use anyhow::{Context, Result};

use super::kubernetes::{Report, Store};
use super::subject::Run;

pub const ROW: &str = "watch-lag";
pub const MEMBERS: usize = 3;
/// The least write rate, as a multiple of Go's. Slow writes alone would also bound the lag.
pub const RATE_FACTOR_MIN: f64 = 3.0;

const SECONDS: f64 = 10.0;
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

/// One round of what the row `members` of `bench kubernetes` measures once.
pub fn measure(run: &mut Run, store: &Store) -> Result<()> {
    // The other sides' writes must not delay this round's syncs.
    rustix::fs::sync();
    let seconds = SECONDS / run.scale.divisor as f64;
    let updates = store.updates(0, Some(seconds))?.finish().with_context(|| store.log())?;

    let lag = Lag::of(&updates);
    run.record("watch-lag.rate", updates.per_second());
    run.record("watch-lag.failed", updates.get("failures"));
    run.record("watch-lag.first", lag.first_ms);
    run.record("watch-lag.last", lag.last_ms);
    run.record("watch-lag.growth", lag.last_ms / lag.first_ms);
    eprintln!("    watches keep up: {}", lag.is_bounded());
    Ok(())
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
