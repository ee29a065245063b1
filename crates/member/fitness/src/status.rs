//! What members report to each other: the bodies of `/members/status`
//! (`docs/dev/formats/peer.md`).

use prost::{Enumeration, Message};
use types::MemberId;

/// Requests a peer's [`Status`].
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct StatusRequest {
    /// The peer should poll too, because the requester is about to restart for a resync.
    #[prost(bool, tag = "1")]
    pub prompts_poll: bool,
}

/// A member's state, as far as its peers' decisions depend on it.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Status {
    /// How well it is suited to lead.
    #[prost(message, required, tag = "1")]
    pub rank: Rank,
    /// Whether it has room and serves.
    #[prost(message, required, tag = "2")]
    pub space: SpaceReport,
    /// Its own ID, and then those of the members that it is connected to. Empty if not reported.
    #[prost(fixed64, repeated, tag = "3")]
    pub links: Vec<u64>,
    /// The progress of a requested resync.
    #[prost(enumeration = "ResyncState", tag = "4")]
    pub resync: i32,
    /// `--max-learners`; `None` if not reported.
    #[prost(uint64, optional, tag = "33")]
    pub learners_max: Option<u64>,
}

impl Status {
    /// What is assumed of a Go member, which reports nothing.
    #[must_use]
    pub fn of_go_member() -> Self {
        Self { rank: Rank::DEFAULT, space: SpaceReport::DEFAULT, ..Self::default() }
    }

    /// Whether it can be the status of `id`. Another member may have taken over that member's URL.
    #[must_use]
    pub fn is_from(&self, id: MemberId) -> bool {
        self.links.first().is_none_or(|first| *first == id.get())
    }

    pub(crate) fn lacks_link(&self, to: MemberId) -> bool {
        !self.links.is_empty() && !self.links.contains(&to.get())
    }

    pub(crate) const fn takes_writes(&self) -> bool {
        self.space.has_room && self.space.is_serving
    }
}

/// A member's place in the order of resyncs.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Enumeration)]
pub enum ResyncState {
    /// No resync is requested.
    Idle = 0,
    /// It lets a voter with a lower ID go first.
    Yielding = 1,
    /// It has announced that it goes next, or is about to restart.
    Announced = 2,
}

/// The worst of a member's troubles, from the worst to none. An unknown value counts as the first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Enumeration)]
pub enum Fitness {
    /// It is out of service after its start, has other data than the majority, or is stopping.
    OutOfService = 0,
    /// It has not served since its start.
    Starting = 1,
    /// It is using its disk's reserve.
    DiskNearlyFull = 2,
    /// Its disk has recently stalled, or was so slow that it gave up the leadership.
    SlowDisk = 3,
    /// It has no trouble.
    Fit = 4,
}

/// How well a member is suited to lead.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Rank {
    /// Counts before the priority.
    #[prost(enumeration = "Fitness", tag = "1")]
    pub fitness: i32,
    /// `--leader-priority`.
    #[prost(uint32, tag = "2")]
    pub priority: u32,
    /// The applied index; `None` for a member that reports no rank.
    #[prost(uint64, optional, tag = "3")]
    pub applied: Option<u64>,
    /// The moving average of the time of its WAL writes, including the sync.
    #[prost(uint64, tag = "4")]
    pub sync_micros: u64,
}

impl Rank {
    /// What is assumed of a Go member.
    pub const DEFAULT: Self =
        Self { fitness: Fitness::Fit as i32, priority: 1, applied: None, sync_micros: 0 };
}

/// A member's free disk space.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct SpaceReport {
    /// False if a disk is nearly full.
    #[prost(bool, tag = "1")]
    pub has_room: bool,
    /// The bytes of entries that the member is sure to be able to store.
    #[prost(uint64, tag = "2")]
    pub entry_bytes: u64,
    /// False while the member is out of service.
    #[prost(bool, tag = "3")]
    pub is_serving: bool,
    /// Whether it has raised NOSPACE for lack of disk space.
    #[prost(bool, tag = "4")]
    pub is_alarm_attributed: bool,
}

impl SpaceReport {
    /// What is assumed of a Go member.
    const DEFAULT: Self = Self {
        has_room: true,
        entry_bytes: u64::MAX,
        is_serving: true,
        is_alarm_attributed: false,
    };
}
