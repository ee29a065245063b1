//! Keeps apart the raft histories that share a cluster ID (`docs/dev/formats/peer.md`).
//!
//! A restore with the original token keeps all IDs, and starts again at term 1, so raft would let any
//! old directory overwrite it. Members therefore exchange a [`History`] before any raft message.
//! This file compares two of them, [`Fence`] decides for one member, and [`Record`] is what it stores.
//!
//! Each restored directory draws a random number. A restore is identified by the numbers of a quorum
//! of such directories. Any two quorums intersect, so its members need not agree on one.
//!
//! A quorum that starts on old copies of its directories also begins another history, and nothing
//! records that. It shows in the [`Terms`] of the committed entries.
//!
//! Invariant: a missing record alone never separates two members.

#[cfg(test)]
mod differ_test;
mod fence;
#[cfg(test)]
mod fence_test;
mod record;
mod resync;
mod terms;

pub use fence::{Fence, Local, Removal, Response, Start};
pub use proto::oxetcd::v1::History;
pub use record::Record;
pub use resync::Resync;
pub use terms::Terms;

/// Whether the member list of `history` has `member`.
fn lists(history: &History, member: u64) -> bool {
    history.started.contains(&member) || history.unstarted.contains(&member)
}

/// Whether two directories are known to belong to different histories, for either reason.
fn are_apart(one: &History, other: &History) -> bool {
    differ(one, other) || conflict(one, other)
}

/// Whether two members of one cluster have committed different entries, which no restore explains.
///
/// Members that do not list each other are left to the checks for removed and wiped members. A sole
/// member that has bootstrapped a second time must receive its old leader's heartbeat, and exit.
fn conflict(one: &History, other: &History) -> bool {
    lists(one, other.member)
        && lists(other, one.member)
        && terms::contradict(&one.terms, &other.terms)
        && !differ(one, other)
}

/// Whether a restore is known to lie between two directories.
fn differ(one: &History, other: &History) -> bool {
    excludes(one, other) || excludes(other, one)
}

/// Whether what `own` knows of its restore proves that `other` is not part of it.
fn excludes(own: &History, other: &History) -> bool {
    if own.is_pending {
        // This directory is new. If its member has already run in the other history, the restore
        // came after that history began.
        return other.has_run
            && !other.unstarted.contains(&own.member)
            && !other.restore.contains(&own.directory);
    }

    // Without a recorded restore, `own` has no evidence. A pending peer judges for itself.
    if own.restore.is_empty() || other.is_pending || own.restore.contains(&other.directory) {
        return false;
    }
    if !other.restore.is_empty() {
        return !share_restore(own, other);
    }

    // A restore clears the client URLs. A member that has run, but not since then, ran before it.
    other.is_original || (other.has_run && !own.started.contains(&other.member))
}

fn share_restore(one: &History, other: &History) -> bool {
    one.restore.iter().any(|directory| other.restore.contains(directory))
}
