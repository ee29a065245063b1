//! A run that uses too much memory fails, regardless of its other results.

use std::hint::black_box;

use sim::{Outcome, PEAK_MEMORY_MAX, bounded};

#[test]
fn peak_memory_above_the_ceiling_fails_the_run() {
    let hold = |bytes: u64| {
        let outcome = bounded(|| {
            // Allocated but never touched, so it uses no physical memory.
            let buffer = black_box(Vec::<u8>::with_capacity(bytes as usize));
            Outcome { seed: buffer.capacity() as u64, ..Outcome::default() }
        });
        assert!(outcome.peak_memory >= bytes);
        outcome.violations
    };
    assert!(hold(PEAK_MEMORY_MAX / 2).is_empty());
    assert_eq!(hold(PEAK_MEMORY_MAX + 1).len(), 1);
    // Freed memory does not count.
    for _ in 0..4 {
        assert!(hold(PEAK_MEMORY_MAX / 2).is_empty());
    }
}
