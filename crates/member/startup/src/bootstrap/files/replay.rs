//! Reads applied entries back from the WAL, to replay or to search them.

use std::ops::Range;

use apply::{BadEntry, Replayed, V2, snapshot_data};
use member_base::Error;
use membership::{Change, Member};
use proto::raftpb::{ConfState, Entry, EntryType};
use proto::version::{self, Version};
use raft::confchange::ConfChangeEntry;
use types::{Index, MemberId};
use wal::{Contents, Wal};

use crate::bootstrap::BOOTSTRAP_TERM;

/// How many bytes of entries are read at a time.
const READ_BYTES_MAX: u64 = 1 << 20;

/// Replays the entries in `range`, all of which must be in the WAL.
///
/// # Errors
/// If the WAL cannot be read, or an entry is one that no etcd writes.
pub(crate) fn entries(
    state: &mut Replayed,
    wal: &Wal,
    range: Range<Index>,
    learners_max: usize,
) -> Result<(), Error> {
    each(wal, range, |entry| Ok(state.entry(entry, learners_max)?))
}

/// Like [`entries`], for a caller that needs only the v2 store. Stops once the
/// cluster version is above 3.5 and the store has no data: the store is irrelevant from then
/// on, because a downgrade replaces it and is followed by a snapshot.
///
/// # Errors
/// If the WAL cannot be read.
pub(crate) fn v2_entries(
    state: &mut Replayed,
    wal: &Wal,
    mut range: Range<Index>,
    learners_max: usize,
) -> Result<(), Error> {
    while !range.is_empty()
        && (V2::is_supported(state.cluster.version()) || state.v2.lock().has_data())
    {
        for entry in read(wal, &mut range)? {
            // The entry is already applied, so it is skipped rather than treated as corrupt.
            let _ = state.entry(&entry, learners_max);
        }
    }
    Ok(())
}

/// Whether `range`, all of which must be in the WAL, has a configuration change.
///
/// # Errors
/// If the WAL cannot be read.
pub(crate) fn has_changes(wal: &Wal, range: Range<Index>) -> Result<bool, Error> {
    let mut found = false;
    each(wal, range, |entry| {
        found |= entry.entry_type != EntryType::Normal;
        Ok(())
    })?;
    Ok(found)
}

/// The members that the committed entries after `snapshot` remove.
///
/// # Errors
/// If the WAL cannot be read.
pub(crate) fn committed_removals(
    wal: &Wal,
    contents: &Contents,
    snapshot: Index,
) -> Result<Vec<MemberId>, Error> {
    let commit = Index(contents.hard_state.commit).min(last_index(contents));
    let mut removed = Vec::new();
    each(wal, snapshot.next()..commit.next(), |entry| {
        if let Some(Change::Remove(id)) = change(entry) {
            removed.push(id);
        }
        Ok(())
    })?;
    Ok(removed)
}

/// Whether the cluster version was above `present` in the snapshot data or after any entry in
/// `range`, all of which must be in the WAL.
///
/// # Errors
/// If the WAL cannot be read.
pub(crate) fn has_higher_version(
    present: Option<Version>,
    data: &[u8],
    wal: &Wal,
    range: Range<Index>,
) -> Result<bool, Error> {
    if range.is_empty() || present.is_none_or(|present| present >= version::V3_7) {
        return Ok(false);
    }

    // These entries are already applied, so one that cannot be parsed is skipped rather than
    // treated as corruption.
    let cluster = snapshot_data::decode(data).unwrap_or_default();
    let mut highest = cluster.version();
    let mut state = Replayed::new(cluster, ConfState::default());
    each(wal, range, |entry| {
        if entry.entry_type == EntryType::Normal {
            let _ = state.entry(entry, membership::LEARNERS_MAX);
        }
        highest = highest.max(state.cluster.version());
        Ok(())
    })?;
    Ok(highest > present)
}

/// Whether the cluster version [left v2 behind](V2::is_left) between the snapshot data and
/// `present`. `range` has the entries in between. They are read only up to the first decided
/// version.
///
/// # Errors
/// If the WAL cannot be read.
pub(crate) fn has_left_v2(
    present: Option<Version>,
    data: &[u8],
    wal: &Wal,
    mut range: Range<Index>,
) -> Result<bool, Error> {
    if V2::is_supported(present) || range.is_empty() {
        return Ok(false);
    }
    let Some(present) = present else { return Ok(false) };

    let cluster = snapshot_data::decode(data).unwrap_or_default();
    let mut state = Replayed::new(cluster, ConfState::default());
    let mut entries = Vec::new().into_iter();
    while state.cluster.version() <= Some(version::MIN_CLUSTER) {
        match entries.next() {
            // The entry is already applied, so it is skipped rather than treated as corrupt.
            Some(entry) => _ = state.entry(&entry, membership::LEARNERS_MAX),
            None if range.is_empty() => break,
            None => entries = read(wal, &mut range)?.into_iter(),
        }
    }
    Ok(V2::is_left(state.cluster.version(), present))
}

/// Visits the entries in `range`, all of which must be in the WAL.
pub(crate) fn each(
    wal: &Wal,
    mut range: Range<Index>,
    mut visit: impl FnMut(&Entry) -> Result<(), Error>,
) -> Result<(), Error> {
    while !range.is_empty() {
        for entry in &read(wal, &mut range)? {
            visit(entry)?;
        }
    }
    Ok(())
}

/// Reads the first entries of `range` and removes them from it.
fn read(wal: &Wal, range: &mut Range<Index>) -> Result<Vec<Entry>, Error> {
    let entries = wal.read(range.start, range.end, READ_BYTES_MAX)?.run()?;
    let Some(last) = entries.last() else {
        return Err(
            BadEntry { index: range.start.get(), reason: "it is missing".to_owned() }.into()
        );
    };
    range.start = Index(last.index).next();
    Ok(entries)
}

/// The last index of the raft log, which excludes superseded entries. The WAL returns such entries
/// after the snapshot in two cases:
///
/// - A new leader overwrote an uncommitted tail, and the member took a snapshot at the last new
///   entry. Reading skips the entries up to the snapshot, so they do not truncate the old tail.
/// - The member received a snapshot, and stopped before it appended another entry.
///
/// Terms never decrease along a log, so a term below the snapshot's identifies these entries. With
/// them, the log would end in an old term, and the member would vote for a candidate that lacks
/// committed entries.
pub(crate) fn last_index(contents: &Contents) -> Index {
    let snapshot = contents.terms.first().copied().unwrap_or_default();
    let superseded = contents.terms.iter().find(|run| run.term < snapshot.term);
    env::planted!("overwritten-entries-return", superseded = None);
    match (superseded, contents.entries.last()) {
        (Some(superseded), _) => Index(superseded.index.get() - 1),
        (None, Some(last)) => Index(last.index),
        (None, None) => contents.before.index,
    }
}

/// The membership change in an entry, if it has a well-formed one.
pub(crate) fn change(entry: &Entry) -> Option<Change> {
    match ConfChangeEntry::decode(entry) {
        Ok(Some(ConfChangeEntry::V1(change))) => Change::parse(&change).ok(),
        _ => None,
    }
}

/// The members that the bootstrap entries at the start of `entries` add.
pub(crate) fn initial_members(entries: &[Entry]) -> Vec<Member> {
    let initial_member = |entry: &Entry| match change(entry) {
        Some(Change::Add(member)) if entry.term == BOOTSTRAP_TERM => Some(member),
        _ => None,
    };
    entries.iter().map_while(initial_member).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn member_that_a_later_term_adds_is_not_initial() {
        let add = |(index, term)| {
            let member = Member { id: MemberId(index), ..Member::default() };
            let change = ConfChangeEntry::V1(Change::Add(member).to_conf_change(0));
            let (entry_type, data) = change.encode();
            Entry { index, term, entry_type, data }
        };

        let members = initial_members(&[(1, 1), (2, 1), (3, 2)].map(add));

        let ids: Vec<MemberId> = members.iter().map(|member| member.id).collect();
        assert_eq!(ids, [MemberId(1), MemberId(2)]);
    }
}
