//! Replays applied entries from the WAL, for the state that the database lacks: the v2 store, and
//! the membership in data directories of etcd 3.5 and earlier.

use std::ops::Range;

use apply::{V2, V2Entry};
use membership::{Attributes, Change, Cluster, Member};
use proto::etcdserverpb::InternalRaftRequest;
use proto::raftpb::{ConfState, Entry, EntryType};
use proto::version::{self, Version};
use raft::confchange::{self, ConfChangeEntry};
use types::{Index, MemberId};
use wal::Wal;

use super::BaseSnapshot;
use crate::error::Error;
use crate::pipeline::raft::BOOTSTRAP_TERM;
use crate::snapshot;

/// How many bytes of entries are read at a time.
const READ_BYTES_MAX: u64 = 1 << 20;

/// The state after the entries replayed so far.
pub(crate) struct Replayed {
    pub(crate) cluster: Cluster,
    pub(crate) conf_state: ConfState,
    pub(crate) v2: V2,
    /// The time from which v2 events count their TTLs.
    now: i64,
}

impl Replayed {
    /// Starts with an empty v2 store, for a caller that needs only the membership.
    pub(crate) fn new(cluster: Cluster, conf_state: ConfState) -> Self {
        Self { cluster, conf_state, v2: V2::default(), now: 0 }
    }

    /// Starts at a snapshot whose membership is `cluster`.
    pub(crate) fn at(base: &BaseSnapshot, cluster: Cluster, now: env::WallTime) -> Self {
        let v2 = snapshot::data::v2(&base.data, &cluster);
        Self { cluster, conf_state: base.metadata.conf_state.clone(), v2, now: now.0.cast_signed() }
    }

    /// Replays the entries in `range`, all of which must be in the WAL.
    ///
    /// # Errors
    /// If the WAL cannot be read, or an entry is one that no etcd writes.
    pub(crate) fn entries(
        &mut self,
        wal: &Wal,
        range: Range<Index>,
        learners_max: usize,
    ) -> Result<(), Error> {
        each(wal, range, |entry| self.entry(entry, learners_max))
    }

    /// Like [`entries`](Self::entries), for a caller that needs only the v2 store. Stops once the
    /// cluster version is above 3.5 and the store has no data: the store is irrelevant from then
    /// on, because a downgrade replaces it and is followed by a snapshot.
    ///
    /// # Errors
    /// If the WAL cannot be read.
    pub(crate) fn v2_entries(
        &mut self,
        wal: &Wal,
        mut range: Range<Index>,
        learners_max: usize,
    ) -> Result<(), Error> {
        while !range.is_empty()
            && (V2::is_supported(self.cluster.version()) || self.v2.lock().has_data())
        {
            for entry in read(wal, &mut range)? {
                // The entry is already applied, so it is skipped rather than treated as corrupt.
                let _ = self.entry(&entry, learners_max);
            }
        }
        Ok(())
    }

    fn entry(&mut self, entry: &Entry, learners_max: usize) -> Result<(), Error> {
        let bad = |reason: String| Error::Entry { index: entry.index, reason };
        if entry.entry_type == EntryType::Normal {
            return self.request(entry).map_err(bad);
        }
        let decoded = ConfChangeEntry::decode(entry).map_err(|error| bad(error.to_string()))?;
        let Some(ConfChangeEntry::V1(in_log)) = decoded else {
            return Err(bad("a configuration change that etcd does not make".to_owned()));
        };
        let Ok(change) = Change::parse(&in_log) else { return Ok(()) };
        if self.cluster.validate(&change, learners_max).is_err() {
            return Ok(());
        }
        let in_log = ConfChangeEntry::V1(in_log).into_v2();
        // Apply rejects such a change too.
        let Ok(after) = confchange::apply_to_conf_state(&self.conf_state, &in_log) else {
            return Ok(());
        };
        self.cluster.apply(&change);
        self.v2.members_changed(&change, &self.cluster);
        self.conf_state = after;
        Ok(())
    }

    fn request(&mut self, entry: &Entry) -> Result<(), String> {
        if entry.data.is_empty() {
            return Ok(());
        }
        let Ok(request) = proto::decode::<InternalRaftRequest>(entry.data.clone()) else {
            self.v2_request(V2Entry::parse(&entry.data)?.1);
            return Ok(());
        };
        if let Some(set) = request.cluster_version_set {
            let version = set.ver.parse().map_err(|_| format!("cluster version {:?}", set.ver))?;
            self.v2_request(V2Entry::Version(version));
        } else if let Some(set) = request.cluster_member_attr_set {
            let published = set.member_attributes.unwrap_or_default();
            let attributes =
                Attributes { name: published.name, client_urls: published.client_urls };
            self.v2_request(V2Entry::Attributes(MemberId(set.member_id), attributes));
        } else if let Some(v2) = request.v2 {
            self.v2_request(V2Entry::of(&v2)?);
        }
        Ok(())
    }

    fn v2_request(&mut self, entry: V2Entry) {
        match entry {
            V2Entry::Attributes(id, attributes) => {
                self.cluster.set_attributes(id, attributes);
                self.v2.attributes_changed(id, &self.cluster);
            }
            V2Entry::Version(version) => {
                let from = self.cluster.version();
                self.cluster.set_version(version);
                self.v2.version_changed(from, &self.cluster);
            }
            // The client has had the result.
            V2Entry::Store(request) => drop(self.v2.request(&request, &self.cluster, self.now)),
            V2Entry::Unknown => {}
        }
    }
}

/// The v2 store after `snapshot` and the `entries` that follow it, for tools that work on the files
/// of a stopped member. Without a snapshot, pass the default one.
///
/// # Errors
/// If the snapshot's membership is malformed, or an entry is one that no etcd writes.
pub fn replay_v2_store(
    snapshot: proto::raftpb::Snapshot,
    entries: &[Entry],
    now: env::WallTime,
) -> Result<v2store::Store, Error> {
    let cluster = snapshot::data::cluster(&snapshot.data, &Cluster::default())?;
    let base = BaseSnapshot { metadata: snapshot.metadata, data: snapshot.data };
    let mut state = Replayed::at(&base, cluster, now);
    entries.iter().try_for_each(|entry| state.entry(entry, membership::LEARNERS_MAX))?;
    Ok(std::mem::take(&mut *state.v2.lock()))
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
    let cluster = snapshot::data::decode(data).unwrap_or_default();
    let mut highest = cluster.version();
    let mut state = Replayed::new(cluster, ConfState::default());
    each(wal, range, |entry| {
        if entry.entry_type == EntryType::Normal {
            let _ = state.request(entry);
        }
        highest = highest.max(state.cluster.version());
        Ok(())
    })?;
    Ok(highest > present)
}

fn each(
    wal: &Wal,
    mut range: Range<Index>,
    mut visit: impl FnMut(&Entry) -> Result<(), Error>,
) -> Result<(), Error> {
    while !range.is_empty() {
        read(wal, &mut range)?.iter().try_for_each(&mut visit)?;
    }
    Ok(())
}

/// Reads the first entries of `range` and removes them from it.
fn read(wal: &Wal, range: &mut Range<Index>) -> Result<Vec<Entry>, Error> {
    let entries = wal.read(range.start, range.end, READ_BYTES_MAX)?.run()?;
    let Some(last) = entries.last() else {
        return Err(Error::Entry { index: range.start.get(), reason: "it is missing".to_owned() });
    };
    range.start = Index(last.index).next();
    Ok(entries)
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
