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

/// The snapshot records that are not newer than the newest hard state's commit, in file order. A
/// snapshot beyond was announced, but what it stands on may never have been stored. One that the log
/// has gone on below counts only if its last entry has come since.
///
/// # Errors
/// [`Error::NotFound`] without segments; [`Error::Corrupted`], [`Error::Io`].
pub fn valid_snapshot_entries(disk: &dyn Disk, dir: &Path) -> Result<Vec<Snapshot>> {
    Ok(read(disk, dir)?.0)
}

/// All other snapshot records, in file order.
///
/// # Errors
/// As [`valid_snapshot_entries`].
pub fn unused_snapshot_entries(disk: &dyn Disk, dir: &Path) -> Result<Vec<Snapshot>> {
    Ok(read(disk, dir)?.1)
}

/// The valid record with this index and term, in whichever segment.
pub(crate) fn find(disk: &dyn Disk, dir: &Path, at: &Snapshot) -> Result<Option<Snapshot>> {
    let mut valid = valid_snapshot_entries(disk, dir)?.into_iter();
    Ok(valid.find(|record| (record.index, record.term) == (at.index, at.term)))
}

/// The valid records, and the others.
fn read(disk: &dyn Disk, dir: &Path) -> Result<(Vec<Snapshot>, Vec<Snapshot>)> {
    let mut records = records(disk, dir)?;
    let mut snapshots: Vec<Snapshot> = Vec::new();
    // By index and place in `snapshots`: whether the entries behind its record agree with it.
    let mut agreed = BTreeMap::new();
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
                agreed.insert((snapshot.index, snapshots.len()), true);
                snapshots.push(snapshot);
            }
            Kind::Entry => {
                let entry = Entry::decode(record.data).map_err(|e| damaged("entry", e))?;
                for (&(index, place), agrees) in agreed.range_mut((entry.index, 0)..) {
                    *agrees = (index, snapshots[place].term) == (entry.index, entry.term);
                }
            }
            Kind::State => {
                commit = HardState::decode(record.data).map_err(|e| damaged("state", e))?.commit;
            }
            Kind::Metadata | Kind::Crc => {}
        }
    }
    let (mut valid, mut unused) = (Vec::new(), Vec::new());
    for (place, snapshot) in snapshots.into_iter().enumerate() {
        let is_valid = snapshot.index <= commit && agreed[&(snapshot.index, place)];
        if is_valid { &mut valid } else { &mut unused }.push(snapshot);
    }
    Ok((valid, unused))
}
