//! Measures the free space, and derives the member's standing and the limits of its writes from it.

use std::path::Path;
use std::sync::atomic::Ordering;
use std::time::Duration;

use env::Disk;
use fitness::{Volume, allowance_of, tombstone_bytes};
use jobs::{Job, JobSpec};
use types::locked;

use super::DiskGuard;
use crate::pipeline::apply::ApplyEvent;
use crate::state::{Allowance, Standing};

pub(crate) const MEASUREMENT_JOB: JobSpec = JobSpec::periodic("disk-measurement");

/// The time between measurements, which notice other programs' files.
const INTERVAL: Duration = Duration::from_secs(1);
/// The same while less than `NEAR_BYTES` of entries fit.
const NEAR_INTERVAL: Duration = Duration::from_millis(100);
const NEAR_BYTES: u64 = 256 << 20;
/// The least time between measurements.
const PAUSE: Duration = Duration::from_millis(5);
/// Bounds on the bytes of entries between measurements.
const MEASURE_BYTES_MIN: u64 = 256 << 10;
const MEASURE_BYTES_MAX: u64 = 32 << 20;

impl DiskGuard {
    /// Measures the disks periodically, and whenever enough entries have been appended.
    pub(crate) async fn watch_disk(self, job: Job) {
        loop {
            self.run_measurement().await;
            job.succeeded();
            let is_near = self.shared.request_max.load(Ordering::Relaxed) < NEAR_BYTES;
            let interval = self.context.until_tick(if is_near { NEAR_INTERVAL } else { INTERVAL });
            if self.context.timeout(interval, self.space().measurement_due()).await.is_ok() {
                self.context.sleep(PAUSE).await;
            }
        }
    }

    /// Updates the limits and the standing, for another job or a request. After a panic, which
    /// counts for [`MEASUREMENT_JOB`], the caller goes on with the last measurement.
    pub(super) async fn measure(&self) {
        let _ = self.context.jobs().get(MEASUREMENT_JOB).attempt(self.run_measurement()).await;
    }

    async fn run_measurement(&self) {
        let _measuring = self.shared.measuring.lock().await;
        let guard = self.clone();
        self.context.blocking(move || guard.measure_now()).await;
    }

    /// Like [`measure`](Self::measure), but blocks.
    pub(super) fn measure_now(&self) {
        let space = self.space();
        let view = self.state.view();

        // Both precede the query, or it could miss bytes that count as written or as freed.
        let settled = space.settle(view.read.committed().position().index);
        let trims = *locked(&self.shared.trims);
        let tombstones = tombstone_bytes(view.read.live_keys() as u64, view.read.live_key_bytes());
        let members = view.cluster.members().count().max(1) as u64;
        // A view pins database pages, and the queries below can block.
        drop(view);

        let has_alarm = self.is_alarm_active();
        let volumes = self.query_volumes(tombstones);
        let appended = space.appended();
        let unsettled = appended - settled;

        let wants_trim = volumes.iter().any(|volume| trims.is_due(volume, appended));
        let trimmed = || volumes.iter().map(|it| it.after_trim(trims.expected_gain(appended)));
        let allowance = allowance_of(volumes.iter().copied());
        let soon = if wants_trim { allowance_of(trimmed()) } else { allowance };
        if wants_trim {
            self.shared.trim_due.notify_one();
        }

        // The member is stuck if a refused append would not fit even after a commit and a trim.
        // Otherwise a measurement only tells low from not low, and the `fitness` core decides the
        // rest.
        let changed = space.change_standing(|before| {
            let refused = space.refused();
            let is_stuck = unsettled == 0 && refused > soon.peers;
            let was_low = has_alarm || before != Standing::Room;
            let is_low = trimmed().any(|volume| volume.is_low(unsettled, was_low));
            match before {
                _ if is_stuck => Standing::Paused,
                Standing::Paused if refused > 0 => Standing::Paused,
                _ if !is_low => Standing::Room,
                Standing::Room | Standing::Paused => Standing::Deciding,
                decided => decided,
            }
        });

        let (clients, request_max) = match space.standing() {
            Standing::Room => (allowance.clients, soon.clients),
            Standing::Minority => (allowance.peers, soon.peers),
            Standing::Deciding | Standing::Majority | Standing::Paused => (0, soon.peers),
        };
        let step = allowance.clients.min(space.window()) / 4;
        let measure_after = step.clamp(MEASURE_BYTES_MIN, MEASURE_BYTES_MAX);
        space.allow(settled, Allowance { clients, ..allowance }, members, measure_after);
        self.shared.request_max.store(request_max, Ordering::Relaxed);
        if unsettled > clients / 2 {
            // Only a commit settles entries, and the batch interval may be long.
            self.queues.apply().push(ApplyEvent::Tick);
        }

        space.set_spare(volumes[0].available.saturating_sub(volumes[0].threshold));
        self.note_wal_volume(&volumes);
        *locked(&self.shared.volumes) = volumes;
        self.context.signals().wake();
        self.report(changed);
    }

    fn query_volumes(&self, tombstones: u64) -> Vec<Volume> {
        let disk = self.context.disk();
        let reserve_max = self.context.limits().disk_reserve_bytes;

        let Usage { id, size, available, inodes } = query(disk, &self.shared.paths.snap);
        let bytes = (size, available.saturating_sub(self.space().snapshot_bytes()));
        let wal = query(disk, &self.shared.paths.wal);
        let wal_bytes = (wal.size, wal.available);

        let is_shared = id == wal.id;
        let bytes = if is_shared { bytes.min(wal_bytes) } else { bytes };
        let database =
            Volume { inodes, ..Volume::new(bytes, reserve_max, Some(tombstones), is_shared) };
        if is_shared {
            return vec![database];
        }

        let has_wal = true;
        vec![
            database,
            Volume { inodes: wal.inodes, ..Volume::new(wal_bytes, reserve_max, None, has_wal) },
        ]
    }
}

/// The state of a file system. Sizes are in bytes.
struct Usage {
    id: u64,
    size: u64,
    available: u64,
    /// The available inodes.
    inodes: u64,
}

/// Queries the file system of `directory`. A failed query does not mean that it is full.
fn query(disk: &dyn Disk, directory: &Path) -> Usage {
    let (id, size) = disk.volume(directory).map_or((0, u64::MAX), |it| (it.id, it.size));
    let inodes = disk.available_inodes(directory).unwrap_or(u64::MAX);
    let available = disk.available(directory).unwrap_or(u64::MAX);
    Usage { id, size, available, inodes }
}
