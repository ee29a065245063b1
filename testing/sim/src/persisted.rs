//! The persisted state that a member's peers rely on: its log, its vote and its applied index.
//!
//! Independent of acknowledged writes, which in a multi-member cluster may be on other members.

use data_dir::Paths;
use env::Disk as _;
use proto::walpb;
use simenv::SimDisk;
use types::Index;

/// The raft and applied state read from a member's files.
pub(crate) struct Persisted {
    /// The snapshot record at which the log starts.
    from: walpb::Snapshot,
    /// The WAL contents after that snapshot.
    pub(crate) log: wal::Contents,
    /// The applied index of the state in the files.
    pub(crate) state: Index,
    /// That state is in a received database, which has not yet replaced the member's own.
    pub(crate) is_installing: bool,
}

impl Persisted {
    /// Reads the state from a disk. `None` if there is no readable WAL.
    pub(crate) fn of(disk: &SimDisk, paths: &Paths) -> Option<Self> {
        let snapshots = wal::valid_snapshot_entries(disk, &paths.wal).ok()?;
        let from = snapshots.into_iter().max_by_key(|snapshot| snapshot.index).unwrap_or_default();
        let log = wal::read_only(disk, &paths.wal, &from).ok()?;
        let database = backend::open_read_only(disk, &paths.database());
        let stored = database.map(|database| database.position().index).unwrap_or_default();
        let state = stored.max(Index(from.index));
        let received = paths.snap.join(format!("{:016x}.snap.db", from.index));
        let is_installing = stored < state && disk.exists(&received).is_ok_and(|is| is);
        Some(Self { from, log, state, is_installing })
    }

    /// Whether the WAL on another disk still has the vote and all entries.
    pub(crate) fn is_kept_by(&self, disk: &SimDisk, paths: &Paths) -> bool {
        let Ok(found) = wal::read_only(disk, &paths.wal, &self.from) else { return false };
        let (then, now) = (&self.log.hard_state, &found.hard_state);
        let has_same_vote = now.vote == then.vote || then.vote == 0;
        let is_vote_kept = now.term > then.term || now.term == then.term && has_same_vote;
        is_vote_kept && found.entries.starts_with(&self.log.entries)
    }
}
