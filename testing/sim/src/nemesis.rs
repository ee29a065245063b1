//! The nemesis: injects the scheduled faults, and later clears them.
//!
//! Invariant: synced data is never lost, except on one member, so that after the faults stop every
//! other member continues from its own files.

use std::time::Duration;

use env::{Clock as _, Monotonic, Rng as _, SeededRng, WallTime};
use node::stepped::Worker;
use proto::etcdserverpb::{DefragmentRequest, MoveLeaderRequest};
use service::Service as _;
use types::Index;

use crate::backups;
use crate::clients::login::{ROOT, log_in};
use crate::corruption;
use crate::disks;
use crate::faults::{FaultEvent, FaultKind, Faults};
use crate::joining;
use crate::leaders;
use crate::majority;
use crate::members::{self, Role};
use crate::network::NetworkFaults;
use crate::rollback;
use crate::settings;
use crate::shortage;
use crate::sim::{Exit, Sim};
use crate::versions;
use crate::wipes;

/// The interval at which down members are restarted once faults have stopped.
const RESTART_INTERVAL: Duration = Duration::from_millis(500);

/// One in this many faults comes with one of the backup's store.
const STORE_FAULT_ODDS: u64 = 20;
/// The same for a shortage of disk space, in the seeds whose disks fail.
const SHORTAGE_ODDS: u64 = 30;

const HOUR_NANOS: u64 = 3_600_000_000_000;

/// Schedules the faults. They are injected until [`stop_faults`].
pub fn begin(sim: &mut Sim, faults: Faults, schedule: &[FaultEvent]) {
    sim.keeps_durable_offsets = faults.corrupt > 0;
    sim.net.set_faults(faults.baseline_network());
    for event in schedule.iter().copied() {
        sim.kernel.at(Monotonic(0) + event.at, move |sim| run_event(sim, faults, event));
    }
}

fn run_event(sim: &mut Sim, faults: Faults, event: FaultEvent) {
    if sim.faults_stopped {
        return;
    }
    let mut rng = SeededRng::new(event.seed);
    sim.update_roles();
    for number in 0..sim.machines.len() {
        if sim.machines[number].is_down() && event.starts >> number & 1 == 1 {
            start(sim, number, faults, &mut rng);
        }
    }
    if let Some(kind) = event.kind {
        // A schedule may run with fewer machines than it was generated for.
        inject(sim, kind, event.number % sim.hosts().len(), faults, &mut rng);
    }
    if rng.below(STORE_FAULT_ODDS) == 0 {
        backups::inject_fault(sim, &mut rng);
    }
    if faults.error > 0 && rng.below(SHORTAGE_ODDS) == 0 {
        shortage::inject(sim, &mut rng);
    }
}

/// Starts a member, with random flags, clock drift and offset if these are enabled.
pub fn start(sim: &mut Sim, number: usize, faults: Faults, rng: &mut SeededRng) {
    let drift = if faults.drift { rng.below(200_001) as i64 - 100_000 } else { 0 };
    sim.injected.drifts += u64::from(drift != 0 && sim.machines[number].is_down());
    let hour = HOUR_NANOS;
    let wall = if faults.wall { rng.below(2 * hour) as i64 - hour as i64 } else { 0 };
    settings::change(sim, number);
    sim.start(number, drift, wall);
}

fn inject(sim: &mut Sim, kind: FaultKind, number: usize, faults: Faults, rng: &mut SeededRng) {
    match kind {
        FaultKind::Kill => sim.terminate(number, Exit::Killed),
        FaultKind::Power => sim.terminate(number, Exit::PowerCut),
        FaultKind::PowerAll => {
            sim.injected.power_all += 1;
            (0..sim.machines.len()).for_each(|number| sim.terminate(number, Exit::PowerCut));
        }
        FaultKind::KillInStart => {
            sim.terminate(number, Exit::Killed);
            start(sim, number, faults, rng);
            let how = if rng.below(2) == 0 { Exit::Killed } else { Exit::PowerCut };
            let wait = Duration::from_micros(rng.below(30_000));
            sim.kernel.after(wait, move |sim| {
                if !sim.faults_stopped {
                    sim.terminate(number, how);
                }
            });
        }
        FaultKind::Stall => {
            sim.injected.stalls += 1;
            let scale = [10, 1000, 15_000, 60_000][rng.below(4) as usize];
            let time = Duration::from_millis(1 + rng.below(scale));
            let leader = sim.servers.all().into_iter().find(|one| one.node.raft().is_leader);
            match (rng.below(3), leader) {
                (0, _) => sim.pause(number, time),
                (1, Some(leader)) => sim.pause_part(leader.number, Worker::Raft, time),
                _ => sim.pause_part(number, Worker::ALL[rng.below(5) as usize], time),
            }
        }
        FaultKind::Cut => cut(sim, number, rng),
        FaultKind::NetworkFaults => {
            sim.injected.bad_networks += 1;
            let network_faults = network_faults(rng);
            sim.kernel.trace("network", format_args!("{network_faults:?}"));
            sim.net.set_faults(network_faults);
            sim.kernel.after(Duration::from_millis(rng.below(15_000)), move |sim| {
                if !sim.faults_stopped {
                    sim.net.set_faults(faults.baseline_network());
                }
            });
        }
        FaultKind::Slow if rng.below(8) == 0 => disks::slow_all(sim, rng),
        FaultKind::Slow => disks::slow(sim, number, rng),
        FaultKind::Error => disks::fail(sim, number, rng),
        FaultKind::Maintenance if rng.below(2) == 0 => defragment(sim, number),
        FaultKind::Maintenance => move_leader(sim, number),
        FaultKind::Leader => leaders::inject(sim, rng),
        FaultKind::Members => members::change(sim, rng),
        // Skipped with membership changes, because new members would need a starting version.
        FaultKind::Version if faults.members == 0 => versions::change(sim, number, rng),
        FaultKind::Version => {}
        FaultKind::Stop => sim.stop(number),
        FaultKind::Jump => jump(sim, number, rng),
        FaultKind::Wipe if sim.machines[number].joining.is_some() => joining::wipe_one(sim, number),
        FaultKind::Wipe if faults.members == 0 => wipes::inject(sim, number),
        FaultKind::Wipe => {}
        FaultKind::Corrupt => corrupt(sim, number, rng),
    }
}

/// Corrupts a file or rolls the disk back, always on the same member. The others form a majority
/// without it.
fn corrupt(sim: &mut Sim, number: usize, rng: &mut SeededRng) {
    if !sim.hosts().iter().all(|machine| machine.is_past_bootstrap) {
        return;
    }
    let number = *sim.oracles.corrupted.get_or_insert(number);
    if rng.below(3) == 0 {
        return rollback::inject(sim, number, rng);
    }
    let machine = &mut sim.machines[number];
    let (disk, paths) = (&machine.disk, &machine.options.paths);
    if let Some(message) = corruption::corrupt(disk, paths, &mut machine.corrupted, rng) {
        sim.injected.corruptions += 1;
        sim.kernel.trace(&machine.name(), format_args!("is corrupted: {message}"));
        // The database may have lost its newest transaction, which is still in the WAL.
        machine.closed = machine.closed.map(|(done, _)| (done, Index(0)));
    }
}

/// Makes a wall clock jump by five minutes to an hour, or to ten days.
fn jump(sim: &mut Sim, number: usize, rng: &mut SeededRng) {
    let machine = &sim.machines[number];
    if machine.running().is_none() {
        return;
    }
    sim.injected.jumps += 1;
    let most = HOUR_NANOS * [1, 240][rng.below(2) as usize];
    let off = rng.below(2 * most) as i64 - most as i64;
    // The backup takes a smaller step soon after a start for a correction.
    let off = off + off.signum() * HOUR_NANOS as i64 / 12;
    sim.kernel.trace(&machine.name(), format_args!("wall clock jumps by {off} ns"));
    let wall = WallTime(machine.clock.wall().0.saturating_add_signed(off));
    machine.clock.set_wall(wall);
}

fn defragment(sim: &mut Sim, number: usize) {
    let Some(handle) = sim.servers.get(number) else { return };
    sim.injected.defragmentations += 1;
    let kernel = sim.kernel.clone();
    sim.spawn(Box::pin(async move {
        let caller = log_in(&handle.server, ROOT).await;
        let done = handle.server.defragment(&caller, DefragmentRequest {}).await;
        let result = if done.is_ok() { "is defragmented" } else { "is not defragmented" };
        kernel.trace(&format!("m{}", handle.number + 1), format_args!("{result}"));
    }));
}

/// Transfers leadership to a member.
fn move_leader(sim: &mut Sim, number: usize) {
    let all = sim.servers.all();
    let leader = all.iter().find(|handle| handle.node.raft().is_leader);
    let target = all.iter().find(|handle| handle.number == number);
    let (Some(leader), Some(target)) = (leader.cloned(), target) else { return };
    sim.injected.moves += 1;
    let request = MoveLeaderRequest { target_id: target.node.member_id().get() };
    sim.kernel.trace(&format!("m{}", number + 1), format_args!("is the leader transfer target"));
    sim.spawn(Box::pin(async move {
        // The transfer may fail.
        let caller = log_in(&leader.server, ROOT).await;
        let _ = leader.server.move_leader(&caller, request).await;
    }));
}

fn network_faults(rng: &mut SeededRng) -> NetworkFaults {
    let mut chance = |limit: u64| if rng.below(2) == 0 { 0 } else { rng.below(limit) };
    NetworkFaults {
        drop: chance(300_000),
        duplicate: chance(200_000),
        reorder: chance(300_000),
        delay: chance(200_000),
        delay_max: Duration::from_millis(1 + chance(30_000)),
        interrupt: chance(700_000),
    }
}

fn cut(sim: &mut Sim, number: usize, rng: &mut SeededRng) {
    let members = sim.machines.len();
    sim.injected.cuts += 1;
    let other = rng.below(sim.hosts().len() as u64) as usize;
    let net = &sim.net;
    match rng.below(5) {
        0 => {
            sim.kernel.trace("network", format_args!("m{} > m{} is cut", number + 1, other + 1));
            net.cut(number, other);
        }
        1 => {
            sim.kernel.trace("network", format_args!("m{} receives nothing", number + 1));
            (0..members).for_each(|other| net.cut(other, number));
        }
        2 => {
            sim.kernel.trace("network", format_args!("m{} is isolated", number + 1));
            for other in 0..members {
                net.cut(other, number);
                net.cut(number, other);
            }
        }
        kind => {
            let side = rng.next_u64();
            // One member may remain connected to both sides.
            let bridge = (kind == 3).then_some(number);
            let message = format_args!("is split, {:b}, bridge {bridge:?}", side % (1 << members));
            sim.kernel.trace("network", message);
            let is_left = |number: usize| side >> number & 1 == 0;
            for one in (0..members).filter(|one| Some(*one) != bridge) {
                let others = (0..members).filter(|other| Some(*other) != bridge);
                for other in others.filter(|other| is_left(one) != is_left(*other)) {
                    net.cut(one, other);
                }
            }
        }
    }
    sim.kernel.after(Duration::from_millis(rng.below(20_000)), |sim| {
        // Links that stay cut while a majority is restored must not be restored here.
        if !sim.faults_stopped {
            sim.kernel.trace("network", format_args!("is restored"));
            sim.net.restore_links();
        }
    });
}

/// Injects no further fault, and repairs the backup's store.
pub(crate) fn stop_injecting(sim: &mut Sim) {
    sim.faults_stopped = true;
    rollback::undo(sim);
    sim.bucket.iter().for_each(|bucket| bucket.clear_fault());
}

/// Clears all faults and starts every member that is down, except a wiped one, whose data cannot be
/// restored.
pub fn stop_faults(sim: &mut Sim) {
    sim.kernel.trace("all", format_args!("faults stop"));
    stop_injecting(sim);
    majority::reregister_broken(sim);
    sim.net.restore_links();
    sim.net.reconnect();
    sim.net.set_faults(NetworkFaults::default());
    for number in sim.wiped.clone() {
        sim.terminate(number, Exit::Killed);
        sim.machines[number].role = Role::Removed;
    }
    if let Some(number) = sim.oracles.corrupted {
        // Restart it, because WAL corruption is detected at start-up.
        sim.terminate(number, Exit::Killed);
    }
    let now = sim.kernel.now();
    sim.machines.iter_mut().for_each(|machine| machine.clear_faults(now));
    restart_down_members(sim);
}

/// Periodically starts every member that is down and not deliberately left broken.
pub(crate) fn restart_down_members(sim: &mut Sim) {
    sim.update_roles();
    for number in 0..sim.machines.len() {
        if !sim.broken.contains(&number) {
            sim.start(number, 0, 0);
        }
    }
    sim.kernel.after(RESTART_INTERVAL, restart_down_members);
}
