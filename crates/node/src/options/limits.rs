//! How much a member holds, sends or does at a time: the bounds that no flag sets.
//!
//! Knows nothing of what keeps to them. Every server has the [default](Limits::default); less is for
//! tests that are to get to a bound soon.

use std::time::Duration;

/// See the module.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Limits {
    /// Bytes of entries that raft keeps in memory; older ones are read back from the log.
    pub raft_log_bytes: u64,
    /// Bytes of entries in one append to a follower; a larger entry goes alone.
    pub append_bytes: u64,
    /// Appends on their way to one follower.
    pub inflight_appends: usize,
    /// Bytes of entries on their way to one follower: `append_bytes` or more.
    pub inflight_bytes: u64,
    /// Bytes of entries that a follower holds and has not stored yet.
    pub unstored_bytes: u64,
    /// Bytes of what is applied and waits to be written to the database, while as many are being
    /// written.
    pub buffer_bytes: usize,
    /// Leaves of the index, of up to 64 keys each, that a compaction rewrites between two batches of
    /// entries.
    pub compacted_leaves: usize,
    /// How long before a lease's remaining time is noted again.
    pub lease_checkpoint_interval: Duration,
    /// Leases that a leader ends in a second: 2 or more.
    pub lease_revokes_per_second: usize,
    /// What is queued for those who watch.
    pub watch: WatchLimits,
}

/// How much is read, made and queued for watches.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct WatchLimits {
    /// Bytes that may be queued for a stream before its watches have to wait.
    pub stream_bytes: usize,
    /// Bytes that may be queued for all streams: where there are many, each has its share.
    pub total_bytes: usize,
    /// Bytes that each stream may have queued, however many there are: `stream_bytes` or less.
    pub stream_bytes_min: usize,
    /// Responses that may be queued for a stream; one more ends it. There are `stream_bytes` before, as
    /// each [weighs](watch::weight) something, so that only a flood of control messages gets here.
    pub stream_responses: usize,
    /// Bytes of history read at a time, and of events in a response that merges revisions. Well below
    /// the 4 MiB that gRPC clients accept by default.
    pub read_bytes: usize,
    /// Events that are made at a time.
    pub events: usize,
    /// Bytes from which on a response is split for a client that allows it, if the largest request has
    /// more.
    pub fragment_bytes: usize,
}

impl Default for Limits {
    /// Raft's are those of all members of etcd (spec/peer.md 5.8), which have none for bytes that are on
    /// their way or not stored. What a compaction rewrites takes less than a millisecond.
    fn default() -> Self {
        Self {
            raft_log_bytes: 16 << 20,
            append_bytes: 1 << 20,
            inflight_appends: 512,
            inflight_bytes: 32 << 20,
            unstored_bytes: 64 << 20,
            buffer_bytes: backend::BUFFER_BYTES_MAX,
            compacted_leaves: 32,
            lease_checkpoint_interval: lease::CHECKPOINT_INTERVAL,
            lease_revokes_per_second: lease::REVOKES_PER_SECOND,
            watch: WatchLimits::default(),
        }
    }
}

impl Default for WatchLimits {
    fn default() -> Self {
        Self {
            stream_bytes: 4 << 20,
            total_bytes: 256 << 20,
            stream_bytes_min: 64 << 10,
            stream_responses: 64 << 10,
            read_bytes: 1 << 20,
            events: 64 << 10,
            fragment_bytes: usize::MAX,
        }
    }
}
