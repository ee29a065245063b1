//! The reasons for which a running member is out of service.
//!
//! Invariant: a text never changes, because clients find it in errors and in
//! `StatusResponse.errors`.

use crate::error::{Code, Status};
use crate::oxetcd::v1::History;

/// Why a running member serves no clients.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash)]
#[non_exhaustive]
pub enum Outage {
    /// It is replacing corrupt or lost data with another member's.
    Repairing,
    /// Its data differs from that of a majority of the voters.
    Diverged,
    /// It has no disk space for the leader's entries, and a quorum of other members serves.
    DiskFull,
    /// It has not caught up with a quorum since its start.
    NotReady,
    /// It is new or restored, and no quorum is known to hold the same data yet.
    Unconfirmed,
    /// A quorum of the voters has another raft history, because of a restore.
    Superseded,
    /// It was restored as a sole member, and another server runs as the same member.
    Duplicate,
    /// A peer has reported its removal. It exits, unless that peer has another raft history.
    Removed,
    /// It has no data, and waits until it can join, bootstrap or restore its cluster.
    Joining,
    /// It is a new sole member, and another cluster takes it for one of its own.
    Claimed,
    /// A quorum of the voters has committed other entries, as after a start on old directories.
    LogConflict,
    /// All voters were compared, and no majority of them holds the same data.
    NoMajority,
}

impl Outage {
    /// Every reason. Of several that apply, clients are given the first.
    pub const ALL: &[Self] = &[
        Self::Repairing,
        Self::Duplicate,
        Self::Removed,
        Self::Superseded,
        Self::LogConflict,
        Self::Claimed,
        Self::Diverged,
        Self::NoMajority,
        Self::DiskFull,
        Self::NotReady,
        Self::Unconfirmed,
        Self::Joining,
    ];

    /// The label in metrics and logs.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Repairing => "repairing",
            Self::Diverged => "diverged",
            Self::DiskFull => "disk_full",
            Self::NotReady => "not_ready",
            Self::Unconfirmed => "unconfirmed",
            Self::Superseded => "superseded",
            Self::LogConflict => "log_conflict",
            Self::NoMajority => "no_majority",
            Self::Duplicate => "duplicate",
            Self::Removed => "removed",
            Self::Joining => "joining",
            Self::Claimed => "claimed",
        }
    }

    /// The error text.
    #[must_use]
    pub const fn text(self) -> &'static str {
        match self {
            Self::Repairing => "etcdserver: out of service: the member is repairing its data",
            Self::Diverged => {
                "etcdserver: out of service: the member's data differs from the majority's"
            }
            Self::Superseded => {
                "etcdserver: out of service: since a restore, a quorum has another history"
            }
            Self::LogConflict => {
                "etcdserver: out of service: a quorum lacks entries that the member has committed"
            }
            Self::NoMajority => {
                "etcdserver: out of service: the voters' data differs, and no majority agrees"
            }
            Self::Duplicate => {
                "etcdserver: out of service: another server runs as the same restored member"
            }
            Self::Removed => "etcdserver: out of service: a peer reports the member's removal",
            Self::Joining => {
                "etcdserver: not ready: the member is waiting to join or restore its cluster"
            }
            Self::Claimed => {
                "etcdserver: out of service: the member is new, and another cluster claims it"
            }
            Self::DiskFull => "disk full: this member stores no more entries; use another one",
            Self::NotReady => {
                "etcdserver: not ready: the member has not caught up with a quorum since its start"
            }
            Self::Unconfirmed => {
                "etcdserver: not ready: no quorum has confirmed the member's data yet"
            }
        }
    }

    /// Looks up a reason by its exact text.
    #[must_use]
    pub fn from_text(text: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|outage| outage.text() == text)
    }

    /// Whether a quorum has another raft log, so that the member has no leader to wait for.
    #[must_use]
    pub const fn is_other_history(self) -> bool {
        matches!(self, Self::Superseded | Self::LogConflict)
    }

    /// Whether it is a normal part of a start, which calls wait for.
    #[must_use]
    pub const fn is_startup(self) -> bool {
        matches!(self, Self::NotReady | Self::Unconfirmed)
    }
}

impl History {
    /// The reason why its member is out of service, if a quorum has another history.
    #[must_use]
    pub const fn outage(&self) -> Option<Outage> {
        if self.is_superseded {
            Some(Outage::Superseded)
        } else if self.conflicts_with_quorum {
            Some(Outage::LogConflict)
        } else {
            None
        }
    }
}

impl From<Outage> for Status {
    fn from(outage: Outage) -> Self {
        Self::new(Code::Unavailable, outage.text())
    }
}
