//! Which configuration changes are valid, and when a leader accepts one.

use std::collections::BTreeMap;

use bytes::Bytes;
use proto::raftpb::{
    ConfChangeSingle, ConfChangeTransition, ConfChangeType, ConfChangeV2, ConfState, Entry,
    EntryType, Message, MessageType,
};

use super::model::{
    Node, configuration, grant_all_votes, is_quorum, receive_log, replicate, sequences,
    settled_leader, subsets,
};
use crate::confchange::{ConfChangeEntry, apply_to_conf_state, restore, simple};
use crate::testing::{acknowledge, member_in, message, work};

use ConfChangeType::{AddLearnerNode, AddNode, RemoveNode};

const IDS: [u64; 4] = [1, 2, 3, 4];

/// Each member's role is the last step that named it.
type Roles = BTreeMap<u64, ConfChangeType>;

fn state_of(roles: &Roles) -> ConfState {
    let with = |role| Vec::from_iter(IDS.into_iter().filter(|id| roles[id] == role));
    configuration(&with(AddNode), &[], &with(AddLearnerNode))
}

/// Panics unless every quorum of `before` shares a member with every quorum of `after`.
fn assert_quorums_overlap(before: &ConfState, after: &ConfState, subsets: &[Vec<u64>]) {
    // `subsets` is ordered so that the reverse order has the complements.
    for (one, rest) in subsets.iter().zip(subsets.iter().rev()) {
        let are_disjoint = is_quorum(before, one) && is_quorum(after, rest);
        assert!(!are_disjoint, "{one:?} decide in {before:?}, and {rest:?} in {after:?}");
    }
}

fn check_change(roles: &Roles, steps: &[(ConfChangeType, u64)], subsets: &[Vec<u64>]) {
    let before = state_of(roles);
    let mut roles = roles.clone();
    let mut changes = Vec::new();
    for (change_type, node_id) in steps.iter().copied() {
        roles.insert(node_id, change_type);
        changes.push(ConfChangeSingle { change_type, node_id });
    }
    let wanted = state_of(&roles);
    let name = format_args!("{steps:?} in {before:?}");

    let is_changed = |id: &&u64| before.voters.contains(id) != wanted.voters.contains(id);
    let is_simple = IDS.iter().filter(is_changed).count() <= 1 && !wanted.voters.is_empty();
    let outcome = simple(&restore(&before).unwrap(), &changes);
    assert_eq!(outcome.is_ok(), is_simple, "{name}");

    let change = ConfChangeV2 { changes, ..ConfChangeV2::default() };
    let Ok(mut after) = apply_to_conf_state(&before, &change) else {
        assert!(wanted.voters.is_empty(), "{name}");
        return;
    };
    assert_quorums_overlap(&before, &after, subsets);

    if steps.len() > 1 {
        let joint = after;
        assert!(apply_to_conf_state(&joint, &change).is_err(), "{name}");
        after = apply_to_conf_state(&joint, &ConfChangeV2::default()).unwrap();
        assert_quorums_overlap(&joint, &after, subsets);
    }
    assert_eq!(after, wanted, "{name}");
}

#[test]
fn quorums_overlap_across_every_valid_change() {
    let kinds = [AddNode, AddLearnerNode, RemoveNode];
    let steps: Vec<_> = kinds.iter().flat_map(|kind| IDS.map(|id| (*kind, id))).collect();
    let changes = [sequences(&steps, 1), sequences(&steps, 2)].concat();
    let subsets = subsets(&IDS);

    for roles in sequences(&kinds, IDS.len()) {
        if !roles.contains(&AddNode) {
            continue;
        }
        let roles: Roles = IDS.into_iter().zip(roles).collect();
        for change in &changes {
            check_change(&roles, change, &subsets);
        }
    }
}

#[derive(Clone, Copy, PartialEq, Debug)]
enum Proposal {
    Write,
    AddVoter,
    LeaveJoint,
}

impl Proposal {
    fn entry(self) -> Entry {
        let changes = match self {
            Self::Write => return Entry { data: Bytes::from_static(b"data"), ..Entry::default() },
            Self::AddVoter => vec![ConfChangeSingle { change_type: AddNode, node_id: 4 }],
            Self::LeaveJoint => Vec::new(),
        };
        let transition = ConfChangeTransition::Auto;
        let change = ConfChangeV2 { transition, changes, context: Bytes::new() };
        let (entry_type, data) = ConfChangeEntry::V2(change).encode();
        Entry { entry_type, data, ..Entry::default() }
    }
}

/// Forwards the proposals in one message. Returns the positions of the changes that were appended.
fn propose(node: &mut Node, proposals: &[Proposal]) -> Vec<usize> {
    let first = node.last_index().next();
    let entries = proposals.iter().map(|proposal| proposal.entry()).collect();
    node.step(Message { entries, ..message(MessageType::Prop, 2, 1, 0) }).unwrap();

    let appended = node.raft.log.entries(first, u64::MAX).unwrap();
    assert_eq!(appended.len(), proposals.len());
    (0..appended.len()).filter(|at| appended[*at].entry_type != EntryType::Normal).collect()
}

#[test]
fn leader_accepts_one_change_at_a_time_that_fits_its_configuration() {
    use Proposal::{AddVoter, LeaveJoint, Write};

    let plain = (configuration(&[1, 2, 3], &[], &[]), AddVoter);
    let joint = (configuration(&[1, 2, 3], &[1, 2], &[]), LeaveJoint);
    for (state, fitting) in [plain, joint] {
        for batch in sequences(&[Write, AddVoter, LeaveJoint], 3) {
            let mut node = settled_leader(&state, |_| {});
            let start = node.last_index().0;
            let accepted = batch.iter().position(|proposal| *proposal == fitting);
            assert_eq!(propose(&mut node, &batch), Vec::from_iter(accepted), "{batch:?}");

            // The next change waits until exactly that entry is applied.
            let Some(position) = accepted else { continue };
            let index = start + 1 + position as u64;
            for (applied, count) in [(index - 1, 0), (index, 1)] {
                acknowledge(&mut node, 2, applied);
                work(&mut node);
                assert_eq!(propose(&mut node, &[fitting]).len(), count, "{batch:?} at {applied}");
            }
        }
    }
}

/// The entries of earlier terms may include a change.
#[test]
fn new_leader_accepts_a_change_only_after_applying_its_inherited_entries() {
    let state = configuration(&[1, 2, 3], &[], &[]);
    let mut node = member_in(1, state.clone(), |_| {});
    receive_log(&mut node, &[2], 0);
    node.campaign();
    work(&mut node);
    grant_all_votes(&mut node, &state);
    assert!(propose(&mut node, &[Proposal::AddVoter]).is_empty());

    replicate(&mut node, &state);

    assert_eq!(propose(&mut node, &[Proposal::AddVoter]), [0]);
}

#[test]
fn leader_without_validation_accepts_every_change() {
    let state = configuration(&[1, 2, 3], &[], &[]);
    let mut node = settled_leader(&state, |config| config.disable_conf_change_validation = true);

    assert_eq!(propose(&mut node, &[Proposal::LeaveJoint, Proposal::AddVoter]), [0, 1]);
}
