//! Arithmetic on counts, and a member's totals with their latency histogram.

use std::time::Duration;

pub(crate) use proto::oxetcd::v1::ActivityCounts as Counts;

/// Bucket `n` holds the latencies below `2^n` nanoseconds that are in no earlier bucket. The last
/// also holds all latencies above its bound of about nine minutes.
const BUCKETS: usize = 40;

/// Adds `more` to `sum`. Wrapping keeps overflow checks off the path of every request.
#[inline]
pub(crate) fn add(sum: &mut Counts, more: &Counts) {
    *sum = Counts {
        latency_max_nanos: sum.latency_max_nanos.max(more.latency_max_nanos),
        ..combine(sum, more, u64::wrapping_add)
    };
}

/// Applies `operation` to each field that is a sum, and keeps the maximum of `left`.
#[inline]
fn combine(left: &Counts, right: &Counts, operation: impl Fn(u64, u64) -> u64) -> Counts {
    Counts {
        requests: operation(left.requests, right.requests),
        writes: operation(left.writes, right.writes),
        failed: operation(left.failed, right.failed),
        received_bytes: operation(left.received_bytes, right.received_bytes),
        sent_bytes: operation(left.sent_bytes, right.sent_bytes),
        events: operation(left.events, right.events),
        timed: operation(left.timed, right.timed),
        latency_nanos: operation(left.latency_nanos, right.latency_nanos),
        latency_max_nanos: left.latency_max_nanos,
    }
}

/// How busy a row is. A request, a watch event and a kibibyte each weigh one, so that a few huge
/// responses rank with many small requests.
#[inline]
pub(crate) fn weight(counts: &Counts) -> u64 {
    let kibibytes = counts.received_bytes.wrapping_add(counts.sent_bytes) >> 10;
    counts.requests.wrapping_add(counts.events).wrapping_add(kibibytes).max(1)
}

/// All traffic of a member in some period.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Totals {
    /// The sums. The maximum latency is always that since the member's start.
    pub counts: Counts,
    latencies: [u64; BUCKETS],
}

impl Default for Totals {
    fn default() -> Self {
        Self { counts: Counts::default(), latencies: [0; BUCKETS] }
    }
}

impl Totals {
    #[inline]
    pub(crate) fn observe(&mut self, latency_nanos: u64) {
        let bits = (u64::BITS - latency_nanos.leading_zeros()) as usize;
        self.latencies[bits.min(BUCKETS - 1)] += 1;
    }

    pub(crate) fn add(&mut self, more: &Self) {
        add(&mut self.counts, &more.counts);
        self.latencies.iter_mut().zip(more.latencies).for_each(|(sum, more)| *sum += more);
    }

    /// The traffic between `earlier` totals and these.
    #[must_use]
    pub fn since(&self, earlier: &Self) -> Self {
        let between = |at: usize| self.latencies[at].saturating_sub(earlier.latencies[at]);
        Self {
            counts: combine(&self.counts, &earlier.counts, u64::wrapping_sub),
            latencies: std::array::from_fn(between),
        }
    }

    /// An estimate, within a factor of two, of the latency that a `fraction` of the requests did not
    /// exceed. Zero if there were none.
    #[must_use]
    pub fn quantile(&self, fraction: f64) -> Duration {
        let mut rank = fraction.clamp(0.0, 1.0) * self.latencies.iter().sum::<u64>() as f64;
        for (bits, &count) in self.latencies.iter().enumerate() {
            if count > 0 && rank <= count as f64 {
                let lower = ((1_u64 << bits) / 2) as f64;
                return Duration::from_nanos((lower * (1.0 + rank / count as f64)) as u64);
            }
            rank -= count as f64;
        }
        Duration::ZERO
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantiles_cover_only_the_period() {
        let mut earlier = Totals::default();
        (0..1000).for_each(|_| earlier.observe(u64::MAX));
        let mut later = earlier;
        (0..98).for_each(|_| later.observe(100_000));
        (0..2).for_each(|_| later.observe(50_000_000));
        let period = later.since(&earlier);
        assert!((50..200).contains(&period.quantile(0.5).as_micros()));
        assert!((25..100).contains(&period.quantile(0.99).as_millis()));
        assert_eq!(later.since(&later).quantile(0.99), Duration::ZERO);
    }
}
