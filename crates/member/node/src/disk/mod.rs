//! Keeps a member from filling its disks.
//!
//! `measure` finds the free space and sets the limits of [`DiskSpace`]. As space runs out,
//! puts wait (`admit`) and the WAL is trimmed (`trim`). The `fitness` core then decides whether the
//! member raises NOSPACE (`alarm`), or leaves the writes and at last its clients to the members
//! that have room. [`Volume`] has the thresholds. `in_place` makes room for a defragmentation.
//! `backlog` decides how much of the WAL a lagging backup may keep.
//!
//! [`DiskSpace`], the count of reserved and written bytes, is in `state`, because the raft thread
//! writes it.

mod admit;
mod alarm;
mod backlog;
mod backup_hold;
mod in_place;
mod measure;
mod trim;

pub(crate) use self::measure::MEASUREMENT_JOB;

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use data_dir::Paths;
use fitness::{Volume, allowance_of};
use member_base::Options;
use proto::outage::Outage;
use proto::oxetcd::v1::event::Kind as EventKind;
use proto::status_error::StatusError;
use tokio::sync::Notify;
use types::locked;

use self::alarm::Attribution;
use self::backup_hold::BackupHold;
use self::trim::Trims;
use crate::pipeline::commit::CommitClient;
use crate::pipeline::{Lifecycle, Owners, Queues};
use crate::raft_client::RaftClient;
use crate::state::{Context, DiskSpace, KnownPeers, PublishedState, Standing};

/// Guards the free space of the member's disks. Cheap to clone.
#[derive(Clone)]
pub struct DiskGuard {
    context: Arc<Context>,
    state: Arc<PublishedState>,
    queues: Arc<Queues>,
    lifecycle: Arc<Lifecycle>,
    raft: Arc<RaftClient>,
    peers: Arc<KnownPeers>,
    commit: CommitClient,
    shared: Arc<Shared>,
}

/// The state that the guard's tasks share.
struct Shared {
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
    /// Notified when a release of the free pages has had to leave those that readers hold.
    release_due: Notify,
    /// Held by the running trim.
    trimming: tokio::sync::Mutex<()>,
    backup: Mutex<BackupHold>,
    /// `--max-wals`.
    segments_max: Option<usize>,
    attribution: Attribution,
}

impl Shared {
    fn new(options: &Options) -> Self {
        Self {
            paths: options.paths.clone(),
            segment_bytes: options.segment_bytes,
            measuring: tokio::sync::Mutex::default(),
            volumes: Mutex::default(),
            request_max: AtomicU64::new(u64::MAX),
            has_demand: AtomicBool::new(false),
            trims: Mutex::new(Trims::new(options.keep.wals.is_some())),
            trim_due: Notify::new(),
            release_due: Notify::new(),
            trimming: tokio::sync::Mutex::default(),
            backup: Mutex::new(BackupHold::new(options.has_backup)),
            segments_max: options.keep.wals,
            attribution: Attribution::default(),
        }
    }
}

impl DiskGuard {
    /// Also takes the first measurement: the limits must be in place before the first entry
    /// arrives.
    pub(crate) fn new(owners: &Owners, raft: &Arc<RaftClient>, options: &Options) -> Self {
        let guard = Self {
            context: Arc::clone(&owners.context),
            state: Arc::clone(&owners.state),
            queues: Arc::clone(&owners.queues),
            lifecycle: Arc::clone(&owners.lifecycle),
            raft: Arc::clone(raft),
            peers: Arc::clone(&owners.peers),
            commit: CommitClient::new(owners),
            shared: Arc::new(Shared::new(options)),
        };

        if guard.guards_disk() {
            guard.space().set_window(fitness::FIRST_WINDOW_BYTES);
            if guard.state.v2().lock().has_data() {
                let bytes = guard.state.v2().lock().save().len();
                guard.space().set_snapshot_bytes(bytes);
            }
            guard.measure_now();
        }
        guard
    }

    pub(crate) fn database_path(&self) -> PathBuf {
        self.shared.paths.database()
    }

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
        let signals = self.context.signals();
        let volumes = locked(&self.shared.volumes).clone();
        // The core uses `is_low` to end an alarm, which needs the margin for a recovery.
        let was_low = true;
        fitness::Disk {
            standing: self.space().standing(),
            is_low: volumes.iter().any(|volume| volume.is_low(0, was_low)),
            reserve_bytes: self.fullest().map_or(0, |volume| volume.reserve),
            entry_bytes: allowance_of(volumes.into_iter()).peers,
            request_bytes_max: self.shared.request_max.load(Ordering::Relaxed),
            appended_bytes: self.space().appended(),
            compacted: *self.state.watch_compacted().borrow(),
            has_demand: false,
            is_slow: signals.is_slow(self.context.now()),
            sync_micros: signals.sync_micros(),
        }
    }

    /// Whether a put has been held back since the previous call.
    pub(crate) fn take_demand(&self) -> bool {
        self.shared.has_demand.swap(false, Ordering::Relaxed)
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

    /// The volume that was closest to its threshold at the last measurement.
    fn fullest(&self) -> Option<Volume> {
        let spare = |volume: &Volume| i128::from(volume.available) - i128::from(volume.threshold);
        locked(&self.shared.volumes)
            .iter()
            .copied()
            .min_by_key(|it| (!is_nearly_full(it), spare(it)))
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

        let paths = &self.shared.paths;
        let path = if volume.has_database { &paths.snap } else { &paths.wal }.display();
        tracing::warn!(%path, "available-bytes" = volume.available,
            "reserve-bytes" = volume.threshold, "available-inodes" = volume.inodes, "{text}");
        self.state.events().record(self.context.clock(), EventKind::Alarm, text);
    }
}

/// Whether a volume is low as measured, without unsettled entries or the margin for a recovery.
fn is_nearly_full(volume: &Volume) -> bool {
    let was_low = false;
    volume.is_low(0, was_low)
}
