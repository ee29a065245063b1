//! Memory checks. Every queue is bounded, so a run's peak memory has a ceiling, and all of it must
//! be freed.
//!
//! Counts the thread's allocations, which cover the whole run: members, disks, clients and the
//! oracles' state.

use crate::run::Outcome;

/// The ceiling in bytes: three times the highest peak of 300 seeds.
pub const HELD_MAX: u64 = 2 << 30;

/// Bytes that may remain allocated besides the trace, for the rest of the outcome.
const LEFT_MAX: i64 = 256 << 10;

/// Executes a run, and adds a violation if it exceeds the ceiling or leaks memory.
pub fn bounded(run: impl FnOnce() -> Outcome) -> Outcome {
    let mut outcome = Outcome::default();
    let memory = allocation_counter::measure(|| outcome = run());
    let (held, left) = (memory.bytes_max, memory.bytes_current - kept(&outcome.lines));
    outcome.held = held;
    if held > HELD_MAX {
        let (held, most) = (held >> 20, HELD_MAX >> 20);
        outcome.wrong.push(format!("too much memory at once: {held} of {most} MiB"));
    }
    if left > LEFT_MAX {
        outcome.wrong.push(format!("{} KiB of memory were never freed", left >> 10));
    }
    outcome
}

/// The heap size of the trace lines, in bytes.
#[allow(clippy::ptr_arg, reason = "its capacity counts")]
fn kept(lines: &Vec<String>) -> i64 {
    let text: usize = lines.iter().map(String::capacity).sum();
    (text + lines.capacity() * size_of::<String>()) as i64
}
