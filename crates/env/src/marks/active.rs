//! Per-thread hit counts of the coverage marks.

use std::cell::Cell;

use super::{MARKS, Reached};

thread_local! {
    static REACHED: [Cell<u64>; MARKS.len()] = const { [const { Cell::new(0) }; MARKS.len()] };
}

/// Counts a hit; called by [`cover!`](crate::cover).
pub fn reach(number: usize) {
    REACHED.with(|reached| reached[number].set(reached[number].get() + 1));
}

/// Returns this thread's hit counts and resets them.
#[must_use]
pub fn take() -> Reached {
    REACHED.with(|reached| reached.each_ref().map(|count| count.replace(0)))
}
