//! The data that the health and version endpoints need from a member.

use proto::outage::Outage;

/// A snapshot of a member's health.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Health {
    /// Names of the active alarms (`NOSPACE`, `CORRUPT`), one for each member that raised one.
    pub alarms: Vec<&'static str>,
    /// The member knows a leader, or expects an election to finish.
    pub has_leader: bool,
    /// Why the member is out of service, if it is.
    pub outage: Option<Outage>,
    /// The member has met a fatal error, and is about to exit or to repair itself.
    pub has_failed: bool,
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
