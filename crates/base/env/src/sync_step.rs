//! How many bytes the writer of a large file puts between two syncs.
//!
//! The WAL's syncs wait while the device writes a step, so steps should be small. But if every sync
//! has a high fixed cost, as on network storage, small steps limit the throughput. The step therefore
//! doubles while that raises the throughput by a quarter, and otherwise halves.

use std::time::Duration;

const BYTES_MIN: u64 = 2 << 20;
const BYTES_MAX: u64 = 64 << 20;
/// After a faster sync, a larger step would gain too little.
const FAST_SYNC: Duration = Duration::from_millis(10);
/// After a slower sync, the step may exceed [`BYTES_MAX`]. On a mounted object store, each sync
/// uploads the whole file.
const VERY_SLOW_SYNC: Duration = Duration::from_millis(250);
/// The most syncs of the smallest step between two attempts at a larger one.
const BACKOFF_SYNCS_MAX: u32 = 64;

/// The size of a writer's next step, which follows the durations of its syncs.
#[derive(Clone, Debug)]
pub struct SyncStep {
    bytes: u64,
    /// The previous size, and the duration of its sync.
    previous: Option<(u64, Duration)>,
    /// The syncs until the next attempt at a larger step, and the same after that one has failed.
    syncs_until_growth: u32,
    backoff_syncs: u32,
}

impl Default for SyncStep {
    fn default() -> Self {
        Self { bytes: BYTES_MIN, previous: None, syncs_until_growth: 0, backoff_syncs: 1 }
    }
}

impl SyncStep {
    /// The number of unsynced bytes at which a sync is due.
    #[must_use]
    pub const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Records how long the sync of one step took.
    pub fn record(&mut self, took: Duration) {
        let next = if took < FAST_SYNC || !self.is_larger_better(took) {
            self.bytes / 2
        } else if self.syncs_until_growth > 0 {
            self.syncs_until_growth -= 1;
            return;
        } else if self.bytes >= BYTES_MAX && took < VERY_SLOW_SYNC {
            // Measures the smaller size again, since the disk may have changed.
            self.bytes / 2
        } else {
            self.bytes.saturating_mul(2)
        };

        if next <= BYTES_MIN {
            *self = Self {
                syncs_until_growth: self.backoff_syncs,
                backoff_syncs: (self.backoff_syncs * 2).min(BACKOFF_SYNCS_MAX),
                ..Self::default()
            };
        } else {
            self.previous = Some((self.bytes, took));
            self.bytes = next;
        }
    }

    /// Whether the larger of the last two sizes has a quarter more throughput. True if unknown.
    fn is_larger_better(&self, took: Duration) -> bool {
        let Some(previous) = self.previous else { return true };
        let current = (self.bytes, took);
        let throughput = |(bytes, took): (u64, Duration)| bytes as f64 / took.as_secs_f64();
        throughput(current.max(previous)) > 1.25 * throughput(current.min(previous))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The steps of a file, in MiB. `sync_ms` gets a step and the file's size after it.
    fn steps(file_mib: u64, sync_ms: fn(u64, u64) -> u64) -> Vec<u64> {
        let mut step = SyncStep::default();
        let mut steps = Vec::new();
        let mut written = 0;
        while written < file_mib {
            let mib = step.bytes() >> 20;
            written += mib;
            steps.push(mib);
            step.record(Duration::from_millis(sync_ms(mib, written)));
        }
        steps
    }

    #[test]
    fn fast_disk_keeps_the_smallest_step_despite_single_slow_syncs() {
        assert_eq!(steps(1000, |_, size| if size % 50 == 0 { 80 } else { 4 }), [2; 500]);
    }

    #[test]
    fn disk_with_low_throughput_rarely_gets_a_larger_step() {
        let mut steps = steps(2000, |mib, _| 1 + 8 * mib);
        steps.retain(|mib| *mib > 2);
        assert!(steps.len() < 25 && steps.iter().all(|mib| *mib == 4), "{steps:?}");
    }

    #[test]
    fn fixed_cost_of_syncs_adds_less_than_half_to_the_time() {
        assert_eq!(steps(300, |mib, _| 100 + 2 * mib), [2, 4, 8, 16, 32, 64, 32, 64, 32, 64]);

        let syncs = steps(2500, |mib, _| 30 + 2 * mib).len();
        assert!(syncs * 30 < 2500, "{syncs}");
    }

    #[test]
    fn step_shrinks_when_the_fixed_cost_ends() {
        let steps = steps(1000, |mib, size| 2 * mib + if size < 300 { 100 } else { 0 });
        assert!(steps.ends_with(&[2; 100]), "{steps:?}");
    }

    #[test]
    fn mounted_object_store_gets_few_syncs() {
        assert_eq!(steps(4000, |_, _| 900).last(), Some(&2048));

        let syncs = steps(8000, |_, size| 100 + 10 * size).len();
        assert!(syncs < 30, "{syncs}");
    }
}
