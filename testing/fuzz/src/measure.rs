//! The process's CPU time and address space, read from `/proc`.

use std::time::Duration;

/// `/proc/self/stat` counts time in hundredths of a second on every Linux.
const TICK: Duration = Duration::from_millis(10);

/// The CPU time of all threads.
#[must_use]
pub fn cpu_time() -> Duration {
    let text = std::fs::read_to_string("/proc/self/stat").unwrap_or_default();
    // The process name, in parentheses, may contain any character.
    let fields = text.rsplit(')').next().unwrap_or_default().split_whitespace();
    let ticks: u32 = fields.skip(11).take(2).filter_map(|field| field.parse::<u32>().ok()).sum();
    TICK * ticks
}

/// The current and peak size of the address space, in bytes. Large allocations are mapped directly,
/// so they show up here.
#[must_use]
pub fn address_space() -> (u64, u64) {
    let text = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let of = |name: &str| {
        let line = text.lines().find_map(|line| line.strip_prefix(name));
        let number = line.and_then(|line| line.split_whitespace().next()?.parse::<u64>().ok());
        number.unwrap_or_default() << 10
    };
    (of("VmSize:"), of("VmPeak:"))
}
