//! A restore from a member's own database: after a crash, its last acknowledged writes are only in
//! the WAL beside it.
//!
//! Invariant: the members of a new cluster start with equal data. The others may be restored from
//! copies of the database alone, so the WAL is applied only for a cluster of one member.

use data_dir::MemberDir;
use proto::raftpb::Entry;
use std::time::Duration;
use types::Index;

use super::cluster::NewCluster;
use super::state::{State, without_foreign};
use crate::database::{Database, Summary};
use crate::error::{Result, failure};
use crate::progress::{Progress, check_interrupt};
use crate::raft_log::{RaftLog, Subject};

/// Applies the entries that `source` lacks to its copy, or logs why not. Returns the copy's new
/// summary if it has changed. `revision` is that of the last record in `source`.
pub fn recover(
    member: &MemberDir,
    source: &Database,
    revision: i64,
    copy: &MemberDir,
    cluster: &NewCluster,
) -> Result<Option<Summary>> {
    let index = source.state.position().index;
    let entries = entries_after(member, index).unwrap_or_else(|problem| {
        tracing::warn!(
            error = problem.message(),
            "first-missing-index" = index.next().get(),
            "last-restored-revision" = revision,
            "restoring without the WAL; if the member crashed, its last writes are missing"
        );
        Vec::new()
    });
    if entries.iter().all(|entry| entry.data.is_empty()) {
        return Ok(None);
    }
    if cluster.members.len() > 1 {
        tracing::warn!(
            entries = entries.len(),
            "first-missing-index" = index.next().get(),
            "last-missing-index" = entries.last().map(|entry| entry.index),
            "last-restored-revision" = revision,
            "leaving out writes that are only in the WAL; to keep them, restore a cluster of one \
             member first, and then each member from its member/snap/db"
        );
        return Ok(None);
    }
    apply_all(copy, &entries).map_err(|error| {
        check_interrupt().err().unwrap_or_else(|| {
            failure(format!(
                "failed to apply the WAL in {}: {}; to leave it out, copy the database out of the \
                 data directory and restore the copy",
                member.wal().display(),
                error.message()
            ))
        })
    })?;
    tracing::info!(entries = entries.len(), "applied the writes that were only in the WAL");
    let changed = Database::open(&copy.database(), Duration::ZERO)?;
    changed.verify_contents(Progress::hidden(), |_, _| {}).map(Some)
}

/// Warns if `database` is a member's own, and lacks writes that are in the WAL beside it.
pub fn warn_if_ahead(database: &Database) {
    let Some(member) = MemberDir::of_database(&database.path) else { return };
    let index = database.state.position().index;
    match entries_after(&member, index) {
        Ok(entries) if entries.iter().all(|entry| entry.data.is_empty()) => {}
        Ok(entries) => tracing::warn!(
            "first-missing-index" = index.next().get(),
            "last-missing-index" = entries.last().map(|entry| entry.index),
            "the WAL is ahead of the database, so this result lacks the last writes; to include \
             them, start the member and stop it with SIGTERM"
        ),
        Err(problem) => tracing::warn!(
            error = problem.message(),
            "cannot read the WAL; if the member crashed, this result lacks its last writes"
        ),
    }
}

/// The entries after `applied`, with those about the old members or the v2 store emptied.
pub fn entries_after(member: &MemberDir, applied: Index) -> Result<Vec<Entry>> {
    let log = RaftLog::read(&member.snap(), &member.wal())?;
    if applied.get() < log.base.index {
        let first = log.base.index;
        return Err(failure(format!(
            "the database is at index {applied}, the snapshot at {first}"
        )));
    }
    let tail = log.wal.entries.into_iter().filter(|entry| entry.index > applied.get());
    tail.map(|entry| Subject::of(&entry).map(|subject| without_foreign(entry, subject))).collect()
}

/// Applies the result of [`entries_after`] to a copy of the database.
pub fn apply_all(copy: &MemberDir, entries: &[Entry]) -> Result<()> {
    let mut options = backend::Options::new(copy.database());
    options.checksums = Some(copy.checksums());
    let mut state = State::load(options)?;
    for entry in entries {
        check_interrupt()?;
        state.apply(entry)?;
    }
    state.commit()
}
