//! Handles responses from the WAL writer and the applier.

use proto::raftpb::Message;
use types::{Index, Term};

use super::Raft;
use crate::log::{EntryId, entries_size};
use crate::logger::info;
use crate::storage::Storage;

impl<S: Storage> Raft<S> {
    /// Marks the entries up to `m.index` as persisted. That index is the log's last at the time the
    /// job was dispatched, not the job's last. The next job therefore attests entries whose own
    /// response was ignored because the term had changed.
    pub(super) fn on_append_stored(&mut self, m: &Message) {
        if m.index != 0 {
            let id = EntryId { term: Term(m.log_term), index: Index(m.index) };
            self.log.unstable.stable_to(id);
        }
        if let Some(snapshot) = &m.snapshot {
            env::cover!("snapshot: stored");
            self.snapshot_installed(snapshot);
        }
    }

    /// Handles an append response when the term has changed since the job was dispatched. A pending
    /// write may still overwrite the entries, even if equal ones are later written again (the ABA
    /// problem), so the response proves nothing about them. A snapshot contains only committed
    /// state and is valid in any term.
    pub(super) fn on_append_stored_in_old_term(&mut self, m: &Message) {
        if m.index != 0 {
            info!(
                self.logger,
                "{} [term: {}] ignored entry appends from a {} message with lower term [term: {}]",
                self.id,
                self.term,
                m.message_type,
                m.term
            );
        }
        if let Some(snapshot) = &m.snapshot {
            env::cover!("snapshot: stored after a term change");
            self.snapshot_installed(snapshot);
        }
    }

    /// Records that the entries in `m` are applied.
    pub(super) fn on_applied(&mut self, m: &Message) {
        if let Some(last) = m.entries.last() {
            self.applied_to(Index(last.index), entries_size(&m.entries));
            self.reduce_uncommitted_size(&m.entries);
        }
    }
}
