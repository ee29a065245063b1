//! Decides which committed entries may be applied before this member has persisted them.
//!
//! `docs/dev/formats/apply.md` has the safety argument.

use super::{Raft, Role};
use crate::config::StorageWrites;
use crate::log::Apply;
use crate::storage::Storage;

impl<S: Storage> Raft<S> {
    pub(crate) fn which_to_apply(&self) -> Apply {
        // A synchronous driver persists a `Ready`'s entries before it applies any.
        if self.settings.storage_writes != StorageWrites::Asynchronous {
            return Apply::Committed;
        }

        // After a stable entry of this term, pending writes only extend the persisted log.
        let may_run_ahead = self.settings.applies_ahead
            && self.role == Role::Follower
            && self.log.committed > self.log.stable_index()
            && self.log.term(self.log.stable_index()) == Ok(self.term);
        if may_run_ahead { Apply::Ahead } else { Apply::Stored }
    }
}

#[cfg(test)]
mod tests {
    use proto::raftpb::{EntryType, Message, MessageType};

    use crate::testing::{START, acknowledge, append, asynchronous, do_append, member, message};
    use crate::{MemoryStorage, RawNode, StorageAppend};

    const FIRST: u64 = START + 1;

    /// Takes a `Ready`. Returns the indexes that it applies, and its append job.
    fn ready(node: &mut RawNode<MemoryStorage>) -> (Vec<u64>, Option<StorageAppend>) {
        let ready = node.ready();
        assert!(ready.messages.iter().all(|it| it.message_type != MessageType::AppResp));
        let applied = ready.apply.iter().flat_map(|job| &job.entries).map(|entry| entry.index);
        (applied.collect(), ready.append)
    }

    /// Steps an append that commits all its entries.
    fn receive(node: &mut RawNode<MemoryStorage>, append: Message) -> (Vec<u64>, StorageAppend) {
        let commit = append.entries.last().unwrap().index;
        node.step(Message { commit, ..append }).unwrap();
        let (applied, job) = ready(node);
        (applied, job.unwrap())
    }

    /// A follower that has persisted and applied the first entry of term 2.
    fn follower() -> RawNode<MemoryStorage> {
        let mut node = member(1, &[1, 2, 3], asynchronous);
        let (_, job) = receive(&mut node, append((2, 1), 2, (1, START), &[2]));
        do_append(&mut node, job);
        assert_eq!(ready(&mut node).0, [FIRST]);
        node
    }

    #[test]
    fn follower_applies_ahead_only_while_the_option_is_on() {
        let mut node = follower();
        assert!(receive(&mut node, append((2, 1), 2, (2, FIRST), &[2])).0.is_empty());
        node.step(append((2, 1), 2, (2, FIRST + 1), &[2])).unwrap();
        node.set_applies_ahead(true);
        assert_eq!(ready(&mut node).0, [FIRST + 1], "the next entry is not committed");
        node.set_applies_ahead(false);
        assert!(receive(&mut node, append((2, 1), 2, (2, FIRST + 2), &[2])).0.is_empty());
        assert!(node.is_applying_ahead());
    }

    #[test]
    fn new_term_waits_for_a_persisted_entry_of_that_term() {
        let mut node = follower();
        node.set_applies_ahead(true);
        let (applied, job) = receive(&mut node, append((3, 1), 3, (2, FIRST), &[2, 3]));
        assert!(applied.is_empty());
        assert!(receive(&mut node, append((3, 1), 3, (3, FIRST + 2), &[3])).0.is_empty());
        do_append(&mut node, job);
        assert_eq!(ready(&mut node).0, [FIRST + 1, FIRST + 2, FIRST + 3]);
    }

    #[test]
    fn configuration_change_and_later_entries_wait_until_it_is_persisted() {
        let mut node = follower();
        node.set_applies_ahead(true);
        let mut entries = append((2, 1), 2, (2, FIRST), &[2, 2, 2]);
        entries.entries[1].entry_type = EntryType::ConfChange;
        let (applied, job) = receive(&mut node, entries);
        assert_eq!(applied, [FIRST + 1]);
        assert!(!node.has_ready());
        do_append(&mut node, job);
        assert_eq!(ready(&mut node).0, [FIRST + 2, FIRST + 3]);
        assert!(!node.is_applying_ahead());
    }

    #[test]
    fn leader_does_not_apply_ahead() {
        let mut node = member(1, &[1, 2, 3], asynchronous);
        node.set_applies_ahead(true);
        node.campaign();
        for _vote_and_first_entry in 0..2 {
            let job = ready(&mut node).1.unwrap();
            do_append(&mut node, job);
            node.step(message(MessageType::VoteResp, 2, 1, 2)).unwrap();
        }
        node.propose("data".into()).unwrap();
        [2, 3].into_iter().for_each(|id| acknowledge(&mut node, id, FIRST + 1));
        assert_eq!(node.hard_state().commit, FIRST + 1);
        assert_eq!(ready(&mut node).0, [FIRST]);
    }
}
