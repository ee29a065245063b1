//! The faults of a run with `--join`. Each step of a join is short, so crashes are aimed at them.

use std::time::Duration;

use super::REQUEST_TIMEOUT;
use crate::kernel::Kernel;
use crate::sim::{Exit, Sim};

/// Probabilities, in parts per million, for each write of a starting member and for each change.
const CRASH: u64 = 80_000;
const LATE_REQUEST: u64 = 60_000;
const LOST_RESPONSE: u64 = 80_000;
/// About the time from a change's request to its response.
const CHANGE_MICROS: u64 = 12_000;
/// The states of the join record, as its JSON names them.
const RECORDS: [&str; 5] = ["empty", "agreed", "joining", "joined", "restored"];
/// The longest that a member stays down after such a crash.
const DOWN_MAX: Duration = Duration::from_secs(1);

/// Whether a connection between two machines fails.
pub(super) fn is_cut(sim: &Sim, one: usize, other: usize) -> bool {
    sim.net.is_cut(one, other) || sim.net.is_cut(other, one)
}

fn happens(sim: &Sim, millionths: u64) -> bool {
    !sim.faults_stopped && sim.kernel.happens(millionths)
}

/// Kills a member or cuts its power, after `delay`, and soon starts it again.
pub(super) fn crash(kernel: &Kernel, number: usize, delay: Duration) {
    let how = if kernel.below(2) == 0 { Exit::Killed } else { Exit::PowerCut };
    kernel.after(delay, move |sim| {
        if !sim.faults_stopped {
            sim.terminate(number, how);
        }
    });
    kernel.after(delay + kernel.time_up_to(DOWN_MAX), move |sim| {
        if !sim.faults_stopped {
            sim.start(number, 0, 0);
        }
    });
}

/// May crash either side of a change while it is in flight. Returns the request's delay.
pub(super) fn on_change(sim: &Sim, change: &str, from: usize, to: usize) -> Duration {
    let kernel = &sim.kernel;
    for (number, side) in [(from, "joiner"), (to, "server")] {
        if happens(sim, CRASH) {
            kernel.event(&format!("join: crash of the {side} in {change}"));
            crash(kernel, number, Duration::from_micros(kernel.below(CHANGE_MICROS)));
        }
    }
    if !happens(sim, LATE_REQUEST) {
        return Duration::ZERO;
    }
    kernel.event("join: late request");
    REQUEST_TIMEOUT + kernel.time_up_to(REQUEST_TIMEOUT)
}

/// Whether the response to a change is lost.
pub(super) fn loses_response(sim: &Sim) -> bool {
    let is_lost = happens(sim, LOST_RESPONSE);
    if is_lost {
        sim.kernel.event("join: lost response");
    }
    is_lost
}

/// May crash a starting member during or just after the disk operations of its last step.
pub(crate) fn on_writes(sim: &Sim, number: usize) {
    let (kernel, machine) = (&sim.kernel, &sim.machines[number]);
    let nanos = machine.disk_until.since(kernel.now()).as_nanos() as u64;
    if let Some(joining) = machine.joining.as_ref().filter(|_| nanos > 0 && happens(sim, CRASH)) {
        let report = joining.report().unwrap_or_default();
        let record = RECORDS.iter().find(|name| report.contains(&format!("\"{name}\"")));
        kernel.event(&format!("join: crash with record {}", record.unwrap_or(&"none")));
        crash(kernel, number, Duration::from_nanos(kernel.below(nanos + nanos / 4)));
    }
}

/// Splits the machines into two random sides, sometimes in one direction only.
pub(super) fn partition(sim: &Sim) {
    sim.kernel.event("join: partition");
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
