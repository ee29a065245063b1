//! Latencies of a whole run, and of each of its seconds.

use std::time::Duration;

use crate::latency::Latencies;

/// Latencies, grouped by the second of the run in which their operations were due.
#[derive(Default)]
pub struct Series {
    pub all: Latencies,
    seconds: Vec<Latencies>,
}

impl Series {
    /// Records `count` operations that were due at `due` and lasted until `end`.
    pub fn record(&mut self, due: Duration, end: Duration, count: u64) {
        let second = due.min(end).as_secs() as usize;
        if self.seconds.len() <= second {
            self.seconds.resize(second + 1, Latencies::default());
        }
        for latencies in [&mut self.all, &mut self.seconds[second]] {
            latencies.record_many(end.saturating_sub(due), count);
        }
    }

    /// The median of the p99 of each second.
    pub fn typical_p99(&self) -> Duration {
        let used = self.seconds.iter().filter(|second| second.count() > 0);
        median(used.map(|second| second.quantile(0.99)).collect())
    }
}

/// The median. For an even count, the higher of the two middle values; zero if there are none.
pub fn median(mut durations: Vec<Duration>) -> Duration {
    durations.sort();
    durations.get(durations.len() / 2).copied().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_slow_second_changes_only_the_overall_p99() {
        let mut series = Series::default();
        for (second, micros) in [(0, 10), (1, 5_000_000), (4, 20)] {
            let due = Duration::from_secs(second);
            series.record(due, due + Duration::from_micros(micros), 100);
        }
        assert_eq!(series.typical_p99(), Duration::from_micros(20));
        assert_eq!(series.all.quantile(0.99).as_secs(), 5);
    }
}
