//! A restore from a member's own database: after a crash, its last acknowledged writes are only in
//! the WAL beside it.
//!
//! Invariant: the members of a new cluster start with equal data. The others may be restored from
//! copies of the database alone, so the WAL is applied only for a cluster of one member.

use apply::{Applier, Parts, Quota, Settings, Waiter};
use backend::Committer;
use env::RealDisk;
use proto::raftpb::Entry;
use std::sync::Arc;
use std::time::Duration;
use types::{Index, MemberId};

use super::cluster::NewCluster;
use crate::data_dir::MemberDir;
use crate::database::{Database, Summary};
use crate::error::{Result, failure};
use crate::progress::{Progress, check_interrupt};
use crate::v2::raft_log::{RaftLog, Subject};

/// A server's minimum lease TTL at the default election timeout, in seconds.
const LEASE_TTL_MIN: i64 = 2;

/// Applies the entries that `source` lacks to its copy, or logs why not. Returns the copy's new
/// summary if it has changed.
pub fn recover(
    member: &MemberDir,
    source: &Database,
    copy: &MemberDir,
    cluster: &NewCluster,
) -> Result<Option<Summary>> {
    let entries = entries_after(member, source.state.position().index).unwrap_or_else(|problem| {
        tracing::warn!(
            error = problem.message(),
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
            "leaving out writes that are only in the WAL; to keep them, restore a cluster of one \
             member first, and then each member from its member/snap/db"
        );
        return Ok(None);
    }
    apply_all(copy, &entries, cluster.local).map_err(|error| {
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

/// The entries after `applied`, with those about the old members or the v2 store emptied.
fn entries_after(member: &MemberDir, applied: Index) -> Result<Vec<Entry>> {
    let log = RaftLog::read(&member.snap(), &member.wal())?;
    if applied.get() < log.base.index {
        let first = log.base.index;
        return Err(failure(format!(
            "the database is at index {applied}, the snapshot at {first}"
        )));
    }
    let tail = log.wal.entries.into_iter().filter(|entry| entry.index > applied.get());
    tail.map(|entry| match Subject::of(&entry)? {
        Subject::Other => Ok(entry),
        _ => Ok(Entry { index: entry.index, term: entry.term, ..Entry::default() }),
    })
    .collect()
}

/// A compaction among the entries is only scheduled. The server finishes it at its start.
fn apply_all(copy: &MemberDir, entries: &[Entry], member: MemberId) -> Result<()> {
    let (mut applier, mut committer) = load(copy, member)?;
    for (count, entry) in (1..).zip(entries) {
        check_interrupt()?;
        applier.apply(entry, |_| Waiter::Absent)?;
        if applier.is_commit_due() || count == entries.len() {
            committer.prepare(applier.freeze().expect("no commit is in progress"))?;
            applier.committed(committer.finish()?);
        }
    }
    Ok(())
}

fn load(copy: &MemberDir, member: MemberId) -> Result<(Applier, Committer)> {
    let mut options = backend::Options::new(copy.database());
    options.checksums = Some(copy.checksums());
    let (mut backend, committer) = backend::open(Arc::new(RealDisk), options)?;
    let position = backend.last_committed().position().clone();
    let restored = mvcc::Store::restore(backend.last_committed())?;
    let mut leases = lease::Leases::open(&backend, LEASE_TTL_MIN)?;
    for (key, id) in &restored.leases {
        // The server warns of a missing lease.
        let _ = leases.attach(*id, key);
    }
    let parts = Parts {
        store: restored.store,
        leases,
        auth: auth::Store::open(&mut backend)?,
        members: membership::Store::open(&backend)?,
        term: position.term,
        conf_state: position.conf_state,
        backend,
    };
    let settings = Settings {
        member,
        quota: Quota::Unlimited,
        persist_checkpoints: false,
        learners_max: membership::LEARNERS_MAX,
    };
    Ok((Applier::new(parts, settings)?, committer))
}
