//! A latency histogram whose buckets are at most 1/32 of their value wide.

use std::time::Duration;

/// The base-2 logarithm of the number of linear buckets per power of two.
const SUB_BITS: u32 = 5;

/// A histogram of latencies, with microsecond resolution.
#[derive(Clone, Debug, Default)]
pub struct Latencies {
    counts: Vec<u64>,
    total: u64,
}

impl Latencies {
    /// Records one sample.
    pub fn record(&mut self, latency: Duration) {
        self.record_many(latency, 1);
    }

    /// Records `count` samples of the same latency.
    pub fn record_many(&mut self, latency: Duration, count: u64) {
        let bucket = bucket(u64::try_from(latency.as_micros()).unwrap_or(u64::MAX));
        if self.counts.len() <= bucket {
            self.counts.resize(bucket + 1, 0);
        }
        self.counts[bucket] += count;
        self.total += count;
    }

    /// The number of samples.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.total
    }

    /// The latency that the fraction `share` of the samples did not exceed; zero if there are none.
    #[must_use]
    pub fn quantile(&self, share: f64) -> Duration {
        let rank = ((self.total as f64 * share).ceil() as u64).max(1);
        let mut seen = 0;
        for (bucket, count) in self.counts.iter().enumerate() {
            seen += count;
            if seen >= rank {
                return Duration::from_micros(upper_bound(bucket));
            }
        }
        Duration::ZERO
    }
}

fn bucket(micros: u64) -> usize {
    let exponent = micros.max(1).ilog2().saturating_sub(SUB_BITS);
    (u64::from(exponent << SUB_BITS) + (micros >> exponent)) as usize
}

fn upper_bound(bucket: usize) -> u64 {
    let bucket = bucket as u64;
    let exponent = (bucket >> SUB_BITS).saturating_sub(1);
    let within = bucket - (exponent << SUB_BITS);
    ((within + 1) << exponent) - 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bucket_upper_bound_is_within_a_32nd_of_the_value() {
        for micros in (0..5000).chain([1 << 20, (1 << 30) + 12345]) {
            let bound = upper_bound(bucket(micros));
            assert!(bound >= micros && bound - micros <= micros / 32, "{micros} {bound}");
        }
    }

    #[test]
    fn quantiles_are_accurate_to_one_bucket() {
        let mut latencies = Latencies::default();
        (1..=1000).for_each(|millis| latencies.record(Duration::from_millis(millis)));
        let median = latencies.quantile(0.5).as_millis();
        assert!((500..=516).contains(&median), "{median}");
        let tail = latencies.quantile(0.99).as_millis();
        assert!((990..=1022).contains(&tail), "{tail}");
    }
}
