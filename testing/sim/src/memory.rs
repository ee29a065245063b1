//! Memory checks. Every queue is bounded, so a run's peak memory has a ceiling, and all of it must
//! be freed.
//!
//! Counts the thread's allocations, which cover the whole run: members, disks, clients and the
//! oracles' state.

use std::cell::Cell;

use crate::run::Outcome;

/// The ceiling in bytes: three times the highest peak of 300 seeds.
pub const PEAK_MEMORY_MAX: u64 = 2 << 30;

/// Bytes that may remain allocated besides the trace, for the rest of the outcome.
const LEAK_BYTES_MAX: i64 = 256 << 10;

thread_local! {
    /// The bytes that the run's finished threads allocated and did not free themselves.
    static OF_THREADS: Cell<i64> = const { Cell::new(0) };
}

/// Adds the balance of a thread that the run has joined. Values pass between the two.
pub(crate) fn add_thread(bytes: i64) {
    OF_THREADS.set(OF_THREADS.get() + bytes);
}

/// Executes a run, and adds a violation if it exceeds the ceiling or leaks memory.
pub fn bounded(run: impl FnOnce() -> Outcome) -> Outcome {
    let mut outcome = Outcome::default();
    OF_THREADS.set(0);
    let memory = allocation_counter::measure(|| outcome = run());
    let (peak_memory, leaked) =
        (memory.bytes_max, memory.bytes_current + OF_THREADS.get() - trace_bytes(&outcome.lines));
    outcome.peak_memory = peak_memory;
    if peak_memory > PEAK_MEMORY_MAX {
        let (peak_memory, limit) = (peak_memory >> 20, PEAK_MEMORY_MAX >> 20);
        outcome
            .violations
            .push(format!("peak memory is over the limit: {peak_memory} of {limit} MiB"));
    }
    if leaked > LEAK_BYTES_MAX {
        outcome.violations.push(format!("{} KiB of memory were never freed", leaked >> 10));
    }
    outcome
}

/// The heap size of the trace lines, in bytes.
#[allow(clippy::ptr_arg, reason = "the capacity is needed")]
fn trace_bytes(lines: &Vec<String>) -> i64 {
    let text: usize = lines.iter().map(String::capacity).sum();
    (text + lines.capacity() * size_of::<String>()) as i64
}
