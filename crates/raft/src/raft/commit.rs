//! Advances the leader's commit index, and reacts to applied entries.

use proto::raftpb::{Entry, EntryType, Message, MessageType, Snapshot};
use types::Index;

use super::{Raft, Role};
use crate::log::EntryId;
use crate::logger::{debug, info};
use crate::storage::Storage;

impl<S: Storage> Raft<S> {
    /// Commits the entries that a quorum has persisted; returns true if the commit index advanced.
    pub(super) fn maybe_commit(&mut self) -> bool {
        let index = self.tracker.committed();
        let term = self.term;
        env::planted!("old-term-commits", term = self.log.term_or_zero(index));
        self.log.maybe_commit(EntryId { term, index })
    }

    /// Records that all entries up to `index` are applied, releasing `size` outstanding bytes.
    pub(super) fn applied_to(&mut self, index: Index, size: u64) {
        let applied = index.max(self.log.applying.applied());
        self.log.applied_to(applied, size);
        let auto_leave = self.tracker.config().auto_leave;
        if auto_leave && applied >= self.pending_conf_index && self.role == Role::Leader {
            self.auto_leave_joint();
        }
    }

    /// Proposes to leave the joint configuration. The proposal is dropped during a leadership
    /// transfer; it is then retried by the next leader or after the next applied entry. Its payload
    /// is empty, so the size limit never drops it.
    fn auto_leave_joint(&mut self) {
        let leave = Entry { entry_type: EntryType::ConfChangeV2, ..Entry::default() };
        let proposal =
            Message { message_type: MessageType::Prop, entries: vec![leave], ..Message::default() };
        let outcome = self.step(proposal);
        let config = self.tracker.config();
        match outcome {
            Err(error) => debug!(
                self.logger,
                "not initiating automatic transition out of joint configuration {config}: {error}"
            ),
            Ok(()) => info!(
                self.logger,
                "initiating automatic transition out of joint configuration {config}"
            ),
        }
    }

    /// Records that a snapshot is persisted and applied.
    pub(super) fn snapshot_installed(&mut self, snapshot: &Snapshot) {
        let index = Index(snapshot.metadata.index);
        self.log.unstable.stable_snapshot_to(index);
        self.applied_to(index, 0);
    }
}
