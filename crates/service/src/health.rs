//! The data that the health and version endpoints need from a member.

use proto::error::{Code, Status};

/// The error of a member that [is starting](Health::is_starting).
#[must_use]
pub fn not_ready() -> Status {
    let text = "etcdserver: not ready: the member has not caught up with a quorum since its start";
    Status::new(Code::Unavailable, text)
}

/// A snapshot of a member's health.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Health {
    /// Names of the active alarms (`NOSPACE`, `CORRUPT`), one for each member that raised one.
    pub alarms: Vec<&'static str>,
    /// The member knows a leader.
    pub has_leader: bool,
    /// The member is not ready yet, and only reports on itself.
    pub is_starting: bool,
    /// The member is a learner.
    pub is_learner: bool,
    /// The member defragments, and clients should prefer other members.
    pub is_defragmenting: bool,
    /// The IDs of the voters that have yet to connect to the member after its start.
    pub unconnected_peers: Vec<String>,
}

/// The consistency of the read that a health check performs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Read {
    /// Confirmed by the leader and a quorum.
    Linearizable,
    /// Served from this member's local state.
    Serializable,
}

/// The versions that `/version` reports, as text.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Versions {
    /// `etcdserver`: the version of this member.
    pub server: String,
    /// `etcdcluster`: the cluster version, or `not_decided`.
    pub cluster: String,
    /// `storage`: the schema version, or `unknown`.
    pub storage: String,
}
