//! The transport that the collector needs.

use std::time::Duration;

use proto::etcdserverpb::{self as pb, HashKvResponse, StatusResponse};
use proto::oxetcd::v1::{ReportResponse, SelfCheckResponse};

use crate::{Cause, Metrics, Presented};

/// The least wait for a self-check, in which a member waits for its own peers.
pub const SELF_CHECK_TIMEOUT: Duration = Duration::from_secs(5);
/// The default wait for a hash, which reads the whole database.
pub const HASH_TIMEOUT: Duration = Duration::from_secs(60);

/// Why a member did not return a fact.
#[derive(Clone, Debug)]
pub struct Refusal {
    /// Decides whether the check should have been possible.
    pub kind: RefusalKind,
    /// Printable.
    pub reason: String,
}

/// The class of a [`Refusal`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RefusalKind {
    /// Go etcd, or an older release.
    Unimplemented,
    /// The caller lacks the root role.
    NeedsRoot,
    /// There was no response in time.
    TimedOut,
    /// Any other error.
    Failed,
}

impl From<String> for Refusal {
    fn from(reason: String) -> Self {
        Self { kind: RefusalKind::Failed, reason }
    }
}

/// Sends requests to one member. Each has a timeout, and all errors are printable.
pub trait Probe: Sync {
    /// Whether the caller connects as the cluster's clients do. Only then is a member that it cannot
    /// reach a finding.
    const IS_CLIENT: bool;

    /// The member's entry in the member list.
    fn info(&self) -> &pb::Member;

    /// The URL at which the member was found, and its status at that time.
    ///
    /// # Errors
    /// If no URL responded.
    fn found(&self) -> Result<(&str, &StatusResponse), String>;

    /// Whether the member has served any request of this examination.
    fn has_responded(&self) -> bool {
        self.found().is_ok()
    }

    /// `Maintenance.Status`.
    fn status(&self) -> impl Future<Output = Result<StatusResponse, Refusal>> + Send;

    /// `Inspect.Report`.
    fn report(&self) -> impl Future<Output = Result<ReportResponse, Refusal>> + Send;

    /// `Inspect.SelfCheck`.
    fn self_check(&self) -> impl Future<Output = Result<SelfCheckResponse, Refusal>> + Send;

    /// `Maintenance.HashKV`.
    fn hash(&self, revision: i64) -> impl Future<Output = Result<HashKvResponse, Refusal>> + Send;

    /// `/metrics`.
    fn metrics(&self) -> impl Future<Output = Result<Metrics, String>> + Send;

    /// Connects to the member's client URLs without a login. Returns the certificates of each, and
    /// what a failure of its requests is due to.
    fn handshakes(&self) -> impl Future<Output = Vec<(Presented, Cause)>> + Send;
}
