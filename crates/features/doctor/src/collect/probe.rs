//! The transport that the collector needs.

use std::fmt;
use std::time::Duration;

use proto::error::Error as EtcdError;
use proto::etcdserverpb::{self as pb, HashKvResponse, StatusResponse};
use proto::outage::Outage;
use proto::oxetcd::v1::{ReportResponse, SelfCheckResponse};
use proto::self_check::OtherCluster;

use crate::{Cause, Metrics, Presented};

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
    /// The member does not accept the caller's token.
    NotLoggedIn,
    /// The member has compacted the revision, or has not reached it.
    NoRevision,
    /// The member refuses requests.
    OutOfService(Outage),
    /// The cluster with this ID responded in its place.
    OtherCluster(u64),
    /// Any other error.
    Failed,
}

impl RefusalKind {
    /// Classifies the error that a member returned.
    #[must_use]
    pub fn of(known: Option<EtcdError>, outage: Option<Outage>) -> Self {
        match known {
            Some(EtcdError::InvalidAuthToken | EtcdError::AuthOldRevision) => Self::NotLoggedIn,
            Some(EtcdError::Compacted | EtcdError::FutureRev) => Self::NoRevision,
            Some(EtcdError::Timeout) => Self::TimedOut,
            _ => outage.map_or(Self::Failed, Self::OutOfService),
        }
    }
}

impl Refusal {
    /// Checks that a status comes from the member with these cluster and member IDs.
    ///
    /// # Errors
    /// If another member responded.
    pub fn unless_from(status: &StatusResponse, (cluster, member): (u64, u64)) -> Result<(), Self> {
        let header = status.header.unwrap_or_default();
        if header.cluster_id != cluster {
            let reason = OtherCluster(header.cluster_id).to_string();
            return Err(Self { kind: RefusalKind::OtherCluster(header.cluster_id), reason });
        }
        match header.member_id {
            id if id == member => Ok(()),
            id => Err(format!("another member responds, {id:x}").into()),
        }
    }

    /// Adds the URL that was called to the reason.
    #[must_use]
    pub fn at(self, url: &str) -> Self {
        Self { reason: format!("{}: {self}", display::name(url)), ..self }
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.reason)
    }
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
    fn found(&self) -> Result<(&str, &StatusResponse), Refusal>;

    /// Whether the member has served any request of this examination.
    fn has_responded(&self) -> bool {
        self.found().is_ok()
    }

    /// `Maintenance.Status`.
    fn status(&self) -> impl Future<Output = Result<StatusResponse, Refusal>> + Send;

    /// `Inspect.Report`.
    fn report(&self) -> impl Future<Output = Result<ReportResponse, Refusal>> + Send;

    /// The member's own member list; `None` if the request fails, or the caller cannot send it.
    fn member_list(&self) -> impl Future<Output = Option<Vec<pb::Member>>> + Send {
        std::future::ready(None)
    }

    /// Tries a linearizable read, and waits for at least `timeout`. A denied read has succeeded.
    fn read(&self, timeout: Duration) -> impl Future<Output = Result<(), Refusal>> + Send;

    /// `Inspect.SelfCheck`. Waits for at least `timeout`.
    fn self_check(
        &self,
        timeout: Duration,
    ) -> impl Future<Output = Result<SelfCheckResponse, Refusal>> + Send;

    /// `Maintenance.HashKV`.
    fn hash(&self, revision: i64) -> impl Future<Output = Result<HashKvResponse, Refusal>> + Send;

    /// `/metrics`, also of a member that was not [found](Self::found) because it refuses calls.
    fn metrics(&self) -> impl Future<Output = Result<Metrics, String>> + Send;

    /// Connects to the member's client URLs without a login. Returns the certificates of each, and
    /// what a failure of its requests is due to.
    fn handshakes(&self) -> impl Future<Output = Vec<(Presented, Cause)>> + Send;
}
