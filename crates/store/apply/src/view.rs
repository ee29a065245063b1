//! The readers' snapshot of the replicated state.

use auth::View as AuthView;
use lease::View as LeaseView;
use membership::Cluster;
use mvcc::ReadView;
use types::{Index, Term};

use crate::alarms::Alarms;

/// The replicated state after an entry. Immutable and cheap to clone.
#[derive(Clone)]
pub struct View {
    /// The last entry whose effects the view includes.
    pub index: Index,
    /// The term of that entry.
    pub term: Term,
    /// The key-value store.
    pub read: ReadView,
    /// Users and roles.
    pub auth: AuthView,
    /// The leases and their keys.
    pub leases: LeaseView,
    /// Members and cluster version.
    pub cluster: Cluster,
    /// The active alarms.
    pub alarms: Alarms,
}
