//! Checks that the content of a raft entry can be applied.

use membership::LegacyRequest;
use proto::RequestKind;
use proto::etcdserverpb::InternalRaftRequest;
use proto::raftpb::{ConfChange, Entry, EntryType};
use proto::version::Version;
use raft::confchange::ConfChangeEntry;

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
    if entry.data.is_empty() {
        return Ok(());
    }
    let Ok(request) = proto::decode::<InternalRaftRequest>(entry.data.clone()) else {
        let legacy = LegacyRequest::parse(&entry.data);
        return legacy.map(drop).map_err(|error| error.to_string());
    };
    if let Some(set) = &request.cluster_version_set {
        cluster_version(&set.ver)?;
    }
    if let Some(set) = request.downgrade_info_set.as_ref().filter(|set| set.enabled) {
        cluster_version(&set.ver)?;
    }
    if let Some(v2) = &request.v2 {
        legacy(v2)?;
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

pub(crate) fn legacy(request: &proto::etcdserverpb::Request) -> Result<LegacyRequest, String> {
    LegacyRequest::of(request).map_err(|error| error.to_string())
}

pub(crate) fn conf_change(entry: &Entry) -> Result<ConfChange, String> {
    match ConfChangeEntry::decode(entry).map_err(|error| error.to_string())? {
        Some(ConfChangeEntry::V1(change)) => Ok(change),
        _ => Err("unsupported type of configuration change".to_owned()),
    }
}
