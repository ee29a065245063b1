//! Spreads writers of one metric over several cache lines.

use std::cell::Cell;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

/// The number of shards of a counter.
pub const SHARDS: usize = 8;

static NEXT: AtomicUsize = AtomicUsize::new(0);

thread_local! {
    static THREAD_INDEX: Cell<usize> = Cell::new(NEXT.fetch_add(1, Ordering::Relaxed));
}

/// The calling thread's shard index, less than `count`.
pub fn current_shard(count: usize) -> usize {
    THREAD_INDEX.with(Cell::get) % count
}

/// A number padded to two cache lines, because processors fetch them in pairs.
#[derive(Default)]
#[repr(align(128))]
pub struct Padded(pub AtomicU64);

/// Atomically adds to an `f64` that is stored as its bits.
pub fn add_float(cell: &AtomicU64, value: f64) {
    let mut bits = cell.load(Ordering::Relaxed);
    loop {
        let sum = (f64::from_bits(bits) + value).to_bits();
        match cell.compare_exchange_weak(bits, sum, Ordering::Relaxed, Ordering::Relaxed) {
            Ok(_) => return,
            Err(found) => bits = found,
        }
    }
}
