//! How a follower handles appends and heartbeats.
//!
//! An append names the entry that precedes its own. If the follower has an entry with that index
//! and term, the two logs are equal up to there (Raft 5.3), and the follower takes the rest.
//! Otherwise it rejects the append, and the leader tries an earlier entry.
//!
//! The leader counts an acknowledgement towards a commit. So it must cover only entries that are
//! known to equal the leader's, and the follower's last entries may not be.

use proto::raftpb::{Message, MessageType};
use types::{Index, MemberId, Term};

use super::Raft;
use super::send::message;
use crate::error::{Error, Result};
use crate::log::{AppendSlice, payload_size};
use crate::logger::{debug, error, warning};
use crate::storage::Storage;

impl<S: Storage> Raft<S> {
    pub(super) fn on_append(&mut self, mut m: Message) -> Result<()> {
        let from = MemberId(m.from);
        let index = Index(m.index);
        let log_term = Term(m.log_term);

        if index < self.log.committed {
            // The append is late or repeated, and the entry at `index` may be compacted. Committed
            // entries are in the leader's log too, so they can be acknowledged without a
            // comparison.
            env::cover!("append: starts before the commit index");
            let committed = self.log.committed;
            let response = message(MessageType::AppResp, from);
            self.send(Message { index: committed.0, ..response });
            return Ok(());
        }
        if self.exceeds_unstable_limit(&m) {
            // The append is dropped as if lost in transit, and the leader resends it.
            env::cover!("raft: too many bytes are not stored");
            let held = self.log.unstable.bytes();
            warning!(
                self.logger,
                "{} dropping MsgApp from {from} since {held} bytes of entries are not stored yet",
                self.id
            );
            return Ok(());
        }

        let commit = Index(m.commit);
        let only_commits = m.entries.is_empty() && self.log.committed < index && index <= commit;
        let slice = AppendSlice::new(&mut m);
        if let Some(last) = self.log.maybe_append(slice, commit)? {
            env::cover!("append: accepted");
            // The acknowledgement could commit nothing more. A leader that lacks it repeats the
            // append after the next heartbeat, and that one no longer advances the commit index.
            if only_commits && self.settings.skips_commit_acknowledgements {
                return Ok(());
            }

            let response = message(MessageType::AppResp, from);
            self.send(Message { index: last.0, ..response });
            return Ok(());
        }

        env::cover!("append: rejected");
        debug!(
            self.logger,
            "{} [logterm: {}, index: {index}] rejected MsgApp [logterm: {log_term}, index: {index}] from {from}",
            self.id,
            self.log.term_or_zero(index)
        );
        self.reject_append(from, index, log_term);
        Ok(())
    }

    /// Rejects an append, with a hint of where the logs may match. The hint skips local entries
    /// whose term is above the leader's `log_term`, because they cannot be in the leader's log.
    fn reject_append(&mut self, from: MemberId, index: Index, log_term: Term) {
        let start = index.min(self.log.last_index());
        let hint = self.log.find_conflict_by_term(start, log_term);
        self.send(Message {
            index: index.0,
            reject: true,
            reject_hint: hint.index.0,
            log_term: hint.term.0,
            ..message(MessageType::AppResp, from)
        });
    }

    /// Whether accepting these entries would exceed the limit on unpersisted bytes.
    fn exceeds_unstable_limit(&self, m: &Message) -> bool {
        let held = self.log.unstable.bytes();
        let size = payload_size(&m.entries);
        // An idle writer takes an append of any size, or a large entry could never be stored.
        held > 0 && size > 0 && held.saturating_add(size) > self.settings.unstable_size_max
    }

    /// Takes the leader's commit index without comparing any entry. That is safe because the leader
    /// limits it to what this member has acknowledged.
    pub(super) fn on_heartbeat(&mut self, m: Message) -> Result<()> {
        let commit = Index(m.commit);
        let last = self.log.last_index();
        if commit > last {
            env::cover!("heartbeat: commits beyond the log");
            // This member has lost entries that it acknowledged. It sends no response, and the
            // driver decides what to do.
            let lost = Error::LogLost { commit, last };
            env::planted!("heartbeat-beyond-log", { panic!("{lost}") });
            error!(self.logger, "{lost}");
            return Err(lost);
        }

        env::cover!("heartbeat: accepted");
        self.log.commit_to(commit);
        // The context tells the leader which of its pending reads this response confirms.
        let response = message(MessageType::HeartbeatResp, MemberId(m.from));
        self.send(Message { context: m.context, ..response });
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{START, append, member, work};

    #[test]
    fn only_the_first_append_that_commits_all_entries_is_not_acknowledged() {
        let last = START + 2;
        let empty = |commit| Message { commit, ..append((2, 1), 2, (2, last), &[]) };
        let entries = append((2, 1), 2, (1, START), &[2, 2]);
        let next = Message { commit: last + 1, ..append((2, 1), 2, (2, last), &[2]) };
        let unknown = Message { commit: last + 5, ..append((2, 1), 2, (2, last + 5), &[]) };
        let appends = [entries, empty(last - 1), empty(last), empty(last), next, unknown];

        for skips in [false, true] {
            let mut node =
                member(1, &[1, 2, 3], |config| config.skips_commit_acknowledgements = skips);
            let responses = appends.clone().map(|append| {
                node.step(append).unwrap();
                work(&mut node).messages.len()
            });
            assert_eq!(responses, [1, 1, usize::from(!skips), 1, 1, 1]);
            assert_eq!(node.hard_state().commit, last + 1);
        }
    }
}
