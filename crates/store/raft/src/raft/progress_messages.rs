//! How the leader handles responses from followers and reports from the transport.
//!
//! These events move a follower between the three states of its `Progress`:
//!
//! - `Probe`: the leader searches for the last common entry, one append at a time. An
//!   acknowledgement leads to `Replicate`.
//! - `Replicate`: the leader sends appends without waiting. A rejection or a lost connection leads
//!   back to `Probe`.
//! - `Snapshot`: the leader waits for the transport's report, which leads to `Probe`, or for an
//!   acknowledgement, which leads to `Replicate`.
//!
//! Responses may be late, repeated or reordered, so the handlers must recognize stale ones.

use proto::raftpb::Message;
use types::{Index, MemberId, Term};

use super::Raft;
use crate::config::ReadOnlyOption;
use crate::logger::{debug, info};
use crate::storage::Storage;
use crate::tracker::ProgressState;

impl<S: Storage> Raft<S> {
    pub(super) fn on_append_response(&mut self, m: &Message) {
        let from = MemberId(m.from);
        if let Some(progress) = self.tracker.get_mut(from) {
            progress.recent_active = true;
        }
        if m.reject {
            self.on_append_rejected(m);
        } else {
            self.on_append_acknowledged(from, Index(m.index));
        }
    }

    /// Handles a rejected append by moving the probe back. Going back one entry at a time would
    /// take a round trip for each divergent entry, so both sides skip whole terms.
    ///
    /// For example, take logs with these terms:
    ///
    /// ```text
    /// index     1 2 3 4 5 6
    /// leader    1 3 3 3 5 5
    /// follower  1 2 2 2 2
    /// ```
    ///
    /// The follower rejects the append after index 6, with the hint that its entry 5 has term 2.
    /// Terms never decrease in a log, so none of its earlier entries has a higher one. The leader
    /// therefore skips its entries of terms 5 and 3, and probes at index 1.
    fn on_append_rejected(&mut self, m: &Message) {
        let from = MemberId(m.from);
        let rejected = Index(m.index);
        let hint = Index(m.reject_hint);
        debug!(
            self.logger,
            "{} received MsgAppResp(rejected, hint: (index {hint}, term {})) from {from} for index {rejected}",
            self.id,
            m.log_term
        );

        // Term 0 means that the follower does not know the term at its hint.
        let probe = if m.log_term > 0 {
            self.log.find_conflict_by_term(hint, Term(m.log_term)).index
        } else {
            hint
        };

        let Some(progress) = self.tracker.get_mut(from) else {
            return;
        };
        if progress.maybe_decrease(rejected, probe) {
            env::cover!("progress: a rejection moves the probe back");
            debug!(self.logger, "{} decreased progress of {from} to [{progress}]", self.id);
            if progress.state == ProgressState::Replicate {
                progress.become_probe();
            }
            self.send_append(from);
        }
    }

    fn on_append_acknowledged(&mut self, from: MemberId, index: Index) {
        let first = self.log.first_index();
        let Some(progress) = self.tracker.get_mut(from) else {
            return;
        };

        // An already acknowledged index still matters if it takes the follower out of `Probe`.
        let ends_probe = progress.state == ProgressState::Probe && progress.matched == index;
        let has_advanced = progress.maybe_update(index);
        if !has_advanced && !ends_probe {
            env::cover!("progress: an acknowledgement is stale");
            return;
        }

        match progress.state {
            ProgressState::Probe => progress.become_replicate(),
            ProgressState::Replicate => progress.inflights.free_to(index),
            // Whichever snapshot the follower received, it can now catch up from this log.
            ProgressState::Snapshot if progress.matched.next() >= first => {
                env::cover!("progress: an acknowledgement ends a snapshot");
                debug!(
                    self.logger,
                    "{} recovered from needing snapshot, resumed sending replication messages to {from} [{progress}]",
                    self.id
                );
                // etcd-raft also passes through `Probe`, which limits the commit index that counts
                // as sent.
                progress.become_probe();
                progress.become_replicate();
            }
            ProgressState::Snapshot => {}
        }

        self.after_acknowledgement(from);
    }

    /// Commits and sends whatever a follower's new match index allows.
    fn after_acknowledgement(&mut self, from: MemberId) {
        if self.maybe_commit() {
            env::cover!("progress: an acknowledgement commits");
            self.release_pending_reads();
            self.broadcast_append();
        } else if from != self.id && self.can_bump_commit(from) {
            env::cover!("progress: the commit index is sent early");
            // Send the commit index now instead of with the next heartbeat.
            self.send_append(from);
        }

        // The acknowledgement may have made room in the window, or ended the probing.
        if from != self.id {
            self.send_all_appends(from);
        }
        self.continue_transfer(from);
    }

    /// Whether sending the commit index now could advance the follower's.
    fn can_bump_commit(&self, follower: MemberId) -> bool {
        let committed = self.log.committed;
        self.tracker.get(follower).is_some_and(|progress| progress.can_bump_commit(committed))
    }

    pub(super) fn on_heartbeat_response(&mut self, from: MemberId, context: &[u8]) {
        let last = self.log.last_index();
        let Some(progress) = self.tracker.get_mut(from) else {
            return;
        };
        progress.recent_active = true;

        // The appends in flight may all be lost, and then no acknowledgement would end the pause.
        // So each heartbeat response allows one more append. A follower in `Probe` gets one even if
        // it lacks no entry, because only an acknowledgement leads to `Replicate`.
        progress.flow_paused = false;
        if progress.matched < last || progress.state == ProgressState::Probe {
            env::cover!("progress: a heartbeat response resumes appends");
            self.send_append(from);
        }

        if self.settings.read_only == ReadOnlyOption::Safe && !context.is_empty() {
            self.read_only.receive(from, context);
            self.respond_to_confirmed_reads();
        }
    }

    /// Handles the transport's report on a snapshot transfer.
    pub(super) fn on_snapshot_status(&mut self, m: &Message) {
        let from = MemberId(m.from);
        let Some(progress) = self.tracker.get_mut(from) else {
            return;
        };
        // The follower's acknowledgement may have arrived before the report.
        if progress.state != ProgressState::Snapshot {
            return;
        }

        let outcome = if m.reject { "failed" } else { "succeeded" };
        if m.reject {
            env::cover!("progress: a snapshot has failed");
            // The snapshot was not installed, so probing resumes after the match index.
            progress.pending_snapshot = Index(0);
        }
        progress.become_probe();
        debug!(
            self.logger,
            "{} snapshot {outcome}, resumed sending replication messages to {from} [{progress}]",
            self.id
        );

        // Wait for the response to the snapshot, or for the next heartbeat, before appending.
        progress.flow_paused = true;
    }

    /// Handles an unreachable follower: the appends in flight are probably lost.
    pub(super) fn on_unreachable(&mut self, from: MemberId) {
        let Some(progress) = self.tracker.get_mut(from) else {
            return;
        };
        if progress.state == ProgressState::Replicate {
            env::cover!("progress: a follower is unreachable");
            progress.become_probe();
        }
        debug!(
            self.logger,
            "{} failed to send message to {from} because it is unreachable [{progress}]", self.id
        );
    }

    /// Sends `MsgTimeoutNow` to the transferee once it has the whole log.
    fn continue_transfer(&mut self, from: MemberId) {
        let last = self.log.last_index();
        let caught_up = self.tracker.get(from).is_some_and(|progress| progress.matched == last);
        if from == self.lead_transferee && caught_up {
            env::cover!("transfer: the transferee has caught up");
            info!(
                self.logger,
                "{} sent MsgTimeoutNow to {from} after received MsgAppResp", self.id
            );
            self.send_timeout_now(from);
        }
    }
}
