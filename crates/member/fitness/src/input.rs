//! What the core decides from: the flags, the member's own state, and what it knows of its peers.

use std::time::Duration;

use env::Monotonic;
use proto::outage::Outage;
use types::{Index, MemberId, Term};

use crate::action::{Cause, Standing};
use crate::admission::Admission;
use crate::status::{Fitness, Rank, ResyncState, SpaceReport, Status};

/// What stays fixed while a member runs.
#[derive(Clone, Copy, Debug, Default)]
pub struct Settings {
    /// The local member.
    pub id: MemberId,
    /// `--heartbeat-interval`.
    pub tick: Duration,
    /// `--election-timeout`.
    pub election: Duration,
    /// `--leader-priority`.
    pub priority: u32,
    /// `--enforce-agreement`.
    pub enforces_agreement: bool,
    /// One of etcd's periodic hash checks is on.
    pub has_hash_checks: bool,
    /// The member keeps a reserve of disk space.
    pub guards_disk: bool,
}

impl Settings {
    /// How long a peer may take to respond to one request of a poll.
    #[must_use]
    pub fn poll_timeout(&self) -> Duration {
        (5 * self.tick).max(Duration::from_millis(500)).max(self.election / 2)
    }
}

/// The member's own state at one step.
#[derive(Clone, Debug, Default)]
pub struct Own {
    /// The member's flags.
    pub settings: Settings,
    /// False for a learner, and until the member has applied its own addition.
    pub is_voter: bool,
    /// The term, if the member leads.
    pub leads_in: Option<Term>,
    /// Raft's commit index.
    pub committed: Index,
    /// The applied index.
    pub applied: Index,
    /// The first reason to be out of service, including those that a start or a repair sets.
    pub outage: Option<Outage>,
    /// The member is shutting down.
    pub is_stopping: bool,
    /// What the digest rounds have found.
    pub data: Admission,
    /// A quorum of the voters has another raft history (`membership::history`).
    pub is_superseded: bool,
    /// A quorum of the voters has committed other entries, and no restore explains that.
    pub has_log_conflict: bool,
    /// The last measurement.
    pub disk: Disk,
    /// The cluster's alarms, as far as they are applied.
    pub alarms: Alarms,
    /// If an operator has requested a resync, the voters that hold the chosen data.
    pub resync: Option<Vec<MemberId>>,
    /// A request since the previous step for one attempt to hand over.
    pub resignation: Option<Resignation>,
    /// A peer has prompted a poll since the previous step.
    pub is_prompted: bool,
}

impl Own {
    /// The member's report to its peers, of which `connected` are connected to it.
    pub fn status(&self, resync: ResyncState, connected: impl Iterator<Item = MemberId>) -> Status {
        Status {
            rank: Rank {
                fitness: self.fitness().into(),
                priority: self.settings.priority,
                applied: Some(self.applied.get()),
                sync_micros: self.disk.sync_micros,
            },
            space: SpaceReport {
                has_room: self.disk.standing == Standing::Room,
                entry_bytes: self.disk.entry_bytes,
                is_serving: self.outage.is_none(),
                is_alarm_attributed: self.alarms.has_attribution,
            },
            links: [self.settings.id].into_iter().chain(connected).map(MemberId::get).collect(),
            resync: resync.into(),
            ..Status::default()
        }
    }

    pub(crate) const fn differs(&self) -> bool {
        self.settings.enforces_agreement && (self.data.is_diverged() || self.data.is_split())
    }

    pub(crate) fn fitness(&self) -> Fitness {
        match self.outage {
            _ if self.is_stopping || self.differs() => Fitness::OutOfService,
            Some(outage) if outage.is_startup() => Fitness::Starting,
            Some(_) => Fitness::OutOfService,
            None if self.disk.standing != Standing::Room => Fitness::DiskNearlyFull,
            None if self.disk.is_slow => Fitness::SlowDisk,
            None => Fitness::Fit,
        }
    }
}

/// The space and speed of the member's disks.
#[derive(Clone, Copy, Debug, Default)]
pub struct Disk {
    /// Counts the space that a trim of the WAL is about to free.
    pub standing: Standing,
    /// A volume is too full at this moment for an alarm to end.
    pub is_low: bool,
    /// The reserve of the fullest volume.
    pub reserve_bytes: u64,
    /// The bytes of entries that fit now.
    pub entry_bytes: u64,
    /// The bytes of entries that can fit without an operator's help.
    pub request_bytes_max: u64,
    /// The bytes of entries since the member started.
    pub appended_bytes: u64,
    /// The revision of the last finished compaction.
    pub compacted: i64,
    /// A put has been held back since the previous step.
    pub has_demand: bool,
    /// See [`Fitness::SlowDisk`].
    pub is_slow: bool,
    /// See [`Rank::sync_micros`].
    pub sync_micros: u64,
}

/// The active alarms.
#[derive(Clone, Debug, Default)]
pub struct Alarms {
    /// Any member has a CORRUPT alarm.
    pub is_corrupt: bool,
    /// The members that have a NOSPACE alarm.
    pub no_space: Vec<MemberId>,
    /// The last entry that raised one of those.
    pub raised_at: Index,
    /// This member has raised NOSPACE for lack of disk space, and not for its quota or an operator.
    pub has_attribution: bool,
    /// The file that records the attribution has yet to be read or updated.
    pub is_attribution_unsynced: bool,
}

/// A request that another member should lead.
#[derive(Clone, Debug)]
pub struct Resignation {
    /// The request is void in any other term.
    pub term: Term,
    /// The leader's trouble.
    pub cause: Cause,
    /// The voters that do not share it. Of equal ones, the first is preferred.
    pub candidates: Vec<MemberId>,
}

/// Another member, and the result of polling it.
#[derive(Clone, Debug, Default)]
pub struct Peer {
    /// Its member ID.
    pub id: MemberId,
    /// False for a learner.
    pub is_voter: bool,
    pub(crate) is_connected: bool,
    /// When the last finished poll began, even if it failed.
    pub(crate) polled_at: Option<Monotonic>,
    /// Its match index at that poll, if this member leads.
    pub(crate) matched: Index,
    /// The last response, however old.
    pub(crate) report: Option<Report>,
}

impl Peer {
    /// A peer that is not connected yet.
    #[must_use]
    pub fn new(id: MemberId) -> Self {
        Self { id, ..Self::default() }
    }

    /// Records whether raft is connected to it. If not, it may return as another process.
    pub fn set_connected(&mut self, is_connected: bool) {
        self.is_connected = is_connected;
        if !is_connected {
            self.polled_at = None;
            self.report = None;
        }
    }

    /// Records the poll that `began` then. `matched` is the peer's match index, if this member leads.
    pub fn on_poll(&mut self, began: Monotonic, report: Option<Report>, matched: Index) {
        self.polled_at = Some(began);
        self.matched = matched;
        self.report = report.or(self.report.take());
    }

    pub(crate) fn last_status(&self) -> Option<&Status> {
        self.report.as_ref().map(|report| &report.status)
    }
}

/// A dated status.
#[derive(Clone, Debug)]
pub struct Report {
    /// When it was requested.
    pub at: Monotonic,
    /// The local member's applied index at that time.
    pub applied: Index,
    /// The peer's response.
    pub status: Status,
}
