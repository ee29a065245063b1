//! The records of snapshots in all segments of a log, and which of them a start may go by.
//!
//! The record of a received snapshot is synced before the hard state that commits it, so a kill may
//! leave one that was never taken up. The log then goes on with entries that it covers: the same
//! ones, or after `--force-new-cluster` others.
//!
//! Knows nothing of snapshots' files.

use std::collections::BTreeMap;
use std::path::Path;

use env::Disk;
use proto::raftpb::{Entry, HardState};
use proto::walpb::Snapshot;

use crate::error::{Error, Result};
use crate::kind::Kind;
use crate::scan::{records, undecoded};

/// What has become of a snapshot, as the log behind its record tells.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Standing {
    /// It is committed, and stands for the entries that it covers.
    TakenUp,
    /// It is committed because its entries have come since. Its database was never installed.
    Overtaken,
    /// It is not committed, or of another history.
    Unused,
}

/// The snapshot records that are not newer than the newest hard state's commit, in file order. A
/// snapshot beyond was announced, but what it stands on may never have been stored. One that the log
/// has gone on below counts only if its last entry has come since.
///
/// # Errors
/// [`Error::NotFound`] without segments; [`Error::Corrupted`], [`Error::Io`].
pub fn valid_snapshot_entries(disk: &dyn Disk, dir: &Path) -> Result<Vec<Snapshot>> {
    let all = snapshot_entries(disk, dir)?.into_iter();
    Ok(all
        .filter(|(_, standing)| *standing != Standing::Unused)
        .map(|(record, _)| record)
        .collect())
}

/// The valid record with this index and term, in whichever segment.
pub(crate) fn find(disk: &dyn Disk, dir: &Path, at: &Snapshot) -> Result<Option<Snapshot>> {
    let mut valid = valid_snapshot_entries(disk, dir)?.into_iter();
    Ok(valid.find(|record| (record.index, record.term) == (at.index, at.term)))
}

/// All snapshot records, in file order.
///
/// # Errors
/// As [`valid_snapshot_entries`].
pub fn snapshot_entries(disk: &dyn Disk, dir: &Path) -> Result<Vec<(Snapshot, Standing)>> {
    let mut records = records(disk, dir)?;
    let mut snapshots: Vec<Snapshot> = Vec::new();
    // By index and place in `snapshots`: what it is if it is committed.
    let mut standings = BTreeMap::new();
    let mut commit = 0;
    loop {
        let record = match records.next() {
            Ok(Some(record)) => record,
            Ok(None) | Err(Error::Torn { .. }) => break,
            Err(error) => return Err(error),
        };
        let damaged = |what, error| undecoded(&records, what, &error);
        match record.kind {
            Kind::Snapshot => {
                let snapshot = Snapshot::decode(record.data).map_err(|e| damaged("snapshot", e))?;
                standings.insert((snapshot.index, snapshots.len()), Standing::TakenUp);
                snapshots.push(snapshot);
            }
            Kind::Entry => {
                let entry = Entry::decode(record.data).map_err(|e| damaged("entry", e))?;
                for (&(index, place), standing) in standings.range_mut((entry.index, 0)..) {
                    let is_last = (index, snapshots[place].term) == (entry.index, entry.term);
                    *standing = if is_last { Standing::Overtaken } else { Standing::Unused };
                }
            }
            Kind::State => {
                commit = HardState::decode(record.data).map_err(|e| damaged("state", e))?.commit;
            }
            Kind::Metadata | Kind::Crc => {}
        }
    }
    let judge = |(place, snapshot): (usize, Snapshot)| {
        let standing = standings[&(snapshot.index, place)];
        let standing = if snapshot.index <= commit { standing } else { Standing::Unused };
        (snapshot, standing)
    };
    Ok(snapshots.into_iter().enumerate().map(judge).collect())
}
