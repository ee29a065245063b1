//! Reads how a WAL began and what it holds, without changing a file.
//!
//! This reads all segments, so it is only for a start after a restore and for one that has failed.

use std::path::Path;

use env::Disk;
use membership::Cluster;
use proto::etcdserverpb::InternalRaftRequest;
use proto::raftpb::{Entry, EntryType, HardState};
use proto::walpb;
use types::{Index, MemberId};
use wal::{Kind, Record};

use super::replay;
use crate::bootstrap::BOOTSTRAP_TERM;
use crate::bootstrap::decode_metadata;

/// The records of a WAL, up to the first that cannot be read. Overwritten entries count too.
#[derive(Default)]
pub(super) struct WalSummary {
    pub(super) member: Option<MemberId>,
    pub(super) is_corrupt: bool,
    /// The last entry of the first term; 0 if its segment is purged.
    pub(super) last_initial: Index,
    /// The last entry that changes the v3 data or the members.
    pub(super) last_change: Index,
    pub(super) last: Index,
    /// The newest snapshot at which this member was the only voter, so that no peer has sent it.
    pub(super) last_sole_snapshot: Index,
    has_gap: bool,
    /// A restore writes both a vote and a snapshot in the first term. A bootstrap writes no vote.
    has_initial_vote: bool,
    has_initial_snapshot: bool,
    term: u64,
    /// The members at the end, if there is no gap.
    cluster: Cluster,
}

impl WalSummary {
    /// Returns `None` if there is no WAL, or after an I/O error.
    pub(super) fn read(disk: &dyn Disk, dir: &Path) -> Option<Self> {
        if !wal::exists(disk, dir).ok()? {
            return None;
        }
        let mut summary = Self::default();
        match summary.add_all(disk, dir) {
            Ok(()) | Err(wal::Error::Torn { .. }) => {}
            Err(error) if error.is_damage() => summary.is_corrupt = true,
            Err(_) => return None,
        }
        Some(summary)
    }

    /// Whether the WAL is as a restore wrote it, and has seen no election.
    pub(super) fn is_unused_restore(&self) -> bool {
        self.has_initial_vote && self.term == BOOTSTRAP_TERM && !self.is_corrupt
    }

    /// Whether the raft log is known to have begun with an empty database.
    pub(super) fn began_empty(&self) -> bool {
        self.last_initial > Index(0) && !self.has_initial_vote && !self.has_initial_snapshot
    }

    /// The members at the end, if the entries alone yield the whole state.
    pub(super) fn members_of_whole_log(&self) -> Option<&Cluster> {
        let is_whole = self.began_empty() && !self.is_corrupt && !self.has_gap;
        if is_whole { Some(&self.cluster) } else { None }
    }

    fn add_all(&mut self, disk: &dyn Disk, dir: &Path) -> wal::Result<()> {
        let mut records = wal::records(disk, dir)?;
        while let Some(record) = records.next()? {
            if self.add(record).is_none() {
                self.is_corrupt = true;
                break;
            }
        }
        Ok(())
    }

    /// Returns `None` if the record cannot be decoded.
    fn add(&mut self, record: Record) -> Option<()> {
        match record.kind {
            Kind::Metadata => self.member = Some(decode_metadata(&record.data).ok()?.1),
            Kind::Entry => self.add_entry(&Entry::decode(record.data).ok()?),
            Kind::State => {
                let state = HardState::decode(record.data).ok()?;
                self.has_initial_vote |= state.term == BOOTSTRAP_TERM && state.vote != 0;
                self.term = state.term;
            }
            Kind::Snapshot => {
                let snapshot = walpb::Snapshot::decode(record.data).ok()?;
                self.has_initial_snapshot |= snapshot.term == BOOTSTRAP_TERM;
                let voters = snapshot.conf_state.unwrap_or_default().voters;
                if self.member.is_some_and(|me| voters == [me.get()]) {
                    self.last_sole_snapshot = Index(snapshot.index);
                }
            }
            Kind::Crc => {}
        }
        Some(())
    }

    fn add_entry(&mut self, entry: &Entry) {
        self.has_gap |= entry.index.saturating_sub(1) > self.last.get();
        self.last = Index(entry.index);
        if entry.term == BOOTSTRAP_TERM {
            self.last_initial = self.last;
        }
        if is_change(entry) {
            self.last_change = self.last;
        }
        if let Some(change) = replay::change(entry)
            && self.cluster.validate(&change, usize::MAX).is_ok()
        {
            self.cluster.apply(&change);
        }
    }
}

/// False for the entries that every start and every election writes.
fn is_change(entry: &Entry) -> bool {
    if entry.entry_type != EntryType::Normal {
        return true;
    }
    !entry.data.is_empty()
        && proto::decode::<InternalRaftRequest>(entry.data.clone()).is_ok_and(|request| {
            request.v2.is_none()
                && request.cluster_version_set.is_none()
                && request.cluster_member_attr_set.is_none()
        })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use proto::raftpb::Entry;
    use simenv::{SimClock, SimDisk};
    use types::ClusterId;

    use super::*;
    use crate::bootstrap::encode_metadata;

    #[test]
    fn corrupt_wal_has_a_summary_of_the_records_before_the_corruption() {
        let disk = SimDisk::new();
        let dir = Path::new("/wal");
        let options = wal::Options::new(Arc::new(SimClock::new()));
        let options = wal::Options { segment_bytes: 4096, ..options };
        let metadata = encode_metadata((ClusterId(1), MemberId(2)));
        let mut wal = wal::Wal::create(Arc::new(disk.clone()), dir, &metadata, options).unwrap();

        let entry = |index| Entry { index, term: 2, ..Entry::default() };
        wal.append(None, &Vec::from_iter((1..=40).map(entry))).unwrap();
        wal.cut_early().unwrap();
        wal.close().unwrap();
        assert!(!WalSummary::read(&disk, dir).unwrap().is_corrupt);

        // The offset is among the entries.
        disk.damage(&dir.join("0000000000000000-0000000000000000.wal"), 500, &[0xff; 32]);

        let summary = WalSummary::read(&disk, dir).unwrap();
        assert_eq!((summary.is_corrupt, summary.member), (true, Some(MemberId(2))));
    }
}
