//! The client side of the peer endpoints (`docs/formats/peer.md`).
//!
//! Most functions send one request to one URL through a [`Network`].

use std::time::Duration;

use bytes::Bytes;
use membership::Member;
use prost::Message;
use proto::error::Error as EtcdError;
use proto::etcdserverpb as pb;
use proto::leasepb::{LeaseInternalRequest, LeaseInternalResponse};
use proto::raftpb::Entry;
use types::{ClusterId, Index, LeaseId, MemberId};

use super::deadlines::{DeadlinesRequest, DeadlinesResponse};
use super::digest::{DigestRequest, DigestResponse};
use super::rank::Rank;
use super::repair::{BUSY, CopyKind, DbCopy};
use super::routes::{
    CHUNKS, COPIES, DEADLINES, DIGEST, DOWNGRADE_ENABLED, ENTRIES, HASH_KV, JSON, LEASES,
    LEASES_INTERNAL, MEMBERS, PROMOTE, PROTOBUF, RANK, SPACE, TEXT, VERSION,
};
use super::space::SpaceReport;
use super::transport::{Method, Network, PeerRequest, PeerResponse};

/// Why a request to a peer failed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum PeerError {
    /// No response arrived, or it could not be decoded.
    #[error("{0}")]
    NoAnswer(String),
    /// The response had a status other than 200.
    #[error("unknown error({}): {}", status, text.trim_end())]
    Refused {
        /// The HTTP status.
        status: u16,
        /// The response body.
        text: String,
    },
}

impl PeerError {
    /// Whether the peer lacks the route or the requested object.
    pub(crate) const fn is_not_found(&self) -> bool {
        matches!(self, Self::Refused { status: 404, .. })
    }

    /// Whether the peer is sending a database copy to another member.
    pub(crate) const fn is_busy(&self) -> bool {
        matches!(self, Self::Refused { status: BUSY, .. })
    }

    /// Decodes the leader's rejection of a promotion; `None` if the request should be retried.
    pub(crate) fn promotion_refusal(&self) -> Option<EtcdError> {
        let Self::Refused { status, text } = self else { return None };
        match status {
            404 => Some(EtcdError::MemberNotFound),
            412 if text.contains(EtcdError::LearnerNotReady.text()) => {
                Some(EtcdError::LearnerNotReady)
            }
            412 if text.contains("can only promote a learner member") => {
                Some(EtcdError::MemberNotLearner)
            }
            408 => Some(EtcdError::Timeout),
            _ => None,
        }
    }
}

type Result<T> = std::result::Result<T, PeerError>;

impl PeerRequest {
    fn new(method: Method, url: &str, path: impl Into<String>, timeout: Duration) -> Self {
        Self {
            url: url.to_owned(),
            method,
            path: path.into(),
            cluster: None,
            token: None,
            body: None,
            timeout,
        }
    }

    fn get(url: &str, path: &str, timeout: Duration) -> Self {
        Self::new(Method::Get, url, path, timeout)
    }

    fn post(url: &str, path: impl Into<String>, timeout: Duration) -> Self {
        Self::new(Method::Post, url, path, timeout)
    }
}

async fn send(network: &dyn Network, request: PeerRequest) -> Result<PeerResponse> {
    let response = network.request(request).await.map_err(PeerError::NoAnswer)?;
    if response.status == 200 {
        return Ok(response);
    }
    let text = String::from_utf8_lossy(&response.body).into_owned();
    Err(PeerError::Refused { status: response.status, text })
}

fn malformed(what: &str, error: impl std::fmt::Display) -> PeerError {
    PeerError::NoAnswer(format!("{what}: {error}"))
}

/// Fetches the cluster ID and the member list as the peer at `url` sees them.
pub(crate) async fn members(
    network: &dyn Network,
    url: &str,
    timeout: Duration,
) -> Result<(ClusterId, Vec<Member>)> {
    let response = send(network, PeerRequest::get(url, MEMBERS, timeout)).await?;
    let members = Member::list_from_json(&response.body);
    let members = members.map_err(|error| malformed("unmarshal cluster response", error))?;
    let cluster =
        response.cluster.ok_or_else(|| malformed("parse cluster ID", "no such header"))?;
    Ok((cluster, members))
}

/// Requests a copy of the peer's database. Go etcd responds with 404.
pub(crate) async fn copy(
    network: &dyn Network,
    url: &str,
    (cluster, me): (ClusterId, MemberId),
    kind: CopyKind,
    timeout: Duration,
) -> Result<DbCopy> {
    let mut request = PeerRequest::post(url, COPIES, timeout);
    request.cluster = Some(cluster);
    request.body = Some((TEXT, kind.encode(me)));
    let response = send(network, request).await?;
    DbCopy::decode(response.body).ok_or_else(|| malformed("unmarshal copy", "other bytes"))
}

/// Fetches a chunk of a database copy from an offset. The peer chooses the chunk size.
pub(crate) async fn chunk(
    network: &dyn Network,
    url: &str,
    (cluster, copy, offset): (ClusterId, u64, u64),
    timeout: Duration,
) -> Result<Bytes> {
    let mut request = PeerRequest::get(url, &format!("{CHUNKS}{copy:x}/{offset}"), timeout);
    request.cluster = Some(cluster);
    Ok(send(network, request).await?.body)
}

/// Fetches a committed entry. Go etcd responds with 404.
pub(crate) async fn entry(
    network: &dyn Network,
    url: &str,
    (cluster, index): (ClusterId, Index),
    timeout: Duration,
) -> Result<Entry> {
    let mut request = PeerRequest::get(url, &format!("{ENTRIES}{index}"), timeout);
    request.cluster = Some(cluster);
    let response = send(network, request).await?;
    Entry::decode(response.body).map_err(|error| malformed("unmarshal entry", error))
}

/// Fetches the peer's digests. Go etcd responds with 404.
pub(crate) async fn digest(
    network: &dyn Network,
    url: &str,
    (cluster, message): (ClusterId, &DigestRequest),
    timeout: Duration,
) -> Result<DigestResponse> {
    let mut request = PeerRequest::post(url, DIGEST, timeout);
    request.cluster = Some(cluster);
    request.body = Some((PROTOBUF, message.encode_to_vec().into()));
    let response = send(network, request).await?;
    DigestResponse::decode(response.body).map_err(|error| malformed("unmarshal digest", error))
}

/// The versions that a peer reports.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct PeerVersions {
    /// The peer's server version.
    pub(crate) server: String,
    /// The cluster version as the peer knows it.
    pub(crate) cluster: String,
}

/// Fetches the versions of the peer at `url`.
pub(crate) async fn versions(
    network: &dyn Network,
    url: &str,
    timeout: Duration,
) -> Result<PeerVersions> {
    let response = send(network, PeerRequest::get(url, VERSION, timeout)).await?;
    let json: serde_json::Value = serde_json::from_slice(&response.body)
        .map_err(|error| malformed("unmarshal version response", error))?;
    let text = |field: &str| json.get(field).and_then(|text| text.as_str()).unwrap_or_default();
    Ok(PeerVersions {
        server: text("etcdserver").to_owned(),
        cluster: text("etcdcluster").to_owned(),
    })
}

/// Fetches a member's versions from the first of its URLs that responds.
pub(crate) async fn member_versions(
    network: &dyn Network,
    member: &Member,
    timeout: Duration,
) -> Option<PeerVersions> {
    for url in &member.peer_urls {
        match versions(network, url, timeout).await {
            Ok(versions) => return Some(versions),
            Err(error) => {
                tracing::warn!(address = %format!("{url}{}", VERSION),
                    "remote-member-id" = %member.id, %error, "failed to reach the peer URL");
            }
        }
    }
    None
}

/// Fetches whether a downgrade is in progress.
pub(crate) async fn downgrade_enabled(
    network: &dyn Network,
    url: &str,
    timeout: Duration,
) -> Result<bool> {
    let response = send(network, PeerRequest::get(url, DOWNGRADE_ENABLED, timeout)).await?;
    match &response.body[..] {
        b"true" => Ok(true),
        b"false" => Ok(false),
        other => Err(malformed("parse the response", String::from_utf8_lossy(other))),
    }
}

/// Fetches the peer's free disk space. Go etcd responds with 404.
pub(crate) async fn space(
    network: &dyn Network,
    url: &str,
    timeout: Duration,
) -> Result<SpaceReport> {
    let response = send(network, PeerRequest::get(url, SPACE, timeout)).await?;
    SpaceReport::decode(&response.body)
        .ok_or_else(|| malformed("parse the response", "other bytes"))
}

/// Fetches how well the peer is suited to lead, as far as its release reports that.
pub(crate) async fn rank(network: &dyn Network, url: &str, timeout: Duration) -> Result<Rank> {
    match send(network, PeerRequest::get(url, RANK, timeout)).await {
        Err(error) if error.is_not_found() => match space(network, url, timeout).await {
            Err(error) if error.is_not_found() => Ok(Rank::DEFAULT),
            space => space.map(Rank::of_space),
        },
        response => {
            Rank::decode(response?.body).map_err(|error| malformed("unmarshal rank", error))
        }
    }
}

/// Forwards a learner promotion to the leader.
pub(crate) async fn promote(
    network: &dyn Network,
    url: &str,
    id: MemberId,
    token: Option<String>,
    timeout: Duration,
) -> Result<Vec<Member>> {
    let request = PeerRequest::post(url, format!("{PROMOTE}{}", id.get()), timeout);
    let response = send(network, PeerRequest { token, ..request }).await?;
    Member::list_from_json(&response.body).map_err(|error| malformed("unmarshal members", error))
}

/// Forwards a lease renewal to the leader. Returns the TTL in seconds.
pub(crate) async fn renew_lease(
    network: &dyn Network,
    url: &str,
    id: LeaseId,
    timeout: Duration,
) -> Result<i64> {
    let request = pb::LeaseKeepAliveRequest { id: id.get() };
    let body = Some((PROTOBUF, Bytes::from(request.encode_to_vec())));
    let request = PeerRequest { body, ..PeerRequest::post(url, LEASES, timeout) };
    let response = send(network, request).await?;
    let response = pb::LeaseKeepAliveResponse::decode(response.body);
    let response = response.map_err(|error| malformed("lease", error))?;
    if response.id != id.get() {
        return Err(malformed("lease", "renew id mismatch"));
    }
    Ok(response.ttl)
}

/// Fetches the lease deadlines of the previous leader. Go etcd responds with 404.
pub(crate) async fn deadlines(
    network: &dyn Network,
    url: &str,
    (cluster, message): (ClusterId, DeadlinesRequest),
    timeout: Duration,
) -> Result<DeadlinesResponse> {
    let (cluster, body) = (Some(cluster), Some((PROTOBUF, message.encode_to_vec().into())));
    let request = PeerRequest { cluster, body, ..PeerRequest::post(url, DEADLINES, timeout) };
    let response = DeadlinesResponse::decode(send(network, request).await?.body);
    response.map_err(|error| malformed("unmarshal deadlines", error))
}

/// Forwards a time-to-live request to the leader.
pub(crate) async fn lease_time_to_live(
    network: &dyn Network,
    url: &str,
    request: pb::LeaseTimeToLiveRequest,
    timeout: Duration,
) -> Result<pb::LeaseTimeToLiveResponse> {
    let id = request.id;
    let request = LeaseInternalRequest { lease_time_to_live_request: Some(request) };
    let body = Some((PROTOBUF, Bytes::from(request.encode_to_vec())));
    let request = PeerRequest { body, ..PeerRequest::post(url, LEASES_INTERNAL, timeout) };
    let response = send(network, request).await?;
    let response = LeaseInternalResponse::decode(response.body);
    let response = response.map_err(|error| malformed("lease", error))?;
    match response.lease_time_to_live_response {
        Some(response) if response.id == id => Ok(response),
        _ => Err(malformed("lease", "TTL id mismatch")),
    }
}

/// A KV hash reported by a peer.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct PeerHash {
    /// The peer's current revision.
    pub(crate) revision: i64,
    /// The hash up to the requested revision.
    pub(crate) hash: u32,
    /// The peer's compact revision.
    pub(crate) compact_revision: i64,
}

/// Fetches the peer's KV hash at `revision`, or at its current revision for 0.
pub(crate) async fn hash_kv(
    network: &dyn Network,
    url: &str,
    cluster: ClusterId,
    revision: i64,
    timeout: Duration,
) -> Result<PeerHash> {
    let text =
        if revision == 0 { "{}".to_owned() } else { format!(r#"{{"revision":{revision}}}"#) };
    let request = PeerRequest {
        cluster: Some(cluster),
        body: Some((JSON, Bytes::from(text))),
        ..PeerRequest::get(url, HASH_KV, timeout)
    };
    let response = send(network, request).await?;
    let json: serde_json::Value = serde_json::from_slice(&response.body)
        .map_err(|error| malformed("unmarshal hash", error))?;
    let number = |value: Option<&serde_json::Value>| value.and_then(serde_json::Value::as_i64);
    let hash = number(json.get("hash")).unwrap_or_default();
    Ok(PeerHash {
        revision: number(json.pointer("/header/revision")).unwrap_or_default(),
        hash: u32::try_from(hash).map_err(|error| malformed("unmarshal hash", error))?,
        compact_revision: number(json.get("compact_revision")).unwrap_or_default(),
    })
}
