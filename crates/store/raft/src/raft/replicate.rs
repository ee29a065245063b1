//! How the leader replicates its log to followers.
//!
//! Each follower's `Progress` says which entry to send next, and whether to wait. The responses are
//! handled in `progress_messages`.

use bytes::Bytes;
use proto::raftpb::{Message, MessageType};
use types::{Index, MemberId, Term};

use super::Raft;
use super::send::message;
use crate::log::payload_size;
use crate::logger::debug;
use crate::storage::{Storage, StorageError};
use crate::tracker::ProgressState;

/// Whether to send an append without entries, to carry the commit index or as a probe.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Empty {
    Send,
    Skip,
}

impl<S: Storage> Raft<S> {
    /// Sends entries, or at least the commit index.
    pub(super) fn send_append(&mut self, to: MemberId) {
        self.maybe_send_append(to, Empty::Send);
    }

    /// Sends appends until there are no more entries or the follower's flow is paused.
    pub(super) fn send_all_appends(&mut self, to: MemberId) {
        while self.maybe_send_append(to, Empty::Skip) {}
    }

    /// Sends one append, or a snapshot if the entries are compacted; returns false if nothing was
    /// sent.
    pub(super) fn maybe_send_append(&mut self, to: MemberId, empty: Empty) -> bool {
        let Some(progress) = self.tracker.get(to) else {
            return false;
        };
        if progress.is_paused() {
            return false;
        }

        let next = progress.next;
        // A full window allows only empty appends. If all appends in flight were lost, the
        // rejection of an empty one restarts replication.
        let throttled = progress.state == ProgressState::Replicate && progress.inflights.is_full();

        // The follower checks the preceding entry's term. If that is compacted, no append can work.
        let prev = Index(next.0 - 1);
        let Ok(prev_term) = self.log.term(prev) else {
            return self.maybe_send_snapshot(to);
        };
        let entries = if throttled { Ok(Vec::new()) } else { self.entries_for(to, next) };
        let has_entries = entries.as_ref().is_ok_and(|entries| !entries.is_empty());
        if empty == Empty::Skip && !has_entries {
            return false;
        }
        let Ok(entries) = entries else {
            return self.maybe_send_snapshot(to);
        };

        let append = Message {
            index: prev.0,
            log_term: prev_term.0,
            entries,
            commit: self.log.committed.0,
            ..message(MessageType::App, to)
        };
        self.record_sent(to, &append);
        self.send(append);
        true
    }

    /// The entries from `next` on; empty while they are being read back into memory.
    fn entries_for(
        &mut self,
        to: MemberId,
        next: Index,
    ) -> Result<Vec<proto::raftpb::Entry>, StorageError> {
        let size_max = self.settings.size_per_message_max;
        match self.log.entries(next, size_max) {
            Err(StorageError::Unavailable) => {
                // The entries are persisted but evicted. `log_read_done` sends them.
                self.log_reads.request_for_follower(to, self.log.stored_range(next), size_max);
                Ok(Vec::new())
            }
            result => result,
        }
    }

    fn record_sent(&mut self, to: MemberId, append: &Message) {
        let committed = self.log.committed;
        if let Some(progress) = self.tracker.get_mut(to) {
            progress.sent_entries(append.entries.len(), payload_size(&append.entries));
            progress.sent_commit(committed);
        }
    }

    /// Sends the newest snapshot, and pauses appends until its outcome is known. Returns false if
    /// nothing was sent; a later response from the follower then causes another attempt.
    fn maybe_send_snapshot(&mut self, to: MemberId) -> bool {
        let Some(progress) = self.tracker.get_mut(to) else {
            return false;
        };
        // A snapshot is expensive, and a follower that is down would not receive it.
        if !progress.recent_active {
            debug!(self.logger, "ignore sending snapshot to {to} since it is not recently active");
            return false;
        }
        let Ok(snapshot) = self.log.snapshot() else {
            debug!(
                self.logger,
                "{} failed to send snapshot to {to} because snapshot is temporarily unavailable",
                self.id
            );
            return false;
        };

        let index = Index(snapshot.metadata.index);
        let term = Term(snapshot.metadata.term);
        assert_ne!(index, Index(0), "need non-empty snapshot");
        debug!(
            self.logger,
            "{} [firstindex: {}, commit: {}] sent snapshot[index: {index}, term: {term}] to {to} [{progress}]",
            self.id,
            self.log.first_index(),
            self.log.committed
        );

        progress.become_snapshot(index);
        debug!(self.logger, "{} paused sending replication messages to {to} [{progress}]", self.id);
        let snapshot = Some(Box::new(snapshot));
        self.send(Message { snapshot, ..message(MessageType::Snap, to) });
        true
    }

    /// Sends entries or the commit index to all other members.
    pub(super) fn broadcast_append(&mut self) {
        for id in self.tracker.others(self.id) {
            self.send_append(id);
        }
    }

    /// Sends a heartbeat to all other members. If reads are pending, its context requests their
    /// confirmation.
    pub(super) fn broadcast_heartbeat(&mut self) {
        let context = self.read_only.heartbeat_context();
        for id in self.tracker.others(self.id) {
            self.send_heartbeat(id, context.clone());
        }
    }

    fn send_heartbeat(&mut self, to: MemberId, context: Bytes) {
        let committed = self.log.committed;
        let Some(progress) = self.tracker.get_mut(to) else {
            return;
        };

        // A commit index above the match index could commit divergent entries on the follower.
        let commit = progress.matched.min(committed);
        progress.sent_commit(commit);
        self.send(Message { commit: commit.0, context, ..message(MessageType::Heartbeat, to) });
    }

    /// Retries the work that was waiting for evicted entries, now that the read from `low` has
    /// completed.
    pub(crate) fn log_read_done(&mut self, low: Index) {
        self.log_reads.complete(low);
        self.log.applying.set_reading(false);
        for id in self.log_reads.take_followers() {
            if self.role == super::Role::Leader {
                self.send_all_appends(id);
            }
        }
    }
}
