//! Disk faults: slow syncs, read errors, write errors and full disks.
//!
//! Invariant: synced data is never lost.

use std::io::ErrorKind;
use std::sync::atomic::Ordering;
use std::time::Duration;

use env::{Rng as _, SeededRng};
use simenv::{Fault, Operation};

use crate::sim::Sim;

/// Maximum free space on a nearly full disk, in bytes.
const FREE_BYTES_MAX: u64 = 200_000;
/// Maximum duration of read errors. They often stop before the member gives up retrying, but not
/// always.
const UNREADABLE_MAX_MILLIS: u64 = 8000;
/// Maximum time for which a disk stays full.
const FULL_MAX_MILLIS: u64 = 10_000;

/// Makes some syncs slow for a while.
pub(crate) fn slow(sim: &mut Sim, number: usize, rng: &mut SeededRng) {
    sim.injected.slow_disks += 1;
    let longest = [20, 500, 5000, 60_000][rng.below(4) as usize];
    let name = sim.machines[number].name();
    sim.kernel.trace(&name, format_args!("disk: syncs take up to {longest} ms"));
    let mut disk_rng = SeededRng::new(rng.next_u64());
    let disk = sim.machines[number].disk.clone();
    disk.set_fault(move |operation, _| {
        let is_slow = operation == Operation::Sync && disk_rng.below(4) == 0;
        is_slow.then(|| Fault::Slow(Duration::from_millis(disk_rng.below(longest))))
    });
    sim.kernel.after(Duration::from_millis(rng.below(10_000)), move |_| disk.clear_fault());
}

/// Makes every sync on all machines equally slow for a while.
pub(crate) fn slow_all(sim: &mut Sim, rng: &mut SeededRng) {
    let [delay, time] = [3000, 10_000].map(|most| Duration::from_millis(rng.below(most)));
    for number in 0..sim.machines.len() {
        sim.injected.slow_disks += 1;
        delay_syncs(sim, number, delay);
        let disk = sim.machines[number].disk.clone();
        sim.kernel.after(time, move |_| disk.clear_fault());
    }
}

/// Delays every sync of a file or directory, until the disk's fault is cleared.
pub(crate) fn delay_syncs(sim: &Sim, number: usize, delay: Duration) {
    let machine = &sim.machines[number];
    sim.kernel.trace(&machine.name(), format_args!("disk: every sync takes {delay:?}"));
    machine.disk.set_fault(move |operation, _| {
        matches!(operation, Operation::Sync | Operation::SyncDir).then_some(Fault::Slow(delay))
    });
}

/// Makes some of the member's reads fail for a while. Reads by the oracles are exempt.
fn unreadable(sim: &mut Sim, number: usize, rng: &mut SeededRng) {
    sim.injected.read_errors += 1;
    let name = sim.machines[number].name();
    sim.kernel.trace(&name, format_args!("disk: some reads fail"));
    let mut disk_rng = SeededRng::new(rng.next_u64());
    let disk = sim.machines[number].disk.clone();
    let spared = sim.oracles.is_reading();
    disk.set_fault(move |operation, _| {
        let fails = operation == Operation::Read
            && !spared.load(Ordering::Relaxed)
            && disk_rng.below(20) == 0;
        fails.then_some(Fault::Error(ErrorKind::Other))
    });
    let time = Duration::from_millis(rng.below(UNREADABLE_MAX_MILLIS));
    sim.machines[number].unreadable_until = sim.kernel.now() + time;
    sim.kernel.after(time, move |_| disk.clear_fault());
}

/// Injects a random kind of disk failure.
pub(crate) fn fail(sim: &mut Sim, number: usize, rng: &mut SeededRng) {
    match rng.below(6) {
        0 => unreadable(sim, number, rng),
        1 => full(sim, number, rng),
        2 => half(sim, number, rng),
        _ => fail_once(sim, number, rng),
    }
}

/// Fails a single change or sync. Later ones succeed.
fn fail_once(sim: &mut Sim, number: usize, rng: &mut SeededRng) {
    let changes = rng.below(40);
    let (kind, count) = if rng.below(2) == 0 {
        (ErrorKind::Other, &mut sim.injected.disk_errors)
    } else {
        (ErrorKind::StorageFull, &mut sim.injected.full_disks)
    };
    *count += 1;
    let name = sim.machines[number].name();
    let message = format_args!("disk: fails after {changes} changes: {kind}");
    sim.kernel.trace(&name, message);
    sim.machines[number].disk.fail_after(changes, kind);
}

/// Limits the disk's capacity for a while, including across restarts.
fn full(sim: &mut Sim, number: usize, rng: &mut SeededRng) {
    sim.injected.full_disks += 1;
    let disk = &sim.machines[number].disk;
    let room = rng.below(FREE_BYTES_MAX);
    disk.set_capacity(disk.used() + room);
    sim.kernel.trace(&sim.machines[number].name(), format_args!("is limited to {room} free bytes"));
    let time = Duration::from_millis(rng.below(FULL_MAX_MILLIS));
    sim.kernel.after(time, move |sim| sim.machines[number].disk.set_capacity(u64::MAX));
}

/// Fails one write halfway through.
fn half(sim: &mut Sim, number: usize, rng: &mut SeededRng) {
    sim.injected.half_writes += 1;
    let mut left = rng.below(40);
    let name = sim.machines[number].name();
    sim.kernel.trace(&name, format_args!("disk: partial write after {left} writes"));
    sim.machines[number].disk.set_fault(move |operation, _| {
        if operation != Operation::Write {
            return None;
        }
        let fails = left == 0;
        left = left.wrapping_sub(1);
        fails.then_some(Fault::Half(ErrorKind::Other))
    });
}
