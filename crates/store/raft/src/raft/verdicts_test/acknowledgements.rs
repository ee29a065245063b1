//! What a follower acknowledges and commits, for every pair of its log and the leader's.

use proto::raftpb::{ConfState, Message, MessageType, Snapshot, SnapshotMetadata};

use super::model::{
    LOG_TERM_MAX, Node, configuration, index_after, last_term, log_of, logs, receive_log,
    settled_leader,
};
use crate::Role;
use crate::testing::{append, member, message, work};

const LEADER: u64 = 2;
const TERM: u64 = LOG_TERM_MAX + 1;

/// A follower's state beside a new leader. Positions count the entries after the first snapshot.
#[derive(Debug)]
struct Case {
    leader: Vec<u64>,
    follower: Vec<u64>,
    /// The length of the two logs' common prefix.
    common: usize,
    committed: usize,
    is_stored: bool,
}

fn cases() -> Vec<Case> {
    let mut all = Vec::new();
    for leader in logs() {
        for follower in logs() {
            let equal: Vec<bool> = leader.iter().zip(&follower).map(|(a, b)| a == b).collect();
            let common = equal.iter().take_while(|is_equal| **is_equal).count();
            // By log matching, logs that have diverged never match again.
            if equal[common..].contains(&true) {
                continue;
            }

            for committed in 0..=common {
                for is_stored in [false, true] {
                    let leader = leader.clone();
                    let follower = follower.clone();
                    all.push(Case { leader, follower, common, committed, is_stored });
                }
            }
        }
    }
    all
}

impl Case {
    /// Returns the follower after the leader's message, and its response.
    fn deliver(&self, request: Message) -> (Node, Message) {
        let mut node = member(1, &[1, 2, 3], |_| {});
        receive_log(&mut node, &self.follower, self.committed);
        if self.is_stored {
            work(&mut node);
        }

        node.step(request).unwrap();

        let mut responses = work(&mut node).messages;
        responses.retain(|response| response.to == LEADER);
        assert_eq!(responses.len(), 1, "{self:?}: {responses:?}");
        (node, responses.remove(0))
    }

    /// Sends the leader's entries `prev..end` with a commit index, and checks the outcome.
    fn check_append(&self, prev: usize, end: usize, commit: usize) {
        let prev_id = (last_term(&self.leader[..prev]), index_after(prev));
        let request = append((LEADER, 1), TERM, prev_id, &self.leader[prev..end]);
        let (node, response) = self.deliver(Message { commit: index_after(commit), ..request });

        let mut log = &self.follower[..];
        let mut committed = self.committed;
        let mut acknowledged = None;
        if prev < self.committed {
            acknowledged = Some(self.committed);
        } else if prev <= self.common {
            // Only a conflict truncates the log. A late append must not drop acknowledged entries.
            if end > self.common {
                log = &self.leader[..end];
            }
            committed = committed.max(commit.min(end));
            acknowledged = Some(end);
        }

        let name = format_args!("{prev}..{end} with commit {commit} in {self:?}");
        assert_eq!(log_of(&node), log, "{name}");
        assert_eq!(node.hard_state().commit, index_after(committed), "{name}");
        assert_eq!(log[..committed], self.leader[..committed], "{name}");
        assert_eq!(response.reject, acknowledged.is_none(), "{name}");
        match acknowledged {
            Some(count) => {
                assert_eq!(response.index, index_after(count), "{name}");
                assert_eq!(log[..count], self.leader[..count], "{name}");
            }
            None => self.check_rejection(prev, &response),
        }
    }

    /// The hint must skip exactly the entries whose terms the leader's log cannot have there.
    fn check_rejection(&self, prev: usize, response: &Message) {
        let leaders_term = last_term(&self.leader[..prev]);
        let hint = self.follower.iter().take(prev).filter(|term| **term <= leaders_term).count();
        assert!(hint >= self.common);

        let expected = (index_after(prev), index_after(hint), last_term(&self.follower[..hint]));
        let found = (response.index, response.reject_hint, response.log_term);
        assert_eq!(found, expected, "after {prev} in {self:?}");
    }

    /// Sends a snapshot of the leader's first `count` entries, and checks the outcome.
    fn check_snapshot(&self, count: usize, conf_state: &ConfState, has_member: bool) {
        let metadata = SnapshotMetadata {
            conf_state: conf_state.clone(),
            index: index_after(count),
            term: last_term(&self.leader[..count]),
        };
        let snapshot = Some(Box::new(Snapshot { metadata, ..Snapshot::default() }));
        let request = Message { snapshot, ..message(MessageType::Snap, LEADER, 1, TERM) };
        let (node, response) = self.deliver(request);

        // The follower's later entries may differ from the leader's, and nothing has compared them.
        let known = if has_member { self.committed.max(count) } else { self.committed };
        let name = format_args!("{count} entries and {conf_state:?} in {self:?}");
        assert_eq!((response.reject, response.index), (false, index_after(known)), "{name}");
        assert_eq!(node.hard_state().commit, index_after(known), "{name}");

        if has_member && count > self.common {
            assert_eq!(node.first_index().0, index_after(count) + 1, "{name}");
            assert_eq!(node.last_index().0, index_after(count), "{name}");
            assert_eq!(node.config().conf_state(), *conf_state, "{name}");
        } else {
            assert_eq!(log_of(&node), self.follower, "{name}");
            assert_eq!(node.config().conf_state(), configuration(&[1, 2, 3], &[], &[]), "{name}");
        }
    }
}

#[test]
fn append_is_acknowledged_only_as_far_as_the_logs_are_equal() {
    for case in cases() {
        let length = case.leader.len();
        for end in 0..=length {
            for prev in 0..=end {
                for commit in 0..=length {
                    case.check_append(prev, end, commit);
                }
            }
        }
    }
}

#[test]
fn snapshot_is_acknowledged_only_as_far_as_the_logs_are_equal() {
    let configurations = [
        (configuration(&[1, 2], &[], &[]), true),
        (configuration(&[2, 3], &[], &[1]), true),
        (configuration(&[2, 3], &[1, 2], &[]), true),
        (configuration(&[2, 3], &[], &[4]), false),
    ];

    for case in cases() {
        for count in 0..=case.leader.len() {
            for (conf_state, has_member) in &configurations {
                case.check_snapshot(count, conf_state, *has_member);
            }
        }
    }
}

/// `step` passes no snapshot to a leader, so this test calls the handler itself.
#[test]
fn leader_steps_down_instead_of_restoring_a_snapshot() {
    let conf_state = configuration(&[1, 2, 3], &[], &[]);
    let mut node = settled_leader(&conf_state, |_| {});
    let term = node.term().0;
    let log = log_of(&node);
    let metadata = SnapshotMetadata { conf_state, index: index_after(9), term };
    let snapshot = Some(Box::new(Snapshot { metadata, ..Snapshot::default() }));

    let request = Message { snapshot, ..message(MessageType::Snap, 2, 1, term) };
    node.raft.on_snapshot(request).unwrap();

    assert_eq!((node.soft_state().role, node.term().0), (Role::Follower, term + 1));
    assert_eq!(log_of(&node), log);
}
