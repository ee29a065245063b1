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
        // An entry of an earlier term can be overwritten even after a quorum has stored it (Raft
        // 5.4.2). So the entry at the quorum's index must be of this term. Committing it commits
        // all earlier entries too.
        let index = self.tracker.committed();
        let term = self.term;
        env::planted!("old-term-commits", term = self.log.term_or_zero(index));
        self.log.maybe_commit(EntryId { term, index })
    }

    /// Records that all entries up to `index` are applied, releasing `size` outstanding bytes.
    pub(super) fn applied_to(&mut self, index: Index, size: u64) {
        // An apply job may complete after a snapshot with a higher index was installed.
        let applied = index.max(self.log.applying.applied());
        self.log.applied_to(applied, size);

        // A proposal to leave the joint configuration moves `pending_conf_index`, so it is not
        // repeated.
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
