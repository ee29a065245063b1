//! Decides whether a WAL continues a database, for both the server and `etcdutl`.
//!
//! [`wal_fit`] applies all rules. A start applies the same ones in separate steps: `restored` must
//! precede every change to the files, and `catch_up` follows the choice of a snapshot.
//!
//! Invariant: no file is changed.

use std::ops::ControlFlow;
use std::sync::Arc;

use backend::{Bucket, Committed};
use data_dir::Paths;
use data_dir::state_file::StateFile;
use env::Disk;
use snap::Snapshots;
use types::Index;
use wal::{CommittedReader, EntryId};

use super::wal_summary::WalSummary;
use crate::bootstrap::BOOTSTRAP_TERM;

/// How a WAL relates to the database beside it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WalFit {
    /// Any entries after the database's index apply to it.
    Continues,
    /// The database is older than the snapshot, and the WAL has the entries in between.
    NeedsReplay,
    /// The database is older than a received snapshot, whose database waits to be installed.
    Installing,
    /// The database is restored, and the WAL is from before that restore.
    BeforeRestore,
    /// The database is older than the snapshot, and the WAL does not connect them.
    Gap,
}

/// Compares a member's database with its WAL, whose newest usable snapshot is `snapshot`. The files
/// do not show `--unsafe-no-fsync`, so this assumes that the member has synced them.
///
/// # Errors
/// If the entries before the snapshot are needed and cannot be read.
pub fn wal_fit(
    disk: &Arc<dyn Disk>,
    paths: &Paths,
    snapshots: &Snapshots,
    state: &Committed,
    snapshot: EntryId,
) -> wal::Result<WalFit> {
    let is_synced = true;
    if may_be_newly_restored(&**disk, paths, state)
        && let Some(wal) = WalSummary::read(&**disk, &paths.wal)
        && predates_restore(&**disk, paths, state, &wal, is_synced)
    {
        return Ok(WalFit::BeforeRestore);
    }

    let applied = EntryId { index: state.position().index, term: state.position().term };
    if applied.index >= snapshot.index {
        return Ok(WalFit::Continues);
    }

    match can_replay(disk, paths, applied, snapshot) {
        // This includes a received snapshot that entries have overtaken.
        Ok(true) => Ok(WalFit::NeedsReplay),
        _ if snapshots.database(snapshot.index).is_ok() => Ok(WalFit::Installing),
        Ok(false) => Ok(WalFit::Gap),
        Err(error) => Err(error),
    }
}

/// Whether the database may have applied nothing since a restore. False in an ordinary start, which
/// therefore needs no [`WalSummary`].
pub(super) fn may_be_newly_restored(disk: &dyn Disk, paths: &Paths, state: &Committed) -> bool {
    let position = state.position();
    // etcd 3.4 stores no term.
    position.index > Index(0)
        && position.term.get() <= BOOTSTRAP_TERM
        && !is_being_replaced(disk, paths)
}

/// Whether the database is restored, and `wal` would change it although it was not written for it.
/// `is_synced` is false with `--unsafe-no-fsync`, where a crash can leave foreign checksums.
///
/// A restore with the same flags yields the same IDs, and resets the database to the first term.
/// The old WAL then seems to continue it. So does the right WAL after a crash before the first
/// commit, and that member must start. A refusal therefore needs evidence, and a file that cannot
/// be read gives none.
pub(super) fn predates_restore(
    disk: &dyn Disk,
    paths: &Paths,
    state: &Committed,
    wal: &WalSummary,
    is_synced: bool,
) -> bool {
    let index = state.position().index;

    // The first term only adds the members, so keys can only come from a restore.
    let member_count = state.rows(Bucket::Members).map_or(0, |rows| rows.len() as u64);
    let is_in_first_term = index <= wal.last_initial || index.get() == member_count;
    let has_keys = state.last_record().is_ok_and(|record| record.is_some());
    if !is_in_first_term || !has_keys || wal.last_change <= index {
        return false;
    }

    // A log that began with a bootstrap cannot have led to keys in the first term.
    if wal.began_empty() {
        return true;
    }

    // A lost first commit is corruption, which peers can repair.
    if backend::checksums_are_newer(disk, &paths.database(), &paths.checksums()).unwrap_or(false) {
        return false;
    }

    // A member commits its database before it takes a snapshot, so this database would be newer.
    if wal.last_sole_snapshot > index {
        return true;
    }

    // The WAL is from a restore too. The checksums show which database the member last ran on.
    has_run(disk, paths)
        && is_synced
        && backend::checksums_are_foreign(disk, &paths.database(), &paths.checksums())
            .unwrap_or(false)
}

/// Whether the WAL has the entries from `applied` through `snapshot`. Requiring `applied` itself
/// also rules out a database from before a takeover, whose revision bump is in no entry.
pub(crate) fn can_replay(
    disk: &Arc<dyn Disk>,
    paths: &Paths,
    applied: EntryId,
    snapshot: EntryId,
) -> wal::Result<bool> {
    // Every restored database is in the first term, whichever log it belongs to.
    if applied.term.get() <= BOOTSTRAP_TERM {
        return Ok(false);
    }

    let mut first_term = None;
    let mut reader = CommittedReader::new(Arc::clone(disk), &paths.wal);
    let read = reader.read(applied.index, snapshot, &mut |entry| {
        first_term.get_or_insert(entry.term);
        ControlFlow::Continue(())
    });
    match read {
        Ok(()) => Ok(first_term == Some(applied.term.get())),
        Err(wal::Error::Compacted { .. }) => Ok(false),
        Err(error) => Err(error),
    }
}

/// Whether oxetcd has started on this `member` directory. A restore writes neither file.
pub(super) fn has_run(disk: &dyn Disk, paths: &Paths) -> bool {
    let files = paths.state_files(disk);
    [StateFile::Format, StateFile::History].into_iter().any(|file| files.has(file).unwrap_or(false))
}

/// Whether a peer's database waits to be installed, after a snapshot, a repair or a resync. Also
/// true if the directory cannot be listed.
fn is_being_replaced(disk: &dyn Disk, paths: &Paths) -> bool {
    let Ok(entries) = disk.list(&paths.snap) else { return true };
    entries.iter().any(|entry| entry.name.ends_with(".snap.db"))
}
