//! Per-thread hit counts of the coverage points.

use std::cell::Cell;

use super::{POINTS, RAFT_BRANCHES, Reached};

const COUNTERS: usize = POINTS.len() + RAFT_BRANCHES.len();

thread_local! {
    static REACHED: [Cell<u64>; COUNTERS] = const { [const { Cell::new(0) }; COUNTERS] };
}

/// Counts a hit; called by [`cover!`](crate::cover).
pub fn reach(number: usize) {
    REACHED.with(|reached| reached[number].set(reached[number].get() + 1));
}

/// Returns this thread's hit counts of [`POINTS`] and resets them.
#[must_use]
pub fn take() -> Reached {
    REACHED.with(|reached| std::array::from_fn(|number| reached[number].take()))
}

/// Returns the names in [`RAFT_BRANCHES`] that this thread has reached since the last call.
#[must_use]
#[doc(hidden)]
pub fn take_raft_branches() -> Vec<&'static str> {
    let mut names = Vec::new();
    REACHED.with(|reached| {
        for (name, hits) in RAFT_BRANCHES.iter().zip(&reached[POINTS.len()..]) {
            if hits.take() > 0 {
                names.push(*name);
            }
        }
    });
    names
}
