//! Samples of load, latency and size, taken from counters that the member keeps anyway.

use std::collections::VecDeque;
use std::time::Duration;

use env::Monotonic;
use jobs::Job;
use proto::inspection::Sample;
use proto::oxetcd::v1::Latency;
use types::locked;

use super::InspectionService;
use crate::metrics::Distribution;
use crate::state::Context;

const INTERVAL: Duration = Duration::from_secs(5);
/// One hour of samples.
const SAMPLES_MAX: usize = 720;
/// The five minutes that a report's latencies cover, in intervals.
const RECENT_INTERVALS: usize = 60;

/// The counters at one moment.
struct Reading {
    at: Monotonic,
    requests: activity::Totals,
    wal_syncs: Distribution,
    commits: Distribution,
}

impl Reading {
    fn take(context: &Context) -> Self {
        let storage = &context.metrics().storage;
        Self {
            at: context.now(),
            requests: context.activity().totals(),
            wal_syncs: storage.wal_syncs(),
            commits: storage.commits(),
        }
    }
}

/// Both lists are oldest first.
pub(super) struct Samples {
    samples: VecDeque<Sample>,
    /// Never empty.
    readings: VecDeque<Reading>,
}

impl Samples {
    pub(super) fn new(context: &Context) -> Self {
        Self { samples: VecDeque::new(), readings: [Reading::take(context)].into() }
    }

    /// The latencies of WAL syncs and of commits, from the oldest reading until now.
    pub(super) fn recent_latencies(&self, context: &Context) -> (Latency, Latency) {
        let oldest = &self.readings[0];
        let storage = &context.metrics().storage;
        (storage.wal_syncs().since(&oldest.wal_syncs), storage.commits().since(&oldest.commits))
    }

    /// Adds the sample that ends with `reading`. `sample` has its time and sizes.
    fn add(&mut self, reading: Reading, mut sample: Sample) {
        let previous = &self.readings[self.readings.len() - 1];
        let seconds = reading.at.since(previous.at).max(INTERVAL).as_secs_f64();
        let requests = reading.requests.since(&previous.requests);

        let counts = &requests.counts;
        sample.reads_per_second = counts.requests.saturating_sub(counts.writes) as f64 / seconds;
        sample.writes_per_second = counts.writes as f64 / seconds;
        sample.request_latency = Latency {
            count: counts.timed,
            mean_us: counts.latency_nanos / counts.timed.max(1) / 1000,
            p50_us: requests.quantile(0.5).as_micros() as u64,
            p99_us: requests.quantile(0.99).as_micros() as u64,
        };
        sample.wal_fsync = reading.wal_syncs.since(&previous.wal_syncs);

        push(&mut self.samples, sample, SAMPLES_MAX);
        push(&mut self.readings, reading, RECENT_INTERVALS);
    }
}

fn push<T>(ring: &mut VecDeque<T>, item: T, len_max: usize) {
    if ring.len() == len_max {
        ring.pop_front();
    }
    ring.push_back(item);
}

impl InspectionService {
    /// The samples of the last hour, oldest first.
    #[must_use]
    pub fn samples(&self) -> Vec<Sample> {
        locked(&self.samples).samples.iter().copied().collect()
    }

    /// Takes a sample in every interval.
    pub(crate) async fn take_samples(self, job: Job) {
        loop {
            self.context.sleep(INTERVAL).await;
            let sample = Sample {
                time_unix_ms: self.context.clock().wall().unix_millis() as i64,
                db_size: self.state.sizes().reported(),
                db_size_in_use: self.state.sizes().reported_in_use(),
                ..Sample::default()
            };
            let reading = Reading::take(&self.context);
            locked(&self.samples).add(reading, sample);
            job.succeeded();
        }
    }
}

#[cfg(test)]
mod tests {
    use telemetry::Histogram;

    use super::*;

    #[test]
    fn samples_cover_an_hour_and_readings_five_minutes() {
        let syncs = Histogram::new(&[0.001]);
        let reading = |number: u32| Reading {
            at: Monotonic(0) + INTERVAL * number,
            requests: activity::Totals::default(),
            wal_syncs: Distribution::of(&syncs),
            commits: Distribution::default(),
        };
        let mut samples = Samples { samples: VecDeque::new(), readings: [reading(0)].into() };
        for number in 1..=1000 {
            syncs.observe(0.001);
            samples
                .add(reading(number), Sample { time_unix_ms: number.into(), ..Sample::default() });
        }
        assert_eq!((samples.samples.len(), samples.samples[0].time_unix_ms), (720, 281));
        assert!(samples.samples.iter().all(|sample| sample.wal_fsync.count == 1));
        assert_eq!(Distribution::of(&syncs).since(&samples.readings[0].wal_syncs).count, 59);
    }
}
