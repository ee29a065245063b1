//! What the peer endpoints need from a member, free of paths and encodings.

use std::sync::Arc;

use apply::View;
use bytes::Bytes;
use membership::Member;
use mvcc::KvHash;
use proto::error::{Error as EtcdError, Status};
use proto::etcdserverpb::{LeaseTimeToLiveRequest, LeaseTimeToLiveResponse};
use proto::raftpb::Entry;
use proto::version::Version;
use types::{ClusterId, Index, LeaseId, MemberId};

use super::deadlines::{DeadlinesRequest, DeadlinesResponse};
use super::digest::{DigestRequest, DigestResponse};
use super::rank::Rank;
use super::repair::{CopyKind, DbCopy};
use super::space::SpaceReport;

/// The operations behind the peer endpoints (etcd's `ServerPeer`).
pub(crate) trait Handler {
    fn cluster_id(&self) -> ClusterId;

    /// The current view, for the member list and the cluster version.
    fn view(&self) -> Arc<View>;

    /// The server version to report, and the storage version as text.
    fn versions(&self) -> (Version, String);

    /// Whether a downgrade is in progress, read linearizably.
    async fn is_downgrade_enabled(&self) -> Result<bool, Status>;

    fn disk_space(&self) -> SpaceReport;

    fn rank(&self) -> Rank;

    /// Promotes a learner as the leader, on behalf of the client that owns `token`.
    async fn promote(&self, id: MemberId, token: Option<&str>) -> Result<Vec<Member>, Status>;

    /// Renews a lease as the leader. Returns its TTL in seconds.
    async fn renew_lease(&self, id: LeaseId) -> Result<i64, LeaseError>;

    /// Looks up a lease's remaining TTL as the leader.
    async fn lease_time_to_live(
        &self,
        request: &LeaseTimeToLiveRequest,
    ) -> Result<LeaseTimeToLiveResponse, LeaseError>;

    /// The lease deadlines that this member has kept for its successor.
    async fn deadlines(&self, request: DeadlinesRequest) -> DeadlinesResponse;

    /// The KV hash up to `revision`.
    async fn hash_kv(&self, revision: i64) -> Result<KvHash, Status>;

    /// The digests at an applied index.
    async fn digest(&self, request: DigestRequest) -> DigestResponse;

    /// Starts the transfer of a database copy to `requester`.
    async fn begin_copy(&self, kind: CopyKind, requester: MemberId) -> Result<DbCopy, RepairError>;

    /// Reads a chunk of a database copy.
    async fn read_chunk(&self, copy: u64, offset: u64) -> Result<Bytes, RepairError>;

    /// A committed entry that is still in memory.
    async fn committed_entry(&self, index: Index) -> Result<Entry, RepairError>;
}

/// Why the leader did not serve a lease request.
#[derive(Clone, PartialEq, Debug)]
pub(crate) enum LeaseError {
    /// Any other error, as it is returned to the client.
    Status(Status),
    /// The lease does not exist.
    NotFound,
    /// This member is not the leader.
    NotPrimary,
}

impl From<lease::Error> for LeaseError {
    fn from(error: lease::Error) -> Self {
        match error {
            lease::Error::NotFound => Self::NotFound,
            lease::Error::NotPrimary => Self::NotPrimary,
            other => Self::Status(EtcdError::from(other).into()),
        }
    }
}

impl From<LeaseError> for Status {
    fn from(error: LeaseError) -> Self {
        match error {
            LeaseError::Status(status) => status,
            LeaseError::NotFound => EtcdError::LeaseNotFound.into(),
            LeaseError::NotPrimary => EtcdError::from(lease::Error::NotPrimary).into(),
        }
    }
}

/// Why a member does not serve a repair request.
#[derive(Debug)]
pub(crate) enum RepairError {
    /// Another member is fetching a copy.
    Busy,
    /// The copy or entry is not available.
    NotFound,
    /// The member is overloaded, stopping or without a quorum.
    Unavailable(String),
    /// The database cannot be read.
    Unreadable(String),
}
