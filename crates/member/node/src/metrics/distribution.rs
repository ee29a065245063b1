//! Copies of a latency histogram. The difference of two describes the time between them.

use proto::oxetcd::v1::Latency;
use telemetry::Histogram;

/// The counts of a histogram of seconds, at one moment. The default is the moment of its creation.
#[derive(Clone, Debug, Default)]
pub(crate) struct Distribution {
    /// The upper bound and the count of each bucket. The last bound is infinite.
    buckets: Vec<(f64, u64)>,
    sum: f64,
}

impl Distribution {
    pub(crate) fn of(histogram: &Histogram) -> Self {
        Self { buckets: histogram.buckets(), sum: histogram.sum() }
    }

    /// Summarizes what was observed after the `earlier` copy of the same histogram.
    pub(crate) fn since(&self, earlier: &Self) -> Latency {
        let mut added = self.buckets.clone();
        for ((_, count), (_, before)) in added.iter_mut().zip(&earlier.buckets) {
            *count -= before;
        }

        let count: u64 = added.iter().map(|(_, count)| count).sum();
        if count == 0 {
            return Latency::default();
        }

        let micros = |seconds: f64| (seconds * 1e6).round() as u64;
        Latency {
            count,
            mean_us: micros((self.sum - earlier.sum) / count as f64),
            p50_us: micros(value_at(&added, 0.5 * count as f64)),
            p99_us: micros(value_at(&added, 0.99 * count as f64)),
        }
    }
}

/// The value with `rank` observations below it, as Prometheus's `histogram_quantile` estimates it.
fn value_at(buckets: &[(f64, u64)], mut rank: f64) -> f64 {
    let mut lower = 0.0;
    for &(upper, count) in buckets.iter().filter(|(upper, _)| upper.is_finite()) {
        if rank <= count as f64 {
            return lower + (upper - lower) * rank / count as f64;
        }
        lower = upper;
        rank -= count as f64;
    }
    lower
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_observations_after_the_earlier_copy_count() {
        let histogram = Histogram::new(&[0.001, 0.002, 0.004]);
        histogram.observe(9.0);
        let earlier = Distribution::of(&histogram);
        assert_eq!(earlier.since(&earlier), Latency::default());
        let beyond = Latency { count: 1, mean_us: 9_000_000, p50_us: 4000, p99_us: 4000 };
        assert_eq!(earlier.since(&Distribution::default()), beyond);

        (0..100).for_each(|number| histogram.observe(if number < 50 { 0.001 } else { 0.003 }));
        let expected = Latency { count: 100, mean_us: 2000, p50_us: 1000, p99_us: 3960 };
        assert_eq!(Distribution::of(&histogram).since(&earlier), expected);
    }
}
