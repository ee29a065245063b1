//! How a follower restores a snapshot from the leader.
//!
//! The leader sends a snapshot when it has compacted entries that the follower seems to need. By
//! the time it arrives, the follower may have those entries, so it first checks that the snapshot
//! is of use.

use proto::raftpb::{ConfState, Message, MessageType, Snapshot};
use types::{Index, MemberId, Term};

use super::send::message;
use super::{Raft, Role};
use crate::NONE;
use crate::confchange::{self, Changed};
use crate::describe;
use crate::error::Result;
use crate::log::EntryId;
use crate::logger::{info, warning};
use crate::storage::Storage;
use crate::tracker::Tracker;

impl<S: Storage> Raft<S> {
    pub(super) fn on_snapshot(&mut self, m: Message) -> Result<()> {
        let snapshot = m.snapshot.map(|snapshot| *snapshot).unwrap_or_default();
        let index = snapshot.metadata.index;
        let term = snapshot.metadata.term;

        let restored = self.restore(snapshot)?;
        let committed = self.log.committed;
        let verb = if restored { "restored" } else { "ignored" };
        info!(
            self.logger,
            "{} [commit: {committed}] {verb} snapshot [index: {index}, term: {term}]", self.id
        );

        // After an ignored snapshot, the log may still end with entries of an earlier leader. Only
        // the committed ones are known to equal this leader's. Acknowledging more would let it
        // commit entries that this member lacks.
        let last = if restored { self.log.last_index() } else { committed };
        let response = message(MessageType::AppResp, MemberId(m.from));
        self.send(Message { index: last.0, ..response });
        Ok(())
    }

    /// Replaces the log and the configuration; returns false if the snapshot is ignored.
    fn restore(&mut self, snapshot: Snapshot) -> Result<bool> {
        let metadata = &snapshot.metadata;
        let at = EntryId { term: Term(metadata.term), index: Index(metadata.index) };

        if at.index <= self.log.committed {
            // The snapshot is late or repeated. It adds nothing, and could take the state back.
            env::cover!("snapshot: already committed");
            return Ok(false);
        }

        // `step` passes snapshots only to a follower, so this is a safeguard, as in etcd-raft. A
        // leader must never replace its own log.
        if self.role != Role::Follower {
            warning!(
                self.logger,
                "{} attempted to restore snapshot as leader; should never happen",
                self.id
            );
            self.become_follower(Term(self.term.0 + 1), NONE);
            return Ok(false);
        }

        if !self.is_named_in(&metadata.conf_state) {
            // The snapshot may predate this member's addition. Its configuration would leave the
            // member without a progress of its own, so the member waits for a newer one.
            env::cover!("snapshot: lacks this member");
            warning!(
                self.logger,
                "{} attempted to restore snapshot but it is not in the ConfState {}; should never happen",
                self.id,
                describe::conf_state(&metadata.conf_state)
            );
            return Ok(false);
        }

        if self.log.matches(at) {
            // By log matching, the log holds all that the snapshot covers, and the snapshot only
            // proves that it is committed. Replacing the log would drop the later entries, which
            // this member may have acknowledged.
            env::cover!("snapshot: already in the log");
            self.log_restore("fast-forwarded commit to", at);
            self.log.commit_to(at.index);
            return Ok(false);
        }

        // Validate the configuration first, so that an invalid one leaves the log as it is.
        let config = confchange::restore(&metadata.conf_state)?;
        env::cover!("snapshot: replaces the log");
        self.log.restore(snapshot);
        self.tracker = Tracker::new(self.tracker.limits());
        self.switch_to_config(Changed { config, replaced: Default::default() });
        self.log_restore("restored", at);
        Ok(true)
    }

    fn is_named_in(&self, state: &ConfState) -> bool {
        // Members of `learners_next` are also outgoing voters.
        let lists = [&state.voters, &state.learners, &state.voters_outgoing];
        lists.iter().any(|ids| ids.contains(&self.id.0))
    }

    fn log_restore(&self, verb: &str, at: EntryId) {
        let last = self.log.last_id();
        info!(
            self.logger,
            "{} [commit: {}, lastindex: {}, lastterm: {}] {verb} snapshot [index: {}, term: {}]",
            self.id,
            self.log.committed,
            last.index,
            last.term,
            at.index,
            at.term
        );
    }
}
