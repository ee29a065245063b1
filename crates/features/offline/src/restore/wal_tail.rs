//! A restore from a member's own database: after a crash, its last acknowledged writes are only in
//! the WAL beside it.

use backend::{Committed, Position};
use data_dir::MemberDir;
use env::RealDisk;
use proto::raftpb::Entry;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;
use types::{Index, Term};
use wal::{CommittedReader, EntryId};

use super::cluster::TERM;
use super::state::{State, without_foreign};
use crate::database::{Database, Summary};
use crate::error::{Result, failure};
use crate::progress::{Progress, check_interrupt};
use crate::raft_log::{RaftLog, Subject};

/// The entries that `source` lacks, or none if they change nothing. Logs it if the WAL is unusable.
/// `revision` is that of the last record in `source`.
pub fn missing(member: &MemberDir, source: &Database, revision: i64) -> Vec<Entry> {
    let index = source.state.position().index;
    let entries = usable_entries(member, &source.state).unwrap_or_else(|problem| {
        tracing::warn!(
            error = problem.message(),
            "first-missing-index" = index.next().get(),
            "last-restored-revision" = revision,
            "restoring without the WAL; if the member crashed, its last writes are missing"
        );
        Vec::new()
    });

    // Empty entries change nothing that a restore keeps. A write may lie anywhere among them.
    if entries.iter().all(|entry| entry.data.is_empty()) { Vec::new() } else { entries }
}

/// Applies the [`missing`] entries of `member` to the copy of its database. Returns the copy's new
/// summary if it has changed.
pub fn recover(member: &MemberDir, entries: &[Entry], copy: &MemberDir) -> Result<Option<Summary>> {
    if entries.is_empty() {
        return Ok(None);
    }

    if let Err(error) = apply_all(copy, entries) {
        check_interrupt()?;
        return Err(failure(format!(
            "failed to apply the WAL in {}: {}; to leave it out, copy the database out of the \
             data directory and restore the copy",
            member.wal().display(),
            error.message()
        )));
    }
    tracing::info!(entries = entries.len(), "applied the writes that were only in the WAL");

    // The caller's summary has the revision and the pages from before these entries.
    let changed = Database::open(&copy.database(), Duration::ZERO)?;
    changed.verify_contents(Progress::hidden(), |_, _| {}).map(Some)
}

/// Warns if `database` is a member's own, and lacks writes that are in the WAL beside it.
pub fn warn_if_ahead(database: &Database) {
    let Some(member) = MemberDir::of_database(&database.path) else { return };
    let index = database.state.position().index;
    match usable_entries(&member, &database.state) {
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

/// The entries that continue the database, with those about the old members or the v2 store emptied.
/// Warns if only a part of the WAL is usable, and fails if none of it is.
pub fn usable_entries(member: &MemberDir, state: &Committed) -> Result<Vec<Entry>> {
    let problem = match all_entries_after(member, state) {
        Ok(entries) => return Ok(entries),
        Err(problem) => problem,
    };

    let intact = intact_entries_after(member, state.position());
    let Some(last) = intact.last() else { return Err(problem) };
    tracing::warn!(
        error = problem.message(),
        "first-missing-index" = last.index + 1,
        "only a part of the WAL is usable; any later writes are missing"
    );
    Ok(intact)
}

/// The entries from the database's index to the end of the raft log.
fn all_entries_after(member: &MemberDir, state: &Committed) -> Result<Vec<Entry>> {
    let log = RaftLog::read(&member.snap(), &member.wal())?;
    log.check_continues(member, &member.wal(), state)?;

    // `log` has only the entries after the snapshot.
    let applied = state.position();
    let mut entries = Vec::new();
    if applied.index.get() < log.base.index {
        entries = intact_entries_after(member, applied);
    }
    let reached = entries.last().map_or(applied.index.get(), |entry| entry.index);
    if reached < log.base.index {
        return Err(failure(format!("failed to read the WAL entry after index {reached}")));
    }

    // Uncommitted entries count too, since the WAL's commit index can lag behind acknowledged
    // writes.
    for entry in log.wal.entries.into_iter().filter(|entry| entry.index > reached) {
        let subject = Subject::of(&entry)?;
        entries.push(without_foreign(entry, subject));
    }
    Ok(entries)
}

/// The committed entries after `applied`, up to the first corrupt or missing one.
/// Empty unless the WAL has the database's last entry.
fn intact_entries_after(member: &MemberDir, applied: &Position) -> Vec<Entry> {
    let mut entries = Vec::new();
    // Every restored database is in the first term, whichever log it belongs to.
    if applied.term <= TERM {
        return entries;
    }

    let mut collect = |entry: Entry| {
        match Subject::of(&entry) {
            Ok(subject) if entry.index > applied.index.get() => {
                entries.push(without_foreign(entry, subject))
            }
            // The read starts at the database's last entry. Another term there means another log.
            Ok(_) if entry.term == applied.term.get() => {}
            _ => return ControlFlow::Break(()),
        }
        ControlFlow::Continue(())
    };

    // No WAL reaches this entry, so the read fails where the intact entries end.
    let beyond = EntryId { index: Index(u64::MAX - 1), term: Term(0) };
    let mut reader = CommittedReader::new(Arc::new(RealDisk), member.wal());
    let _ = reader.read(applied.index, beyond, &mut collect);
    entries
}

/// Applies the result of [`usable_entries`] to a copy of the database.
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
