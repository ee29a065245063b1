//! Bounds on memory, message sizes and batch sizes that no flag sets.
//!
//! A server takes them [from the memory plan](Limits::for_memory), except for the password threads.
//! Tests lower them to reach a bound sooner.

use std::time::Duration;

use backend::LocationLimits;
use flow::Budget;

/// The watch streams whose reserves the memory plan covers.
const PLANNED_STREAMS: usize = 4096;

/// Internal bounds of a member.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Limits {
    /// Bytes of entries that raft keeps in memory. Older entries are read back from the WAL.
    pub raft_log_bytes: u64,
    /// Bytes of entries in one append to a follower. A larger entry is sent alone.
    pub append_bytes: u64,
    /// Appends in flight to one follower.
    pub inflight_appends: usize,
    /// Bytes of entries in flight to one follower. At least `append_bytes`.
    pub inflight_bytes: u64,
    /// Bytes of entries that a follower has received but not yet persisted.
    pub unstored_bytes: u64,
    /// Bytes of applied writes that may wait for a commit while another buffer of that size is
    /// being committed.
    pub buffer_bytes: usize,
    /// Index leaves, of up to 64 keys each, that a compaction rewrites between two batches of
    /// entries.
    pub compacted_leaves: usize,
    /// The interval between checkpoints of a lease's remaining TTL.
    pub lease_checkpoint_interval: Duration,
    /// Expired leases that the leader revokes in one batch. At least 1.
    pub lease_revoke_batch: usize,
    /// The most disk space that is kept free for reads, compactions and restarts. With 0, the
    /// member writes until a write fails.
    pub disk_reserve_bytes: u64,
    /// The size of the database from which a member keeps an index file, and starts without reading
    /// its released WAL segments. A smaller one is scanned in about a tenth of a second.
    pub index_file_bytes_min: u64,
    /// The table from which large lists learn where their records are in the database.
    pub locations: LocationLimits,
    /// Password hashes that run at a time. Each occupies a core.
    pub password_threads: usize,
    /// The smallest window of proposals in flight.
    pub window_bytes: usize,
    /// Bounds for watches.
    pub watch: WatchLimits,
}

/// Bounds on what is read, built and queued for watches.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct WatchLimits {
    /// Bytes that may be queued for a stream before its watchers are paused.
    pub stream_bytes: usize,
    /// Bytes that are divided among the streams. See `watch::Limits::total_bytes_max`.
    pub total_bytes: usize,
    /// Bytes that each stream may queue however many streams there are. At most `stream_bytes`.
    pub stream_bytes_min: usize,
    /// Responses that may wait for a stream's reader; one more closes it. Every response has a
    /// `watch::weight`, so events reach `stream_bytes` first and only a flood of control
    /// messages reaches this limit.
    pub stream_responses: usize,
    /// Bytes of history read at a time, and of events in a response that merges revisions. Well
    /// below the 4 MiB that gRPC clients accept by default.
    pub read_bytes: usize,
    /// Events built in one batch.
    pub events: usize,
    /// The size above which a response is fragmented for a client that allows it, if this is below
    /// the maximum request size.
    pub fragment_bytes: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self::for_memory(u64::MAX)
    }
}

impl Limits {
    /// The limits for `--max-memory-bytes`.
    ///
    /// Raft's message limits match Go etcd's (`docs/dev/formats/peer.md`), which does not limit
    /// in-flight or unpersisted bytes. Rewriting `compacted_leaves` takes less than a millisecond.
    #[must_use]
    pub fn for_memory(bytes: u64) -> Self {
        Self {
            raft_log_bytes: Budget::RaftLog.of(bytes) as u64,
            append_bytes: 1 << 20,
            inflight_appends: 512,
            inflight_bytes: Budget::Inflight.of(bytes) as u64,
            unstored_bytes: Budget::Unstored.of(bytes) as u64,
            buffer_bytes: Budget::WriteBuffers.of(bytes) / 2,
            compacted_leaves: 32,
            lease_checkpoint_interval: lease::CHECKPOINT_INTERVAL,
            lease_revoke_batch: 500,
            disk_reserve_bytes: 64 << 20,
            index_file_bytes_min: 64 << 20,
            locations: LocationLimits {
                memory_bytes: Budget::Locations.of(bytes),
                ..LocationLimits::default()
            },
            password_threads: 2,
            window_bytes: flow::WINDOW_BYTES,
            watch: WatchLimits {
                stream_bytes: 4 << 20,
                total_bytes: Budget::WatchEvents.of(bytes) / 2,
                stream_bytes_min: Budget::WatchReserves.of(bytes) / PLANNED_STREAMS,
                stream_responses: 64 << 10,
                read_bytes: 1 << 20,
                events: 64 << 10,
                fragment_bytes: usize::MAX,
            },
        }
    }
}
