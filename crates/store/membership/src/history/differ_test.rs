//! Compares the directories that members 1 and 2 can have around two restores.

use super::{History, differ};

/// A data directory, by the events that have produced it. Restores are numbered from 1.
#[derive(Clone, Copy, PartialEq, Debug)]
enum Directory {
    /// It has never served.
    Empty,
    /// It has served in the original cluster.
    Original { is_recorded: bool },
    /// A restore has written it, and it has met no quorum.
    Pending(u64),
    /// It has recorded a restore.
    Restored { restore: u64, has_run: bool },
    /// A restore has written it, and it has served without learning that restore's quorum.
    Numbered(u64),
    /// It has served after a restore, and has no record.
    Unrecorded(u64),
}

use Directory::{Empty, Numbered, Original, Pending, Restored, Unrecorded};

impl Directory {
    fn all() -> Vec<Self> {
        let mut all = vec![Empty, Original { is_recorded: false }, Original { is_recorded: true }];
        for restore in [1, 2] {
            all.extend([Pending(restore), Numbered(restore), Unrecorded(restore)]);
            all.extend([false, true].map(|has_run| Restored { restore, has_run }));
        }
        all
    }

    /// The truth that the comparison estimates: 0 for the original cluster, or the restore.
    fn lineage(self) -> Option<u64> {
        match self {
            Empty => None,
            Original { .. } => Some(0),
            Pending(restore) | Numbered(restore) | Unrecorded(restore) => Some(restore),
            Restored { restore, .. } => Some(restore),
        }
    }

    fn has_run(self) -> bool {
        !matches!(self, Empty | Pending(_) | Restored { has_run: false, .. })
    }

    /// The member's report. `has_peer_run` says whether its member list has the peer's client URLs.
    fn report(self, member: u64, has_peer_run: bool) -> History {
        let mut history = History { member, has_run: self.has_run(), ..Default::default() };
        for (id, has_run) in [(member, self.has_run()), (3 - member, has_peer_run)] {
            let list = if has_run { &mut history.started } else { &mut history.unstarted };
            list.push(id);
        }

        let number = |restore: u64, member: u64| 10 * restore + member;
        if let Pending(restore) | Numbered(restore) | Restored { restore, .. } = self {
            history.directory = number(restore, member);
        }
        if let Restored { restore, .. } = self {
            // Each member has met another quorum of the three voters.
            history.restore = vec![number(restore, 1), number(restore, member + 1)];
        }
        history.is_pending = matches!(self, Pending(_));
        history.is_original = self == Original { is_recorded: true };
        history
    }
}

/// Whether `own` has evidence against `other`, by the table in `docs/dev/formats/peer.md`. The
/// flags say whether each member has run in the history of the other's directory.
fn has_evidence(own: Directory, other: Directory, has_own_run: bool, has_other_run: bool) -> bool {
    match (own, other) {
        (Pending(_), _) => other.has_run() && has_own_run,
        (Restored { .. }, Restored { .. } | Original { is_recorded: true }) => true,
        (Restored { .. }, _) => other.has_run() && !has_other_run,
        _ => false,
    }
}

#[test]
fn only_directories_of_different_histories_are_kept_apart() {
    let mut apart = 0;
    for one in Directory::all() {
        for two in Directory::all() {
            for (has_one_run, has_two_run) in
                [(false, false), (false, true), (true, false), (true, true)]
            {
                let is_same = one.lineage() == two.lineage();
                // Within one history, the member lists tell the truth.
                if is_same && (has_one_run, has_two_run) != (one.has_run(), two.has_run()) {
                    continue;
                }
                let first = one.report(1, has_two_run);
                let second = two.report(2, has_one_run);

                let is_known = has_evidence(one, two, has_one_run, has_two_run)
                    || has_evidence(two, one, has_two_run, has_one_run);
                let expected = !is_same && is_known;
                assert_eq!(differ(&first, &second), expected, "{first:?} and {second:?}");
                assert_eq!(differ(&second, &first), expected, "{second:?} and {first:?}");
                apart += usize::from(expected);
            }
        }
    }
    assert!(apart > 100, "only {apart} pairs differ");
}

#[test]
fn directory_in_a_restores_quorum_belongs_to_it_whatever_the_member_list_says() {
    let restored = Restored { restore: 1, has_run: true };

    // The peer has not applied the member's client URLs yet.
    assert!(!differ(&Numbered(1).report(1, true), &restored.report(2, false)));
    // The member has run, and has returned to a copy of its restored directory.
    assert!(!differ(&Pending(1).report(1, false), &restored.report(2, true)));
}
