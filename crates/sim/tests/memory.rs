//! A run that uses too much memory fails, regardless of its other results.

use std::hint::black_box;

use sim::{HELD_MAX, Outcome, bounded};

#[test]
fn what_a_run_holds_at_once_has_a_ceiling() {
    let hold = |bytes: u64| {
        let outcome = bounded(|| {
            // Allocated but never touched, so it uses no physical memory.
            let held = black_box(Vec::<u8>::with_capacity(bytes as usize));
            Outcome { seed: held.capacity() as u64, ..Outcome::default() }
        });
        assert!(outcome.held >= bytes);
        outcome.wrong
    };
    assert!(hold(HELD_MAX / 2).is_empty());
    assert_eq!(hold(HELD_MAX + 1).len(), 1);
    // Freed memory does not count.
    for _ in 0..4 {
        assert!(hold(HELD_MAX / 2).is_empty());
    }
}
