//! Faults that hit all members at once, as on shared storage or a shared host, with checks of the
//! progress during them. No member is better off than another, so no safeguard may act.

use std::time::Duration;

use env::{Rng as _, SeededRng};
use node::stepped::Worker;

use crate::disks;
use crate::load::{
    Load, REQUEST_INTERVAL, SERVE_TIMEOUT, grant_lease, has_lease, nodes, wait_until_all_serve,
};
use crate::plan::{ELECTION, Plan};
use crate::sim::Sim;

/// Longer than the election timeout.
const SLOW_SYNC: Duration = Duration::from_millis(1200);
/// How many syncs a period of slow syncs lasts.
const SLOW_SYNCS: u32 = 10;
/// Longer than the lease's TTL, and shorter than the request timeout.
const PAUSE: Duration = Duration::from_secs(5);
/// A fault of every member.
#[derive(Clone, Copy, Debug)]
enum SharedFault {
    /// Every sync takes this long.
    SlowSyncs(Duration),
    /// The processes are frozen.
    Freeze,
    /// One thread of each process hangs.
    Hang(Worker),
}

/// Checks one random fault on a cluster that has converged.
pub(crate) fn run(sim: &mut Sim, plan: &Plan, rng: &mut SeededRng) -> Option<()> {
    // A seed's small limits can add syncs to a request, so single requests may time out.
    let checked = match rng.below(6) {
        0 if plan.flags.pre_vote => elects_with_slow_syncs(sim, SLOW_SYNC),
        1 => survives(sim, SharedFault::Freeze).map(drop),
        2 => {
            let worker = [Worker::Log, Worker::Apply, Worker::Commit][rng.below(3) as usize];
            survives(sim, SharedFault::Hang(worker)).map(drop)
        }
        _ => survives(sim, SharedFault::SlowSyncs(SLOW_SYNC)).map(drop),
    };
    if let Err(violation) = checked.and_then(|()| wait_until_all_serve(sim)) {
        sim.oracles.report(violation);
    }
    (!sim.oracles.has_violations()).then_some(())
}

/// Checks that the leader and a renewed lease survive a fault, and that writes continue if the
/// fault permits any. Returns the errors of all requests.
fn survives(sim: &mut Sim, fault: SharedFault) -> Result<Vec<String>, String> {
    wait_until_all_serve(sim)?;
    let node = nodes(sim).swap_remove(0);
    let (had_lease, term, load) = (grant_lease(sim, &node), node.term(), Load::default());
    for number in 0..sim.machines.len() {
        match fault {
            SharedFault::SlowSyncs(time) => disks::delay_syncs(sim, number, time),
            SharedFault::Freeze => sim.pause(number, PAUSE),
            SharedFault::Hang(worker) => sim.pause_part(number, worker, PAUSE),
        }
    }
    match fault {
        SharedFault::SlowSyncs(time) => load.run(sim, time * SLOW_SYNCS),
        // Requests run on the caller's task, which the freeze would not stop.
        SharedFault::Freeze => _ = sim.run_until(sim.kernel.now() + PAUSE, |_| false),
        SharedFault::Hang(_) => load.run(sim, PAUSE - REQUEST_INTERVAL),
    }
    let can_write = matches!(fault, SharedFault::SlowSyncs(_) | SharedFault::Hang(Worker::Commit));
    let is_stuck = can_write && load.outcomes().writes == 0;
    sim.machines.iter().for_each(|machine| machine.disk.clear_fault());
    load.run(sim, 3 * ELECTION);
    let has_lost_lease = had_lease && !has_lease(&node);
    load.finish(sim);
    let violation = if node.term() != term {
        "an election"
    } else if is_stuck {
        "no write"
    } else if has_lost_lease {
        "a renewed lease expires"
    } else {
        return Ok(std::mem::take(&mut load.outcomes().errors));
    };
    Err(format!("{violation} during {fault:?} on all members"))
}

/// Checks that a cluster without a leader elects one and writes while every sync takes `time`.
fn elects_with_slow_syncs(sim: &mut Sim, time: Duration) -> Result<(), String> {
    wait_until_all_serve(sim)?;
    let all = 0..sim.machines.len();
    for number in all.clone() {
        all.clone().for_each(|other| sim.net.cut(number, other));
    }
    sim.run_until(sim.kernel.now() + 3 * ELECTION, |_| false);
    all.for_each(|number| disks::delay_syncs(sim, number, time));
    sim.net.restore_links();
    sim.net.reconnect();
    let (load, end) = (Load::default(), sim.kernel.now() + SERVE_TIMEOUT);
    while load.outcomes().writes == 0 {
        load.run(sim, REQUEST_INTERVAL);
        // With a small `--backend-batch-limit`, slow members apply only a few entries a second.
        // Writes at a higher rate would all time out in their own backlog.
        load.finish(sim);

        if sim.kernel.now() >= end || sim.oracles.has_violations() {
            return Err(format!("no leader serves while every sync takes {time:?}"));
        }
    }
    sim.machines.iter().for_each(|machine| machine.disk.clear_fault());
    Ok(())
}

#[cfg(test)]
#[path = "shared_faults_test.rs"]
mod tests;
