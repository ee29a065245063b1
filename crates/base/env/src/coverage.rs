//! Coverage points: rare code paths that tests must reach before they prove anything about them.
//!
//! Each such path calls [`cover!`](crate::cover). The macro generates code only with the cargo
//! feature `planted-bugs`, which simulator builds enable. A name that is in neither [`POINTS`] nor
//! [`RAFT_BRANCHES`] never compiles.
//!
//! Invariant: hit counts are per thread, and counting has no other effect.

#[cfg(any(test, feature = "planted-bugs"))]
mod active;
mod raft_branches;

#[cfg(any(test, feature = "planted-bugs"))]
pub use active::{reach, take, take_raft_branches};
pub use raft_branches::RAFT_BRANCHES;

/// The hit count of each of [`POINTS`].
pub type Reached = [u64; POINTS.len()];

/// Whether this build counts hits.
pub const ARE_COUNTED: bool = cfg!(any(test, feature = "planted-bugs"));

/// The coverage points that the simulator of whole members must reach, sorted.
pub const POINTS: [&str; 28] = [
    "apply ahead: a leader is elected",
    "apply ahead: the power is cut",
    "apply: the write buffer is full",
    "compaction: found unfinished at a start",
    "compaction: meets another long job",
    "compaction: the index is done in slices",
    "index: a leaf is split",
    "lease: a checkpoint is proposed",
    "lease: a checkpoint is reset by a renewal",
    "lease: expiry has a backlog",
    "quota: exceeded by an applied request",
    "quota: no room for a proposal",
    "quota: refused under the alarm",
    "raft: a follower's window is full",
    "raft: a leader change orphans a proposal",
    "raft: a lost proposal is repeated",
    "raft: a slow leader hands over",
    "raft: entries are read from the log",
    "raft: the leader's exit is noticed",
    "raft: too many bytes are not stored",
    "snapshot: installed during a compaction",
    "wal: zeros are written ahead",
    "watch: a response is split",
    "watch: a stream is full",
    "watch: batch size limit is reached",
    "watch: history is read in chunks",
    "watch: history is read through the key index",
    "watch: no room for a lagging watcher",
];

/// The index of a name in [`POINTS`]. The names in [`RAFT_BRANCHES`] are numbered after those.
///
/// # Panics
/// If the name is unknown. The macro calls this in a constant, so the panic is a compile error.
#[must_use]
pub const fn number(name: &str) -> usize {
    let mut at = 0;
    while at < POINTS.len() + RAFT_BRANCHES.len() {
        let point = if at < POINTS.len() { POINTS[at] } else { RAFT_BRANCHES[at - POINTS.len()] };
        if crate::fail::is_same(point.as_bytes(), name.as_bytes()) {
            return at;
        }
        at += 1;
    }
    panic!("unknown coverage point");
}

/// Returns zeros, because this build does not count hits.
#[cfg(not(any(test, feature = "planted-bugs")))]
#[must_use]
pub const fn take() -> Reached {
    [0; POINTS.len()]
}

/// Returns no names, because this build does not count hits.
#[cfg(not(any(test, feature = "planted-bugs")))]
#[must_use]
#[doc(hidden)]
pub const fn take_raft_branches() -> Vec<&'static str> {
    Vec::new()
}

/// Counts a hit of the named coverage point.
#[cfg(any(test, feature = "planted-bugs"))]
#[macro_export]
macro_rules! cover {
    ($name:literal) => {{
        const NUMBER: usize = $crate::coverage::number($name);
        $crate::coverage::reach(NUMBER);
    }};
}

/// Counts a hit of the named coverage point. This build does not count, so only the name is
/// checked.
#[cfg(not(any(test, feature = "planted-bugs")))]
#[macro_export]
macro_rules! cover {
    ($name:literal) => {{
        const _: usize = $crate::coverage::number($name);
    }};
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_sorted_and_map_to_their_index() {
        assert!(POINTS.is_sorted_by(|one, next| one < next));
        assert!(RAFT_BRANCHES.is_sorted_by(|one, next| one < next));
        for (at, name) in POINTS.iter().chain(RAFT_BRANCHES).enumerate() {
            assert_eq!(number(name), at);
        }
    }

    #[test]
    fn hit_counts_are_per_thread_and_reset_by_take() {
        crate::cover!("watch: a stream is full");
        std::thread::spawn(|| assert_eq!(take(), [0; POINTS.len()])).join().unwrap();
        let reached = take()[number("watch: a stream is full")];
        assert_eq!(reached, u64::from(ARE_COUNTED));
        assert_eq!(take(), [0; POINTS.len()]);
    }

    #[test]
    fn raft_branches_are_taken_apart_from_the_other_points() {
        crate::cover!("vote: granted");

        assert_eq!(take(), [0; POINTS.len()]);
        assert_eq!(take_raft_branches(), ["vote: granted"]);
        assert!(take_raft_branches().is_empty());
    }
}
