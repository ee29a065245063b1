//! Replays applied entries without a database, for the state that the database lacks: the v2 store,
//! and the membership in data directories of etcd 3.5 and earlier.

use membership::{Attributes, Change, Cluster};
use proto::etcdserverpb::InternalRaftRequest;
use proto::raftpb::{ConfState, Entry, EntryType};
use raft::confchange::{self, ConfChangeEntry};
use types::MemberId;

use crate::content::V2Entry;
use crate::snapshot_data;
use crate::v2::V2;

/// An entry that no etcd writes.
#[derive(Debug, thiserror::Error)]
#[error("entry {index} cannot be read: {reason}")]
pub struct BadEntry {
    /// The entry's index in the raft log.
    pub index: u64,
    /// The decoder's error.
    pub reason: String,
}

/// The state after the entries replayed so far.
pub struct Replayed {
    /// The members and the cluster version.
    pub cluster: Cluster,
    /// Raft's voters and learners.
    pub conf_state: ConfState,
    /// The v2 store, with its copy of the membership.
    pub v2: V2,
    /// The time from which v2 events count their TTLs.
    now: i64,
}

impl Replayed {
    /// Starts with an empty v2 store, for a caller that needs only the membership.
    pub fn new(cluster: Cluster, conf_state: ConfState) -> Self {
        Self { cluster, conf_state, v2: V2::default(), now: 0 }
    }

    /// Starts at a snapshot's `data`, whose membership is `cluster`.
    pub fn at(data: &[u8], cluster: Cluster, conf_state: ConfState, now: env::WallTime) -> Self {
        let v2 = snapshot_data::v2(data, &cluster);
        Self { cluster, conf_state, v2, now: now.0.cast_signed() }
    }

    /// Replays the next entry. A membership change that apply would reject is skipped.
    ///
    /// # Errors
    /// If the entry is one that no etcd writes.
    pub fn entry(&mut self, entry: &Entry, learners_max: usize) -> Result<(), BadEntry> {
        let bad = |reason: String| BadEntry { index: entry.index, reason };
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
            let (_id, v2) = V2Entry::parse(&entry.data)?;
            self.v2_request(v2);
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
            // No client waits for the result of a replayed entry.
            V2Entry::Store(request) => {
                let _ = self.v2.request(&request, &self.cluster, self.now);
            }
            V2Entry::Unknown => {}
        }
    }
}
