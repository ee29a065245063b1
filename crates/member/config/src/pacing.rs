//! Settings that pace background work.

use std::time::Duration;

use crate::config::{Flags, limit_or};

/// The batch sizes and intervals of database commits and compaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Batching {
    /// The longest time before the backend commits anything but keys and leases.
    pub commit_interval: Duration,
    /// The age until which writes of keys and leases wait. Zero if the interval is given, and with
    /// the periodic corruption check, as in Go.
    pub commit_age: Duration,
    /// The most operations before the backend commits; at least 1.
    pub commit_limit: u64,
    /// Revisions removed in one step of a compaction; at least 1.
    pub compaction_limit: u64,
    /// Pause between steps of a compaction.
    pub compaction_sleep: Duration,
}

impl Batching {
    pub(crate) fn from_flags(flags: &Flags) -> Self {
        let is_periodic = flags.backend_batch_interval.or(flags.corrupt_check_time).is_some();
        Self {
            commit_age: Duration::from_secs(if is_periodic { 0 } else { 5 }),
            commit_interval: flags.backend_batch_interval.unwrap_or(Duration::from_millis(100)),
            commit_limit: limit_or(flags.backend_batch_limit, 10_000),
            compaction_limit: limit_or(flags.compaction_batch_limit, 1000),
            compaction_sleep: flags.compaction_sleep_interval.unwrap_or(Duration::from_millis(10)),
        }
    }
}

/// The intervals of the periodic checks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CheckIntervals {
    /// The interval between hash comparisons with the other members; `None` disables them.
    pub corruption: Option<Duration>,
    /// The interval at which the leader compares compaction hashes.
    pub compact_hash: Duration,
    /// The interval between checks whether a downgrade has finished; `None` disables them.
    pub downgrade: Option<Duration>,
}

impl CheckIntervals {
    pub(crate) fn from_flags(flags: &Flags) -> Self {
        Self {
            corruption: flags.corrupt_check_time,
            compact_hash: flags.compact_hash_check_time.or_zero(),
            downgrade: flags.downgrade_check_time,
        }
    }
}
