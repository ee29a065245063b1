//! Limits identical warnings and errors, which a retry loop would otherwise log for as long as its
//! cause lasts. Each line has a leaky bucket: a burst is logged, and then one line per interval.
//!
//! Invariant: a line is dropped only after a burst of identical lines.

use std::collections::HashMap;

/// The identical lines that are logged before any is dropped.
const BURST: u64 = 100;
const INTERVAL_NANOS: u64 = 10_000_000_000;
/// The most distinct lines that are tracked.
const LINES_MAX: usize = 1024;

/// The buckets of recent lines, by fingerprint.
#[derive(Default)]
pub(super) struct Repeats(HashMap<u64, Bucket>);

struct Bucket {
    /// The logged lines that still count against the burst.
    level: u64,
    leaked_at: u64,
    /// The lines dropped since the last logged one.
    dropped: u64,
}

impl Repeats {
    /// Counts a line. If it is to be logged, returns how many were dropped since the last one.
    pub fn admit(&mut self, fingerprint: u64, unix_nanos: u64) -> Option<u64> {
        // A full table forgets the lines that do not repeat, or all if that leaves it over half
        // full.
        if self.0.len() >= LINES_MAX {
            self.0.retain(|_, bucket| bucket.level > 1);
            if self.0.len() > LINES_MAX / 2 {
                self.0.clear();
            }
        }

        let new = Bucket { level: 0, leaked_at: unix_nanos, dropped: 0 };
        let bucket = self.0.entry(fingerprint).or_insert(new);
        // The wall clock can also step back.
        let leaked = unix_nanos.abs_diff(bucket.leaked_at) / INTERVAL_NANOS;
        if leaked > 0 {
            bucket.level = bucket.level.saturating_sub(leaked);
            bucket.leaked_at = unix_nanos;
        }

        if bucket.level == BURST {
            bucket.dropped += 1;
            return None;
        }
        bucket.level += 1;
        Some(std::mem::take(&mut bucket.dropped))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_burst_is_followed_by_one_line_per_interval_with_a_count() {
        let mut repeats = Repeats::default();
        let mut flood = |time| (0..150).filter_map(|_| repeats.admit(1, time)).collect::<Vec<_>>();
        assert_eq!(flood(0), [0; 100]);
        assert!(flood(INTERVAL_NANOS - 1).is_empty());
        assert_eq!(flood(INTERVAL_NANOS), [200]);
        assert_eq!(flood(INTERVAL_NANOS * (1 + BURST)).len(), 100);
    }

    #[test]
    fn distinct_lines_are_logged_and_do_not_displace_a_flood() {
        let mut repeats = Repeats::default();
        for line in 1..10_000 {
            assert_eq!(repeats.admit(line, 0), Some(0));
            assert_eq!(repeats.admit(0, 0).is_some(), line <= BURST);
            assert!(repeats.0.len() <= LINES_MAX);
        }
    }
}
