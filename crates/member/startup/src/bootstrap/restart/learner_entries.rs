//! The applied entries whose result depended on `--max-learners`, and that no snapshot covers.
//! Go etcd and earlier releases leave them in the log, and so does a crash before the snapshot.

use std::collections::BTreeSet;
use std::ops::Range;

use apply::Replayed;
use member_base::Error;
use membership::{Change, Cluster, LEARNERS_MAX};
use proto::raftpb::Entry;
use raft::Storage as _;
use types::{Index, MemberId};
use wal::Wal;

use crate::bootstrap::Booted;
use crate::bootstrap::files::replay;

/// The last entry that added a learner beside another one, or whose learner was refused.
pub fn last_depending_on_limit(booted: &Booted) -> Result<Option<Index>, Error> {
    let applied = booted.storage.first_index()..booted.applied.next();
    if applied.is_empty() {
        return Ok(None);
    }

    let cluster = booted.members.cluster();
    let mut learners = BTreeSet::new();
    let mut last = None;
    let visit = |entry: &Entry| {
        match replay::change(entry) {
            Some(Change::Add(added)) if added.is_learner => {
                if was_refused(added.id, cluster) || !learners.is_empty() {
                    last = Some(Index(entry.index));
                }
                learners.insert(added.id);
            }
            Some(Change::Promote(id) | Change::Remove(id)) => _ = learners.remove(&id),
            _ => {}
        }
        Ok(())
    };

    if let Ok(in_memory) = booted.storage.entries(applied.start, applied.end, u64::MAX) {
        in_memory.iter().try_for_each(visit)?;
    } else if applied.start == Index(1) {
        // Only a whole log is worth a second read of the WAL, because a new member replays no
        // other.
        replay::each(&booted.wal, applied, visit)?;
    }
    Ok(last)
}

/// Replays entries that the database contains. `stored` is its membership, which keeps a limit that
/// was raised since from reviving a refused learner.
pub(super) fn replay_applied(
    state: &mut Replayed,
    wal: &Wal,
    applied: Range<Index>,
    stored: &Cluster,
    learners_max: usize,
) -> Result<(), Error> {
    replay::each(wal, applied, |entry| {
        let limit = match replay::change(entry) {
            // Go 3.5 does not keep the rows exact, so they never overrule its own limit.
            Some(change) if was_refused(change.id(), stored) => learners_max.min(LEARNERS_MAX),
            _ => learners_max,
        };
        Ok(state.entry(entry, limit)?)
    })
}

/// Whether the addition of `id` has left no trace in a `later` membership.
fn was_refused(id: MemberId, later: &Cluster) -> bool {
    !later.is_member(id) && !later.is_removed(id)
}
