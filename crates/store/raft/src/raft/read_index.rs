//! Linearizable reads through the read index protocol (Raft thesis 6.4).
//!
//! A read must see every write that was acknowledged before it began. The leader's commit index
//! covers those writes, unless another leader has been elected without this one's knowledge. So the
//! leader notes its commit index, and then has a quorum respond to a heartbeat of its term. The
//! requester serves the read once it has applied that index. Nothing is written to the log.

use proto::raftpb::{Message, MessageType};
use types::{Index, MemberId};

use super::send::message;
use super::{Raft, Role};
use crate::NONE;
use crate::config::ReadOnlyOption;
use crate::logger::{error, warning};
use crate::quorum::VoteResult;
use crate::read_only::{READS_MAX, ReadState};
use crate::storage::Storage;

impl<S: Storage> Raft<S> {
    /// Handles a read index request on the leader. Until the first commit of its term the leader
    /// does not know the commit index, so the read waits. This also applies to a sole voter, whose
    /// persisted commit index may be lower than one that it acknowledged before a restart.
    pub(super) fn on_read_index(&mut self, m: Message) {
        let must_wait = !self.committed_in_current_term();
        env::planted!("read-before-first-commit", must_wait = false);
        if must_wait {
            if self.pending_reads.len() < READS_MAX {
                env::cover!("read: waits for the first commit");
                self.pending_reads.push(m);
            } else {
                env::cover!("read: too many wait for the first commit");
                warning!(
                    self.logger,
                    "{} too many pending reads; dropping index reading msg",
                    self.id
                );
            }
            return;
        }

        self.start_read(m);
    }

    /// Responds at once if the leadership needs no further proof, and otherwise sends heartbeats.
    fn start_read(&mut self, m: Message) {
        let committed = self.log.committed;
        // The sole voter may be another member, if this leader was removed.
        let decides_alone = self.tracker.config().sole_voter() == Some(self.id);
        if decides_alone
            || self.settings.read_only == ReadOnlyOption::LeaseBased
            || self.is_confirmed_by(MemberId(m.from))
        {
            env::cover!("read: needs no heartbeats");
            self.respond_to_read(m, committed);
            return;
        }

        if !self.read_only.add(committed, m) {
            env::cover!("read: too many wait for heartbeats");
            warning!(self.logger, "{} too many pending reads; dropping index reading msg", self.id);
            return;
        }

        // The leader's own confirmation needs no message.
        let context = self.read_only.heartbeat_context();
        self.read_only.receive(self.id, &context);
        self.broadcast_heartbeat();

        // Both halves of a joint configuration may consist of this member alone.
        self.respond_to_confirmed_reads();
    }

    /// Whether this leader and `requester` are a quorum of a settled configuration. The requester
    /// drops a response of a lower term than its own. So if it accepts this one, neither had left
    /// the term when the read began, and no later leader had been elected.
    fn is_confirmed_by(&self, requester: MemberId) -> bool {
        let voters = &self.tracker.config().voters;
        // During a configuration change, other members may already use other quorums.
        let is_settled =
            !voters.is_joint() && self.pending_conf_index <= self.log.applying.applied();
        let confirms = |id| Some(id == self.id || id == requester);
        let is_quorum = voters.vote_result(confirms) == VoteResult::Won;
        env::planted!(
            "learner-confirms-read",
            is_quorum = is_quorum || self.tracker.config().learners.contains(&requester)
        );

        self.settings.requester_confirms_reads
            && is_settled
            && voters.contains(self.id)
            && is_quorum
    }

    /// See [`RawNode::confirmers`](crate::RawNode::confirmers).
    pub(crate) fn confirmers(&self) -> impl Iterator<Item = MemberId> + Clone {
        let knows_commit = self.role == Role::Leader && self.committed_in_current_term();
        env::planted!("renewal-before-first-commit", knows_commit = self.role == Role::Leader);

        let others = self.tracker.progress().keys().copied();
        others.filter(move |id| knows_commit && *id != self.id).filter(|id| {
            let confirms = self.is_confirmed_by(*id);
            env::planted!(
                "learner-confirms-renewal",
                confirms = confirms || self.tracker.config().learners.contains(id)
            );
            // A new leader also takes its whole log for a pending configuration change.
            env::planted!(
                "renewal-before-first-commit",
                confirms = confirms || !self.committed_in_current_term()
            );
            env::planted!(
                "two-of-five-renew",
                confirms = confirms || self.tracker.config().voters.contains(*id)
            );
            confirms
        })
    }

    pub(super) fn respond_to_confirmed_reads(&mut self) {
        for read in self.read_only.advance(&self.tracker.config().voters) {
            env::cover!("read: confirmed by heartbeats");
            self.respond_to_read(read.message, read.index);
        }
    }

    /// Passes the read index to the local driver, or to the member that forwarded the request.
    fn respond_to_read(&mut self, mut request: Message, index: Index) {
        let from = MemberId(request.from);
        if from == NONE || from == self.id {
            let context = request.entries.pop().map(|entry| entry.data).unwrap_or_default();
            self.read_states.push(ReadState { index, context });
        } else {
            let response = message(MessageType::ReadIndexResp, from);
            self.send(Message { index: index.0, entries: request.entries, ..response });
        }
    }

    /// Starts the reads that were waiting for this term's first commit.
    pub(super) fn release_pending_reads(&mut self) {
        if self.pending_reads.is_empty() {
            return;
        }
        if !self.committed_in_current_term() {
            error!(
                self.logger,
                "pending MsgReadIndex should be released only after first commit in current term"
            );
            return;
        }

        for m in std::mem::take(&mut self.pending_reads) {
            self.start_read(m);
        }
    }

    fn committed_in_current_term(&self) -> bool {
        self.log.term_or_zero(self.log.committed) == self.term
    }
}

#[cfg(test)]
#[path = "read_index_test.rs"]
mod tests;
