//! The protobuf message of `GET /members/rank`: how well a member is suited to lead.

use prost::{Enumeration, Message};

use super::space::SpaceReport;

/// The worst of a member's troubles, from the worst to none. An unknown value counts as the first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Enumeration)]
pub(crate) enum Fitness {
    /// It is out of service after its start, or is stopping.
    OutOfService = 0,
    Starting = 1,
    DiskNearlyFull = 2,
    /// Its disk has recently stalled, or was so slow that it gave up the leadership.
    SlowDisk = 3,
    Fit = 4,
}

/// A member's report to a leader that looks for a successor.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(crate) struct Rank {
    #[prost(enumeration = "Fitness", tag = "1")]
    pub(crate) fitness: i32,
    /// `--leader-priority`.
    #[prost(uint32, tag = "2")]
    pub(crate) priority: u32,
    /// The applied index; `None` for a member without the route.
    #[prost(uint64, optional, tag = "3")]
    pub(crate) applied: Option<u64>,
    /// The moving average of the time of its WAL writes, including the sync.
    #[prost(uint64, tag = "4")]
    pub(crate) sync_micros: u64,
}

impl Rank {
    /// What is assumed of a Go member.
    pub(crate) const DEFAULT: Self =
        Self { fitness: Fitness::Fit as i32, priority: 1, applied: None, sync_micros: 0 };

    /// The rank of an earlier release, which reports only its disk space.
    pub(super) const fn of_space(space: SpaceReport) -> Self {
        let fitness = match (space.is_serving, space.has_room) {
            (false, _) => Fitness::OutOfService,
            (true, false) => Fitness::DiskNearlyFull,
            (true, true) => Fitness::Fit,
        };
        Self { fitness: fitness as i32, ..Self::DEFAULT }
    }
}
