//! The faults of a run with `--join`. Each step of a join is short, so crashes are aimed at them.

use std::sync::atomic::Ordering;
use std::time::Duration;

use env::Monotonic;

use super::{REQUEST_TIMEOUT, Shared};
use crate::kernel::Kernel;
use crate::sim::{Exit, Sim};

/// Probabilities, in parts per million, for each write of a starting member and for each change.
const CRASH: u64 = 80_000;
const LATE_REQUEST: u64 = 60_000;
const LOST_RESPONSE: u64 = 80_000;
/// About the time from a change's request to its response.
const CHANGE_MICROS: u64 = 12_000;
/// The states of the join record, as its JSON names them.
const RECORDS: [&str; 4] = ["empty", "agreed", "joining", "joined"];

/// Whether a connection between two machines fails.
pub(super) fn is_cut(sim: &Sim, one: usize, other: usize) -> bool {
    sim.net.is_cut(one, other) || sim.net.is_cut(other, one)
}

fn happens(shared: &Shared, millionths: u64) -> bool {
    shared.has_faults.load(Ordering::Relaxed) && shared.kernel.happens(millionths)
}

/// Kills a member or cuts its power, after `delay`.
pub(super) fn crash(kernel: &Kernel, number: usize, delay: Duration) {
    let how = if kernel.below(2) == 0 { Exit::Killed } else { Exit::PowerCut };
    kernel.after(delay, move |sim| sim.terminate(number, how));
}

/// May crash either side of a change while it is in flight. Returns the request's delay.
pub(super) fn on_change(shared: &Shared, change: &str, from: usize, to: usize) -> Duration {
    let kernel = &shared.kernel;
    for (number, side) in [(from, "joiner"), (to, "server")] {
        if happens(shared, CRASH) {
            shared.count(&format!("crashes: {side} in {change}"));
            crash(kernel, number, Duration::from_micros(kernel.below(CHANGE_MICROS)));
        }
    }
    if !happens(shared, LATE_REQUEST) {
        return Duration::ZERO;
    }
    shared.count("late requests");
    REQUEST_TIMEOUT + kernel.time_up_to(REQUEST_TIMEOUT)
}

/// Whether the response to a change is lost.
pub(super) fn loses_response(shared: &Shared) -> bool {
    let is_lost = happens(shared, LOST_RESPONSE);
    if is_lost {
        shared.count("lost responses");
    }
    is_lost
}

/// May crash each starting member during or just after the disk operations that it has begun since
/// the last call. `seen` has the time at which each machine's earlier ones finish.
pub(super) fn on_writes(sim: &Sim, shared: &Shared, seen: &mut [Monotonic]) {
    let (kernel, now) = (&sim.kernel, sim.kernel.now());
    for (machine, seen) in sim.machines.iter().zip(seen) {
        let until = machine.disk_until;
        if until <= now || std::mem::replace(seen, until) == until || !happens(shared, CRASH) {
            continue;
        }
        let report = machine.joining.as_ref().and_then(|it| it.report()).unwrap_or_default();
        let record = RECORDS.iter().find(|name| report.contains(&format!("\"{name}\"")));
        shared.count(&format!("crashes: start with record {}", record.unwrap_or(&"none")));
        let nanos = until.since(now).as_nanos() as u64;
        crash(kernel, machine.number, Duration::from_nanos(kernel.below(nanos + nanos / 4)));
    }
}

/// Splits the machines into two random sides, sometimes in one direction only.
pub(super) fn partition(sim: &Sim) {
    let count = sim.machines.len();
    let (sides, is_one_way) = (sim.kernel.below(1 << count), sim.kernel.below(4) == 0);
    sim.kernel.trace("network", format_args!("splits into {sides:b}, one way: {is_one_way}"));
    for one in (0..count).filter(|one| sides >> one & 1 == 1) {
        for other in (0..count).filter(|other| sides >> other & 1 == 0) {
            sim.net.cut(one, other);
            if !is_one_way {
                sim.net.cut(other, one);
            }
        }
    }
}
