//! Parses the content of a raft entry, and checks that it can be applied.

use membership::{Attributes, LegacyRequest};
use prost::Message as _;
use proto::RequestKind;
use proto::etcdserverpb::{self as pb, InternalRaftRequest};
use proto::raftpb::{ConfChange, Entry, EntryType};
use proto::version::Version;
use raft::confchange::ConfChangeEntry;
use types::MemberId;

/// Rejects an entry that cannot be applied in any state. Once committed, such an entry would make
/// every member exit, again after each restart.
///
/// # Errors
/// The reason why the entry cannot be applied.
pub fn check(entry: &Entry) -> Result<(), String> {
    if entry.entry_type != EntryType::Normal {
        if entry.data.is_empty() {
            return Err("empty configuration change".to_owned());
        }
        return conf_change(entry).map(drop);
    }

    // A new leader appends an empty entry.
    if entry.data.is_empty() {
        return Ok(());
    }
    let Ok(request) = proto::decode::<InternalRaftRequest>(entry.data.clone()) else {
        // A v2 request does not decode as this message.
        return V2Entry::parse(&entry.data).map(drop);
    };

    if let Some(set) = &request.cluster_version_set {
        cluster_version(&set.ver)?;
    }
    if let Some(set) = &request.downgrade_info_set
        && set.enabled
    {
        cluster_version(&set.ver)?;
    }

    if let Some(v2) = &request.v2 {
        V2Entry::of(v2)?;
    } else if RequestKind::of(&request) == RequestKind::Unknown {
        return Err(UNKNOWN.to_owned());
    }
    Ok(())
}

/// The error text for a request of an unknown type.
pub(crate) const UNKNOWN: &str = "unknown request type";

pub(crate) fn cluster_version(version: &str) -> Result<Version, String> {
    version.parse().map_err(|_| format!("cluster version {version:?}"))
}

/// A request in the format of the v2 API.
#[derive(Debug)]
pub enum V2Entry {
    /// An etcd 3.5 member publishes its attributes.
    Attributes(MemberId, Attributes),
    /// An etcd 3.5 leader sets the cluster version.
    Version(Version),
    /// A request for the v2 store.
    Store(v2store::Request),
    /// A request with an unknown method, which has no effect.
    Unknown,
}

impl V2Entry {
    /// Parses the data of an entry that is not a v3 request. Also returns the request ID.
    ///
    /// # Errors
    /// The reason why the entry cannot be applied.
    pub fn parse(data: &[u8]) -> Result<(u64, Self), String> {
        let (id, request) = v2store::Request::decode(data).map_err(|error| error.to_string())?;
        let Some(request) = request else { return Ok((id, Self::Unknown)) };
        if !request.path.starts_with(v2store::CLUSTER_PREFIX) {
            return Ok((id, Self::Store(request)));
        }

        // etcd 3.5 publishes a member's attributes and the cluster version as v2 requests.
        let legacy = LegacyRequest::of(&pb::Request {
            method: Some(request.method.name().to_owned()),
            path: Some(request.path.clone()),
            val: Some(request.value.clone()),
            ..pb::Request::default()
        });
        let entry = match legacy.map_err(|error| error.to_string())? {
            LegacyRequest::SetAttributes { id, attributes } => Self::Attributes(id, attributes),
            LegacyRequest::SetVersion(version) => Self::Version(version),
            LegacyRequest::Other { .. } => Self::Store(request),
        };
        Ok((id, entry))
    }

    /// Parses a v2 request that is embedded in a v3 request.
    ///
    /// # Errors
    /// See [`parse`](Self::parse).
    pub fn of(request: &pb::Request) -> Result<Self, String> {
        let (_id, entry) = Self::parse(&request.encode_to_vec())?;
        Ok(entry)
    }
}

pub(crate) fn conf_change(entry: &Entry) -> Result<ConfChange, String> {
    match ConfChangeEntry::decode(entry).map_err(|error| error.to_string())? {
        Some(ConfChangeEntry::V1(change)) => Ok(change),
        _ => Err("unsupported type of configuration change".to_owned()),
    }
}
