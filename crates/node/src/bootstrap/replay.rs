//! Replays the membership changes in the WAL, for data directories of etcd 3.5 and earlier, whose
//! database is not the source of truth for membership.

use std::ops::Range;

use membership::{Attributes, Change, Cluster, LegacyRequest, Member};
use proto::etcdserverpb::InternalRaftRequest;
use proto::raftpb::{ConfState, Entry, EntryType};
use proto::version::{self, Version};
use raft::confchange::{self, ConfChangeEntry};
use types::{Index, MemberId};
use wal::Wal;

use crate::error::Error;
use crate::pipeline::raft::BOOTSTRAP_TERM;
use crate::snapshot;

/// How many bytes of entries are read at a time.
const READ_BYTES_MAX: u64 = 1 << 20;

/// Replays the entries in `range`, all of which must be in the WAL.
///
/// # Errors
/// If the WAL cannot be read, or an entry is one that no etcd writes.
pub(crate) fn entries(
    cluster: &mut Cluster,
    conf_state: &mut ConfState,
    wal: &Wal,
    range: Range<Index>,
    learners_max: usize,
) -> Result<(), Error> {
    each(wal, range, |entry| self::entry(cluster, conf_state, entry, learners_max))
}

/// Whether `range`, all of which must be in the WAL, has a configuration change.
///
/// # Errors
/// If the WAL cannot be read.
pub(crate) fn has_changes(wal: &Wal, range: Range<Index>) -> Result<bool, Error> {
    let mut found = false;
    each(wal, range, |entry| {
        found |= entry.entry_type != EntryType::Normal;
        Ok(())
    })?;
    Ok(found)
}

/// Whether the cluster version was above `present` in the snapshot data or after any entry in
/// `range`, all of which must be in the WAL.
///
/// # Errors
/// If the WAL cannot be read.
pub(crate) fn has_higher_version(
    present: Option<Version>,
    data: &[u8],
    wal: &Wal,
    range: Range<Index>,
) -> Result<bool, Error> {
    if range.is_empty() || present.is_none_or(|present| present >= version::V3_7) {
        return Ok(false);
    }
    // These entries are already applied, so one that cannot be parsed is skipped rather than
    // treated as corruption.
    let mut cluster = snapshot::data::decode(data).unwrap_or_default();
    let mut highest = cluster.version();
    each(wal, range, |entry| {
        if entry.entry_type == EntryType::Normal {
            let _ = request(&mut cluster, entry);
        }
        highest = highest.max(cluster.version());
        Ok(())
    })?;
    Ok(highest > present)
}

fn each(
    wal: &Wal,
    range: Range<Index>,
    mut visit: impl FnMut(&Entry) -> Result<(), Error>,
) -> Result<(), Error> {
    let mut next = range.start;
    while next < range.end {
        let read = wal.read(next, range.end, READ_BYTES_MAX)?.run()?;
        let Some(last) = read.last() else {
            return Err(Error::Entry { index: next.get(), reason: "it is missing".to_owned() });
        };
        next = Index(last.index).next();
        read.iter().try_for_each(&mut visit)?;
    }
    Ok(())
}

/// Replays one entry.
///
/// # Errors
/// If the entry is one that no etcd writes.
fn entry(
    cluster: &mut Cluster,
    conf_state: &mut ConfState,
    entry: &Entry,
    learners_max: usize,
) -> Result<(), Error> {
    let bad = |reason: String| Error::Entry { index: entry.index, reason };
    if entry.entry_type == EntryType::Normal {
        return request(cluster, entry).map_err(bad);
    }
    let decoded = ConfChangeEntry::decode(entry).map_err(|error| bad(error.to_string()))?;
    let Some(ConfChangeEntry::V1(in_log)) = decoded else {
        return Err(bad("a configuration change that etcd does not make".to_owned()));
    };
    let Ok(change) = Change::parse(&in_log) else { return Ok(()) };
    if cluster.validate(&change, learners_max).is_err() {
        return Ok(());
    }
    let in_log = ConfChangeEntry::V1(in_log).into_v2();
    // Apply rejects such a change too.
    let Ok(after) = confchange::apply_to_conf_state(conf_state, &in_log) else { return Ok(()) };
    cluster.apply(&change);
    *conf_state = after;
    Ok(())
}

/// The members that the bootstrap entries at the start of `entries` add.
pub(crate) fn initial_members(entries: &[Entry]) -> Vec<Member> {
    let initial_member = |entry: &Entry| match ConfChangeEntry::decode(entry) {
        Ok(Some(ConfChangeEntry::V1(change))) => match Change::parse(&change) {
            Ok(Change::Add(member)) if entry.term == BOOTSTRAP_TERM => Some(member),
            _ => None,
        },
        _ => None,
    };
    entries.iter().map_while(initial_member).collect()
}

fn request(cluster: &mut Cluster, entry: &Entry) -> Result<(), String> {
    if entry.data.is_empty() {
        return Ok(());
    }
    let Ok(request) = proto::decode::<InternalRaftRequest>(entry.data.clone()) else {
        let (_, request) = LegacyRequest::parse(&entry.data).map_err(|error| error.to_string())?;
        legacy(cluster, request);
        return Ok(());
    };
    if let Some(set) = request.cluster_version_set {
        let version = set.ver.parse().map_err(|_| format!("cluster version {:?}", set.ver))?;
        cluster.set_version(version);
    }
    if let Some(set) = request.cluster_member_attr_set {
        let attributes = set.member_attributes.unwrap_or_default();
        let attributes = Attributes { name: attributes.name, client_urls: attributes.client_urls };
        cluster.set_attributes(MemberId(set.member_id), attributes);
    }
    if let Some(v2) = request.v2 {
        legacy(cluster, LegacyRequest::of(&v2).map_err(|error| error.to_string())?);
    }
    Ok(())
}

fn legacy(cluster: &mut Cluster, request: LegacyRequest) {
    match request {
        LegacyRequest::SetAttributes { id, attributes } => {
            cluster.set_attributes(id, attributes);
        }
        LegacyRequest::SetVersion(version) => cluster.set_version(version),
        LegacyRequest::Other { .. } => {}
    }
}
