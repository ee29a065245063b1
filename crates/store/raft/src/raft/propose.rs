//! How the leader appends proposals to its log.

use proto::raftpb::{Entry, Message, MessageType};
use types::Index;

use super::Raft;
use super::send::message;
use crate::NONE;
use crate::confchange::ConfChangeEntry;
use crate::describe;
use crate::error::{Error, Result};
use crate::log::payload_size;
use crate::logger::{debug, info, warning};
use crate::storage::Storage;

impl<S: Storage> Raft<S> {
    pub(super) fn on_proposal(&mut self, mut m: Message) -> Result<()> {
        if self.tracker.get(self.id).is_none() {
            env::cover!("proposal: dropped by a removed leader");
            // This member was removed while it was the leader.
            return Err(Error::ProposalDropped);
        }

        // The transferee must catch up with the whole log, so the log stops growing.
        if self.lead_transferee != NONE {
            env::cover!("proposal: dropped during a transfer");
            debug!(
                self.logger,
                "{} [term {}] transfer leadership to {} is in progress; dropping proposal",
                self.id,
                self.term,
                self.lead_transferee
            );
            return Err(Error::ProposalDropped);
        }

        // Decode all entries first: a malformed one must fail before `pending_conf_index` moves.
        let mut changes = Vec::new();
        for entry in &m.entries {
            changes.push(ConfChangeEntry::decode(entry)?);
        }
        for (position, change) in changes.into_iter().enumerate() {
            if let Some(change) = change {
                self.check_conf_change(&mut m.entries, position, change);
            }
        }

        if !self.append_entries(m.entries) {
            env::cover!("proposal: dropped at the size limit");
            return Err(Error::ProposalDropped);
        }
        self.broadcast_append();
        Ok(())
    }

    /// Accepts a configuration change, or replaces it with an empty entry if it is not allowed now.
    /// At most one change may be unapplied in the log; otherwise quorums might not overlap.
    fn check_conf_change(
        &mut self,
        entries: &mut [Entry],
        position: usize,
        change: ConfChangeEntry,
    ) {
        let change = change.into_v2();
        let applied = self.log.applying.applied();
        let config = self.tracker.config();
        let joint = config.voters.is_joint();
        let leaves = change.changes.is_empty();

        let refusal = if self.pending_conf_index > applied {
            let pending = self.pending_conf_index;
            Some(format!(
                "possible unapplied conf change at index {pending} (applied to {applied})"
            ))
        } else if joint && !leaves {
            Some("must transition out of joint config first".to_owned())
        } else if !joint && leaves {
            Some("not in joint state; refusing empty conf change".to_owned())
        } else {
            None
        };

        match refusal {
            Some(reason) if !self.settings.disable_conf_change_validation => {
                env::cover!("proposal: a configuration change is refused");
                info!(
                    self.logger,
                    "{} ignoring conf change {} at config {config}: {reason}",
                    self.id,
                    describe::conf_change(&change)
                );
                entries[position] = Entry::default();
            }
            _ => {
                env::cover!("proposal: a configuration change is accepted");
                self.pending_conf_index = Index(self.log.last_index().0 + position as u64 + 1);
            }
        }
    }

    /// Appends entries in the leader's term; returns false if the uncommitted size limit is
    /// reached.
    pub(super) fn append_entries(&mut self, mut entries: Vec<Entry>) -> bool {
        let size = payload_size(&entries);
        let total = self.uncommitted_size.saturating_add(size);
        // A single proposal of any size is accepted, and so are entries without payload.
        let refused =
            self.uncommitted_size > 0 && size > 0 && total > self.settings.uncommitted_size_max;
        if refused {
            warning!(
                self.logger,
                "{} appending new entries to log would exceed uncommitted entry size limit; dropping proposal",
                self.id
            );
            return false;
        }

        self.uncommitted_size = total;
        let last = self.log.last_index().0;
        for (entry, index) in entries.iter_mut().zip(last + 1..) {
            entry.term = self.term.0;
            entry.index = index;
        }
        let last = self.log.append(entries);

        // The leader acknowledges its own entries, so they count towards a quorum only once
        // persisted.
        let own = message(MessageType::AppResp, self.id);
        self.send(Message { index: last.0, ..own });
        true
    }

    /// Releases the size of applied entries from the uncommitted size.
    pub(super) fn reduce_uncommitted_size(&mut self, entries: &[Entry]) {
        self.uncommitted_size = self.uncommitted_size.saturating_sub(payload_size(entries));
    }
}
