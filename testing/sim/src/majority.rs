//! Restores only a majority, which must then serve while the other members stay broken.
//!
//! Invariant: fewer than half of the members stay broken.

use std::time::Duration;

use env::{Rng as _, SeededRng};

use crate::members::Role;
use crate::nemesis::{restart_down_members, stop_injecting};
use crate::network::NetworkFaults;
use crate::sim::{Exit, Sim};

/// Longer than a majority needs to start serving.
const PAUSE: Duration = Duration::from_secs(3600);

/// Restores a majority. Returns false if the cluster cannot spare the members that would stay
/// broken.
pub(crate) fn restore(sim: &mut Sim) -> bool {
    let mut rng = sim.kernel.rng();
    let Some(broken) = choose(sim, &mut rng) else { return false };
    sim.kernel.trace("all", format_args!("except {broken:?} are restored"));
    sim.injected.majority_recoveries += 1;
    stop_injecting(sim);
    sim.net.restore_links();
    sim.net.set_faults(NetworkFaults::default());
    for number in &broken {
        leave_broken(sim, *number, &mut rng);
    }
    sim.broken = broken;
    sim.net.reconnect();
    let now = sim.kernel.now();
    for number in 0..sim.machines.len() {
        if !sim.broken.contains(&number) {
            sim.machines[number].clear_faults(now);
        }
    }
    restart_down_members(sim);
    true
}

/// Chooses the members that stay broken: those with wiped or corrupted files, plus random others.
fn choose(sim: &Sim, rng: &mut SeededRng) -> Option<Vec<usize>> {
    let members = sim.hosts().len();
    let most = members.saturating_sub(1) / 2;
    let mut broken: Vec<usize> = sim.wiped.iter().copied().chain(sim.oracles.corrupted).collect();
    broken.extend(sim.joins.victim);
    // A first start needs more than a majority.
    if sim.machines.iter().any(|machine| machine.role == Role::Member && !machine.has_run) {
        return None;
    }
    let count = 1 + rng.below(most.max(1) as u64) as usize;
    while broken.len() < count {
        let number = rng.below(members as u64) as usize;
        if !broken.contains(&number) {
            broken.push(number);
        }
    }
    (broken.len() <= most).then_some(broken)
}

/// Makes a member unreachable for both peers and clients.
fn leave_broken(sim: &mut Sim, number: usize, rng: &mut SeededRng) {
    let (members, kind) = (sim.machines.len(), rng.below(4));
    match kind {
        0 => sim.terminate(number, Exit::Killed),
        1 => sim.pause(number, PAUSE),
        // The member receives nothing but can still send.
        2 => (0..members).for_each(|other| sim.net.cut(other, number)),
        _ => {
            for other in 0..members {
                sim.net.cut(other, number);
                sim.net.cut(number, other);
            }
        }
    }
    sim.servers.unregister(number);
}

/// Makes the broken members that are still running reachable for clients again.
pub(crate) fn reregister_broken(sim: &mut Sim) {
    for number in std::mem::take(&mut sim.broken) {
        let machine = &sim.machines[number];
        if let Some(running) = machine.running() {
            sim.servers.register(machine, &running.node());
        }
    }
}
