//! Appends entries from a leader, and finds where two logs diverge.

use proto::raftpb::{Entry, Message};
use types::{Index, Term};

use super::{EntryId, RaftLog};
use crate::error::{Error, Result};
use crate::logger::info;
use crate::storage::Storage;

/// A slice of a leader's log: entries, and the id of the entry before them.
pub(crate) struct AppendSlice {
    pub(crate) prev: EntryId,
    pub(crate) entries: Vec<Entry>,
}

impl AppendSlice {
    pub(crate) fn new(message: &mut Message) -> Self {
        let prev = EntryId { term: Term(message.log_term), index: Index(message.index) };
        Self { prev, entries: std::mem::take(&mut message.entries) }
    }

    /// Whether a leader of the message's term could have these entries: the indexes are contiguous,
    /// and the terms never decrease or exceed the leader's.
    pub(crate) fn is_well_formed(message: &Message) -> bool {
        let mut index = message.index;
        let mut term = message.log_term;
        for entry in &message.entries {
            if index.checked_add(1) != Some(entry.index) || entry.term < term {
                return false;
            }
            index = entry.index;
            term = entry.term;
        }
        term <= message.term && index < u64::MAX
    }

    fn last_index(&self) -> Index {
        Index(self.prev.index.0 + self.entries.len() as u64)
    }
}

impl<S: Storage> RaftLog<S> {
    /// Appends a leader's slice and commits up to `commit`, but not past the slice. Returns the
    /// slice's last index, or `None` if this log does not contain `slice.prev`.
    pub(crate) fn maybe_append(
        &mut self,
        mut slice: AppendSlice,
        commit: Index,
    ) -> Result<Option<Index>> {
        if !self.matches(slice.prev) {
            return Ok(None);
        }

        // The log is truncated only at a conflict. A late append may repeat entries, and must not
        // drop the later ones that this member has acknowledged since.
        let last = slice.last_index();
        if let Some(position) = self.find_conflict(&slice.entries) {
            let index = Index(slice.entries[position].index);
            if index <= self.committed {
                return Err(Error::CommittedConflict { index, committed: self.committed });
            }
            self.append(slice.entries.split_off(position));
        }

        // Entries after the slice have not been compared, and may differ from the leader's.
        self.commit_to(commit.min(last));
        Ok(Some(last))
    }

    /// Appends entries, truncating the log at the first one's index; returns the last index.
    pub(crate) fn append(&mut self, entries: Vec<Entry>) -> Index {
        if let Some(first) = entries.first() {
            let committed = self.committed;
            assert!(
                first.index > committed.0,
                "after({}) is out of range [committed({committed})]",
                first.index - 1
            );
            self.unstable.truncate_and_append(entries);
        }
        self.last_index()
    }

    /// The position in `entries` of the first entry that this log does not contain.
    fn find_conflict(&self, entries: &[Entry]) -> Option<usize> {
        let has = |entry: &Entry| {
            self.matches(EntryId { term: Term(entry.term), index: Index(entry.index) })
        };
        let position = entries.iter().position(|entry| !has(entry))?;

        let index = Index(entries[position].index);
        let term = entries[position].term;
        if index <= self.last_index() {
            let existing = self.term_or_zero(index);
            info!(
                self.logger,
                "found conflict at index {index} [existing term: {existing}, conflicting term: {term}]"
            );
        }
        Some(position)
    }

    /// The last entry at which this log may match a log that has `term` at `index`: the highest
    /// index up to `index` whose term is at most `term`, or is unknown (then the returned term is
    /// 0). After a rejected append, leader and follower both use it to skip whole terms.
    pub(crate) fn find_conflict_by_term(&self, index: Index, term: Term) -> EntryId {
        let mut index = index;
        while index.0 > 0 {
            match self.term(index) {
                Err(_) => return EntryId { term: Term(0), index },
                Ok(local) if local <= term => return EntryId { term: local, index },
                Ok(_) => index = Index(index.0 - 1),
            }
        }
        EntryId::default()
    }
}
