//! Lists the snapshot records of all segments and determines which ones a restart may use.
//!
//! The record of a received snapshot is synced before the hard state that commits it, so a kill can
//! leave the record of a snapshot that was never installed. The WAL then continues with entries at
//! the indexes that the snapshot covers: the same entries, or different ones after
//! `--force-new-cluster`.
//!
//! This module does not read snapshot files.

use std::collections::BTreeMap;
use std::path::Path;

use env::Disk;
use proto::raftpb::{Entry, HardState};
use proto::walpb::Snapshot;
use types::Index;

use crate::error::{Error, Result};
use crate::kind::Kind;
use crate::record::Records;
use crate::scan::{decode_error, records, records_from};

/// The status of a snapshot, as derived from the records after its own.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Standing {
    /// The snapshot is committed and replaces the entries that it covers.
    TakenUp,
    /// The snapshot is committed because its entries arrived later. Its database was never
    /// installed.
    Overtaken,
    /// The snapshot is not committed, or belongs to a different history.
    Unused,
}

/// Returns the snapshot records at or below the last commit index, in file order. The data of a
/// snapshot beyond the commit index may never have been stored. If entries at or below a snapshot's
/// index follow its record, it is valid only if its last entry is among them.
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

/// Searches all segments for a valid snapshot record with the index and term of `at`.
pub(crate) fn find(disk: &dyn Disk, dir: &Path, at: &Snapshot) -> Result<Option<Snapshot>> {
    let mut valid = valid_snapshot_entries(disk, dir)?.into_iter();
    Ok(valid.find(|record| (record.index, record.term) == (at.index, at.term)))
}

/// All snapshot records, in file order.
///
/// # Errors
/// As [`valid_snapshot_entries`].
pub fn snapshot_entries(disk: &dyn Disk, dir: &Path) -> Result<Vec<(Snapshot, Standing)>> {
    standings(records(disk, dir)?)
}

/// Like [`snapshot_entries`], but reads only the segments that an open at `index` reads. The
/// earlier ones are released, and may be many until the next purge.
///
/// # Errors
/// As [`valid_snapshot_entries`].
pub fn snapshot_entries_from(
    disk: &dyn Disk,
    dir: &Path,
    index: Index,
) -> Result<Vec<(Snapshot, Standing)>> {
    standings(records_from(disk, dir, index)?)
}

/// Reads all records, and classifies each snapshot by the entries and hard states after it.
fn standings(mut records: Records) -> Result<Vec<(Snapshot, Standing)>> {
    let mut snapshots: Vec<Snapshot> = Vec::new();
    // The status that each snapshot has if committed, keyed by index and position in `snapshots`.
    let mut standings = BTreeMap::new();
    let mut commit = 0;
    loop {
        // An entry after all snapshots so far changes no standing.
        let highest = match standings.last_key_value() {
            Some((&(index, _), _)) => index,
            None => 0,
        };
        let record = match records.next_ref() {
            Ok(Some(record)) if record.normal_entry_index() > Some(highest) => continue,
            Ok(Some(record)) => record.into_owned(),
            Ok(None) | Err(Error::Torn { .. }) => break,
            Err(error) => return Err(error),
        };

        let corrupt = |what, error| decode_error(&records, what, &error);
        match record.kind {
            Kind::Snapshot => {
                let snapshot = Snapshot::decode(record.data).map_err(|e| corrupt("snapshot", e))?;
                standings.insert((snapshot.index, snapshots.len()), Standing::TakenUp);
                snapshots.push(snapshot);
            }
            Kind::Entry => {
                let entry = Entry::decode(record.data).map_err(|e| corrupt("entry", e))?;
                // The snapshots that cover this entry were not installed. Each becomes valid again
                // only when the entry with its own index and term arrives.
                for (&(index, number), standing) in standings.range_mut((entry.index, 0)..) {
                    let is_last = (index, snapshots[number].term) == (entry.index, entry.term);
                    *standing = if is_last { Standing::Overtaken } else { Standing::Unused };
                }
            }
            Kind::State => {
                commit = HardState::decode(record.data).map_err(|e| corrupt("state", e))?.commit;
            }
            Kind::Metadata | Kind::Crc => {}
        }
    }

    let classify = |(number, snapshot): (usize, Snapshot)| {
        let standing = standings[&(snapshot.index, number)];
        let standing = if snapshot.index <= commit { standing } else { Standing::Unused };
        (snapshot, standing)
    };
    Ok(snapshots.into_iter().enumerate().map(classify).collect())
}
