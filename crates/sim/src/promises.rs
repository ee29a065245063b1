//! What a member's files hold that others count on: its log, its votes, and how far its state is.
//!
//! Knows nothing of what was acknowledged: of several members, that may be with the others.

use env::Disk as _;
use node::data_dir::Paths;
use proto::walpb;
use simenv::SimDisk;
use types::Index;

/// See the module.
pub(crate) struct Promises {
    /// Where the log begins.
    from: walpb::Snapshot,
    /// What follows there.
    log: wal::Contents,
    /// What the state in the files was made of.
    pub(crate) state: Index,
    /// That state is of a received database, which has not taken the place of the member's own yet.
    pub(crate) is_installing: bool,
}

impl Promises {
    /// Those of the files on a disk; `None` while there is no log that can be read.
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

    /// Whether the log on another disk has all of them.
    pub(crate) fn are_kept_by(&self, disk: &SimDisk, paths: &Paths) -> bool {
        let Ok(found) = wal::read_only(disk, &paths.wal, &self.from) else { return false };
        let (then, now) = (&self.log.hard_state, &found.hard_state);
        let has_voted_so = now.vote == then.vote || then.vote == 0;
        let is_vote_kept = now.term > then.term || now.term == then.term && has_voted_so;
        is_vote_kept && found.entries.starts_with(&self.log.entries)
    }
}
