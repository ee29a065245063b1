//! Keeps a member from filling its disks.
//!
//! This module measures the free space and sets the limits of [`DiskSpace`]. As space runs out,
//! puts wait (`admit`) and the WAL is trimmed (`trim`). The `fitness` core then decides whether the
//! member raises NOSPACE (`alarm`), or leaves the writes and at last its clients to the members that
//! have room. [`Volume`] has the thresholds.

mod admit;
mod alarm;
mod backup_hold;
mod in_place;
mod trim;

use std::path::Path;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use data_dir::Paths;
use env::Disk;
use fitness::{Volume, allowance_of, tombstone_bytes};
use jobs::{Job, JobSpec};
use proto::outage::Outage;
use proto::oxetcd::v1::event::Kind as EventKind;
use proto::status_error::StatusError;
use tokio::sync::Notify;
use types::locked;

use self::alarm::Claim;
use self::backup_hold::BackupHold;
use self::trim::Trims;
use super::MaintenanceService;
use crate::options::Options;
use crate::pipeline::apply::ApplyEvent;
use crate::state::{Allowance, DiskSpace, Standing};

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

/// The state that the tasks of this module share.
pub(super) struct DiskGuard {
    paths: Paths,
    segment_bytes: u64,
    /// Held during a measurement, so that an older one never replaces a newer one.
    measuring: tokio::sync::Mutex<()>,
    /// The last measurement: the database's volume, and then the WAL's if that is another.
    volumes: Mutex<Vec<Volume>>,
    /// The largest request that can fit without an operator's help.
    request_max: AtomicU64,
    /// A put has been held back since the last verdict.
    has_demand: AtomicBool,
    trims: Mutex<Trims>,
    trim_due: Notify,
    /// Held by the running trim.
    trimming: tokio::sync::Mutex<()>,
    backup: Mutex<BackupHold>,
    claim: Claim,
}

impl DiskGuard {
    pub(super) fn new(options: &Options) -> Self {
        Self {
            paths: options.paths.clone(),
            segment_bytes: options.segment_bytes,
            measuring: tokio::sync::Mutex::default(),
            volumes: Mutex::default(),
            request_max: AtomicU64::new(u64::MAX),
            has_demand: AtomicBool::new(false),
            trims: Mutex::new(Trims::new(options.keep.wals.is_some())),
            trim_due: Notify::new(),
            trimming: tokio::sync::Mutex::default(),
            backup: Mutex::new(BackupHold::new(options.has_backup)),
            claim: Claim::default(),
        }
    }
}

/// A file system's ID, its size and available bytes, and its available inodes. A failed query does
/// not mean that it is full.
fn query(disk: &dyn Disk, directory: &Path) -> (u64, (u64, u64), u64) {
    let (id, size) = disk.volume(directory).map_or((0, u64::MAX), |it| (it.id, it.size));
    let inodes = disk.available_inodes(directory).unwrap_or(u64::MAX);
    (id, (size, disk.available(directory).unwrap_or(u64::MAX)), inodes)
}

impl MaintenanceService {
    /// Why the member is short of disk space, if it is.
    #[must_use]
    pub fn disk_problem(&self) -> Option<StatusError> {
        match self.space().standing() {
            _ if self.context.outages().has(Outage::DiskFull) => {
                Some(StatusError::Outage(Outage::DiskFull))
            }
            Standing::Room => None,
            Standing::Paused => Some(StatusError::DiskFull),
            _ => Some(StatusError::DiskNearlyFull),
        }
    }

    /// Whether the member guards its free space at all.
    pub(crate) fn guards_disk(&self) -> bool {
        self.context.limits().disk_reserve_bytes > 0
    }

    /// The last measurement, for the core.
    pub(crate) fn disk_state(&self) -> fitness::Disk {
        let (signals, volumes) = (self.context.signals(), locked(&self.disk.volumes).clone());
        fitness::Disk {
            standing: self.space().standing(),
            is_low: volumes.iter().any(|volume| volume.is_low(0, true)),
            reserve_bytes: self.fullest().map_or(0, |volume| volume.reserve),
            entry_bytes: allowance_of(volumes.into_iter()).peers,
            request_bytes_max: self.disk.request_max.load(Ordering::Relaxed),
            appended_bytes: self.space().appended(),
            compacted: *self.state.watch_compacted().borrow(),
            has_demand: false,
            is_slow: signals.is_slow(self.context.now()),
            sync_micros: signals.sync_micros(),
        }
    }

    /// Whether a put has been held back since the previous call.
    pub(crate) fn take_demand(&self) -> bool {
        self.disk.has_demand.swap(false, Ordering::Relaxed)
    }

    /// Adopts the core's verdict on a nearly full disk. The measurement then sets the limits.
    pub(crate) fn set_verdict(&self, verdict: Standing) {
        self.report(self.space().change_standing(|now| match now {
            Standing::Room | Standing::Paused => now,
            _ => verdict,
        }));
        self.space().measure_soon();
        self.context.signals().wake();
    }

    fn space(&self) -> &DiskSpace {
        self.context.disk_space()
    }

    /// Measures the disks periodically, and whenever enough entries have been appended.
    pub(crate) async fn watch_disk(self, job: Job) {
        loop {
            self.run_measurement().await;
            job.succeeded();
            let is_near = self.disk.request_max.load(Ordering::Relaxed) < NEAR_BYTES;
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
        let _measuring = self.disk.measuring.lock().await;
        let service = self.clone();
        self.context.blocking(move || service.measure_now()).await;
    }

    /// Like [`measure`](Self::measure), but blocks.
    pub(super) fn measure_now(&self) {
        let (space, view) = (self.space(), self.state.view());
        // Both precede the query, or it could miss bytes that count as written or as freed.
        let settled = space.settle(view.read.committed().position().index);
        let trims = *locked(&self.disk.trims);
        let tombstones = tombstone_bytes(view.read.live_keys() as u64, view.read.live_key_bytes());
        let members = view.cluster.members().count().max(1) as u64;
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
            self.disk.trim_due.notify_one();
        }
        let changed = space.change_standing(|before| {
            let refused = space.refused();
            let is_stuck = unsettled == 0 && refused > soon.peers;
            let is_low =
                trimmed().any(|it| it.is_low(unsettled, has_alarm || before != Standing::Room));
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
        self.disk.request_max.store(request_max, Ordering::Relaxed);
        if unsettled > clients / 2 {
            // Only a commit settles entries, and the batch interval may be long.
            self.queues.apply().push(ApplyEvent::Tick);
        }
        space.set_spare(volumes[0].available.saturating_sub(volumes[0].threshold));
        self.note_wal_volume(&volumes);
        *locked(&self.disk.volumes) = volumes;
        self.context.signals().wake();
        self.report(changed);
    }

    fn query_volumes(&self, tombstones: u64) -> Vec<Volume> {
        let (disk, reserve_max) = (self.context.disk(), self.context.limits().disk_reserve_bytes);
        let (id, (size, available), inodes) = query(disk, &self.disk.paths.snap);
        let bytes = (size, available.saturating_sub(self.space().snapshot_bytes()));
        let (wal_id, wal_bytes, wal_inodes) = query(disk, &self.disk.paths.wal);
        if id == wal_id {
            let shared = Volume::new(bytes.min(wal_bytes), reserve_max, Some(tombstones), true);
            return vec![Volume { inodes, ..shared }];
        }
        vec![
            Volume { inodes, ..Volume::new(bytes, reserve_max, Some(tombstones), false) },
            Volume { inodes: wal_inodes, ..Volume::new(wal_bytes, reserve_max, None, true) },
        ]
    }

    /// The volume that was closest to its threshold at the last measurement.
    fn fullest(&self) -> Option<Volume> {
        let spare = |volume: &Volume| i128::from(volume.available) - i128::from(volume.threshold);
        locked(&self.disk.volumes)
            .iter()
            .copied()
            .min_by_key(|it| (!it.is_low(0, false), spare(it)))
    }

    /// Logs a new standing, and records it for the console.
    fn report(&self, changed: Option<Standing>) {
        let (Some(standing), Some(volume)) = (changed, self.fullest()) else { return };
        let text = match standing {
            Standing::Deciding => return,
            Standing::Room => "the disk has room again",
            Standing::Minority => {
                "the disk is nearly full; not raising NOSPACE, because the voters that have room \
                 or whose free space is unknown are a quorum"
            }
            Standing::Majority => {
                "the disk is nearly full, and no quorum of voters has room; rejecting puts"
            }
            Standing::Paused => "the disk is full; this member stores no entries until it has room",
        };
        let paths = &self.disk.paths;
        let path = if volume.has_database { &paths.snap } else { &paths.wal }.display();
        tracing::warn!(%path, "available-bytes" = volume.available,
            "reserve-bytes" = volume.threshold, "available-inodes" = volume.inodes, "{text}");
        self.state.events().record(self.context.clock(), EventKind::Alarm, text);
    }
}
