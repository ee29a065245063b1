//! Disk metrics of the WAL, the database and snapshots.

use std::time::Duration;

use snap::Saved;
use telemetry::{Gauge, Histogram, Registry, exponential_buckets};

use super::Distribution;

/// How often Go etcd commits while there are writes.
const GO_COMMIT_INTERVAL: Duration = Duration::from_millis(100);
/// The most samples for one commit. Each must stay above 1% of them, to show in the 99th
/// percentile.
const COMMIT_SAMPLES_MAX: u64 = 50;

/// The disk metrics.
pub struct Storage {
    wal_syncs: Histogram,
    wal_writes: Histogram,
    wal_bytes: Gauge,
    commits: Histogram,
    commit_shares: Histogram,
    prepares: Histogram,
    finishes: Histogram,
    defragmentations: Histogram,
    defragmenting: Gauge,
    snapshots_sent: Histogram,
    snapshot_encodes: Histogram,
    snapshot_syncs: Histogram,
    snapshot_saves: Histogram,
}

impl Storage {
    pub(super) fn new(registry: &Registry) -> Self {
        let durations = exponential_buckets(0.001, 2.0, 14);
        let histogram = |name, help| registry.histogram(name, help, &durations);
        register_unused(registry);
        Self {
            wal_syncs: histogram(
                "etcd_disk_wal_fsync_duration_seconds",
                "How long syncs of the log took.",
            ),
            wal_writes: histogram(
                "etcd_disk_wal_write_duration_seconds",
                "How long writes to the log took.",
            ),
            wal_bytes: registry
                .gauge("etcd_disk_wal_write_bytes_total", "Bytes written to the log."),
            commits: histogram(
                "oxetcd_backend_commit_duration_seconds",
                "How long whole commits of the database took.",
            ),
            commit_shares: histogram(
                "etcd_disk_backend_commit_duration_seconds",
                "How long commits of the database took, for each 100 ms of writes.",
            ),
            prepares: histogram(
                "etcd_debugging_disk_backend_commit_spill_duration_seconds",
                "How long the pages of commits took to be written.",
            ),
            finishes: histogram(
                "etcd_debugging_disk_backend_commit_write_duration_seconds",
                "How long the meta pages of commits took to be written.",
            ),
            defragmentations: registry.histogram(
                "etcd_disk_backend_defrag_duration_seconds",
                "How long defragmentations of the database took.",
                &exponential_buckets(0.1, 2.0, 13),
            ),
            defragmenting: registry
                .gauge("etcd_disk_defrag_inflight", "1 while a defragmentation is under way."),
            snapshots_sent: registry.histogram(
                "etcd_disk_backend_snapshot_duration_seconds",
                "How long it took to send snapshots of the database.",
                &exponential_buckets(0.01, 2.0, 17),
            ),
            snapshot_encodes: histogram(
                "etcd_debugging_snap_save_marshalling_duration_seconds",
                "How long it took to encode raft snapshots.",
            ),
            snapshot_syncs: histogram(
                "etcd_snap_fsync_duration_seconds",
                "How long raft snapshots took to be written and synced.",
            ),
            snapshot_saves: histogram(
                "etcd_debugging_snap_save_total_duration_seconds",
                "How long it took to save raft snapshots.",
            ),
        }
    }

    /// Records the syncs and the write of one batch of WAL tasks.
    pub(crate) fn wal_written(&self, syncs: &[Duration], bytes: u64, write: Duration) {
        for sync in syncs {
            self.wal_syncs.observe_duration(*sync);
        }
        if bytes > 0 {
            self.wal_writes.observe_duration(write);
            self.wal_bytes.add(bytes as f64);
        }
    }

    /// The durations of all WAL syncs so far.
    pub(crate) fn wal_syncs(&self) -> Distribution {
        Distribution::of(&self.wal_syncs)
    }

    /// The durations of all database commits so far.
    pub(crate) fn commits(&self) -> Distribution {
        Distribution::of(&self.commits)
    }

    /// Records the saving of a snapshot file.
    pub(crate) fn saved(&self, saved: &Saved) {
        self.snapshot_encodes.observe_duration(saved.encode);
        self.snapshot_syncs.observe_duration(saved.sync);
        self.snapshot_saves.observe_duration(saved.total);
    }

    /// Records a commit's two phases: the data pages, then the meta page. It has `entries` that
    /// were applied within `period`.
    pub(crate) fn committed(
        &self,
        prepare: Duration,
        finish: Duration,
        entries: u64,
        period: Duration,
    ) {
        self.prepares.observe_duration(prepare);
        self.finishes.observe_duration(finish);
        self.commits.observe_duration(prepare + finish);
        for share in commit_shares(prepare, finish, entries, period) {
            self.commit_shares.observe_duration(share);
        }
    }

    /// Counts a defragmentation as in flight until the returned guard is dropped.
    pub(crate) fn defragmentation(&self) -> Defragmentation<'_> {
        self.defragmenting.inc();
        Defragmentation(self)
    }

    /// Records a database snapshot sent to a client.
    pub fn snapshot_sent(&self, took: Duration) {
        self.snapshots_sent.observe_duration(took);
    }
}

/// Divides a commit's duration among the commits that Go etcd would have made of its entries, for
/// which the thresholds of alerts are chosen.
///
/// Even the smallest commit needs two syncs, and `finish` is the time of one. The first share is at
/// least that, so that a disk with slow syncs shows as it does in Go.
fn commit_shares(
    prepare: Duration,
    finish: Duration,
    entries: u64,
    period: Duration,
) -> impl Iterator<Item = Duration> {
    let intervals = (period.as_millis() / GO_COMMIT_INTERVAL.as_millis()) as u64;
    let count = intervals.min(entries).clamp(1, COMMIT_SAMPLES_MAX) as u32;
    let total = prepare + finish;
    let first = (2 * finish).clamp(total / count, total);
    std::iter::once(first).chain((1..count).map(move |_| (total - first) / (count - 1)))
}

/// Registers families that stay empty, for dashboards that expect them.
fn register_unused(registry: &Registry) {
    let durations = exponential_buckets(0.001, 2.0, 14);
    for (name, help, buckets) in [
        (
            "etcd_debugging_disk_backend_commit_rebalance_duration_seconds",
            "Always empty: pages are merged while they are written.",
            &durations,
        ),
        (
            "etcd_snap_db_fsync_duration_seconds",
            "Always empty: syncs of databases from other members count as received snapshots.",
            &durations,
        ),
        (
            "etcd_snap_db_save_total_duration_seconds",
            "Always empty: saving databases from other members counts as received snapshots.",
            &exponential_buckets(0.1, 2.0, 10),
        ),
    ] {
        let _ = registry.histogram(name, help, buckets);
    }
}

/// Counts one defragmentation in flight while it lives.
pub(crate) struct Defragmentation<'a>(&'a Storage);

impl Defragmentation<'_> {
    pub(crate) fn done(self, took: Duration) {
        self.0.defragmentations.observe_duration(took);
    }
}

impl Drop for Defragmentation<'_> {
    fn drop(&mut self) {
        self.0.defragmenting.dec();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commit_alert_fires_for_a_slow_disk_and_not_for_a_large_batch() {
        let millis = Duration::from_millis;
        for (prepare, finish, entries, period, fires) in [
            (600, 60, 500, 5000, false),
            (300, 150, 500, 5000, true),
            (300, 150, 500, 3_600_000, true),
            (600, 10, 500, 100, true),
            (600, 10, 1, 5000, true),
            (15_000, 10, 500, 5000, true),
        ] {
            let shares = commit_shares(millis(prepare), millis(finish), entries, millis(period));
            let shares = Vec::from_iter(shares);
            let slow = shares.iter().filter(|share| **share > millis(250)).count();
            assert_eq!(100 * slow > shares.len(), fires, "{shares:?}");
            assert!(millis(prepare + finish) - shares.iter().sum::<Duration>() < millis(1));
        }
    }
}
