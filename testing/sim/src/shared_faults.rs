//! Faults that hit all members at once, as on shared storage or a shared host, with checks of the
//! progress during them. No member is better off than another, so no safeguard may act.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use env::{Rng as _, SeededRng};
use node::Node;
use node::stepped::Worker;
use proto::error::Status;
use proto::etcdserverpb::{self as pb, InternalRaftRequest};
use types::LeaseId;

use crate::disks;
use crate::members::Role;
use crate::plan::{ELECTION, Plan};
use crate::sim::Sim;

/// The interval between two requests of one kind to one member.
const REQUEST_INTERVAL: Duration = Duration::from_millis(700);
/// Longer than the election timeout.
const SLOW_SYNC: Duration = Duration::from_millis(1200);
/// How many syncs a period of slow syncs lasts.
const SLOW_SYNCS: u32 = 10;
/// Longer than the lease's TTL, and shorter than the request timeout.
const PAUSE: Duration = Duration::from_secs(5);
/// A lease that one client keeps alive.
const LEASE: LeaseId = LeaseId(i64::MAX - 7);
const LEASE_TTL: i64 = 3;
/// How long the members may take to elect a leader and serve.
const SERVE_TIMEOUT: Duration = Duration::from_secs(90);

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

/// The outcomes of a [`Load`]'s requests.
#[derive(Default)]
struct Outcomes {
    pending: usize,
    writes: usize,
    errors: Vec<String>,
}

/// Writes, reads and lease requests through every member.
#[derive(Clone, Default)]
struct Load {
    outcomes: Arc<Mutex<Outcomes>>,
    is_renewing: Arc<AtomicBool>,
}

impl Load {
    fn outcomes(&self) -> MutexGuard<'_, Outcomes> {
        self.outcomes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn send(
        &self,
        sim: &mut Sim,
        name: &'static str,
        request: impl Future<Output = Result<(), Status>> + Send + 'static,
    ) {
        let load = self.clone();
        load.outcomes().pending += 1;
        sim.spawn(Box::pin(async move {
            let result = request.await;
            let mut outcomes = load.outcomes();
            outcomes.pending -= 1;
            outcomes.errors.extend(result.err().map(|error| format!("{name}: {error}")));
        }));
    }

    fn send_each_kind(&self, sim: &mut Sim, member: &Node) {
        let (node, load) = (member.clone(), self.clone());
        self.send(sim, "write", async move {
            // Unlike a put, this also works over the quota.
            let delete = pb::DeleteRangeRequest { key: "shared".into(), ..Default::default() };
            let request = InternalRaftRequest { delete_range: Some(delete), ..Default::default() };
            node.propose_as_root(request).await.map(|_| load.outcomes().writes += 1)
        });
        let node = member.clone();
        self.send(sim, "read", async move { node.linearize().await });
        let node = member.clone();
        self.send(sim, "time to live", async move {
            let request = pb::LeaseTimeToLiveRequest { id: LEASE.get(), keys: false };
            node.leases().time_to_live(request, &|_| Ok(())).await.map(drop)
        });
        // A keep-alive stream waits for one renewal before it starts the next.
        if has_lease(member) && !self.is_renewing.swap(true, Ordering::Relaxed) {
            let (node, is_renewing) = (member.clone(), Arc::clone(&self.is_renewing));
            self.send(sim, "renewal", async move {
                let renewed = node.leases().renew(LEASE, &|_| Ok(())).await;
                is_renewing.store(false, Ordering::Relaxed);
                renewed.map(drop)
            });
        }
    }

    /// Sends requests for `time`.
    fn run(&self, sim: &mut Sim, time: Duration) {
        for _ in 0..time.as_millis().div_ceil(REQUEST_INTERVAL.as_millis()) {
            nodes(sim).iter().for_each(|node| self.send_each_kind(sim, node));
            sim.run_until(sim.kernel.now() + REQUEST_INTERVAL, |_| false);
        }
    }

    fn finish(&self, sim: &mut Sim) {
        sim.run_until(sim.kernel.now() + SERVE_TIMEOUT, |_| self.outcomes().pending == 0);
    }
}

fn nodes(sim: &Sim) -> Vec<Node> {
    let members = sim.machines.iter().filter(|machine| machine.role == Role::Member);
    members.filter_map(|machine| Some(machine.running()?.node())).collect()
}

fn has_lease(node: &Node) -> bool {
    node.view().leases.lookup(LEASE).is_some()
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

/// Waits until every member serves every kind of request promptly.
fn wait_until_all_serve(sim: &mut Sim) -> Result<(), String> {
    let end = sim.kernel.now() + SERVE_TIMEOUT;
    while sim.kernel.now() < end && !sim.oracles.has_violations() {
        let load = Load::default();
        load.run(sim, REQUEST_INTERVAL);
        let outcomes = load.outcomes();
        if outcomes.writes > 0 && outcomes.pending == 0 && outcomes.errors.is_empty() {
            return Ok(());
        }
    }
    Err(format!("not within {SERVE_TIMEOUT:?}: all members serve"))
}

/// Grants [`LEASE`]. Returns false if the database is over its quota.
fn grant_lease(sim: &mut Sim, member: &Node) -> bool {
    let (load, node) = (Load::default(), member.clone());
    let lease_grant = Some(pb::LeaseGrantRequest { id: LEASE.get(), ttl: LEASE_TTL });
    let request = InternalRaftRequest { lease_grant, ..Default::default() };
    load.send(sim, "grant", async move { node.propose_as_root(request).await.map(drop) });
    load.finish(sim);
    has_lease(member)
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
        if sim.kernel.now() >= end || sim.oracles.has_violations() {
            return Err(format!("no leader serves while every sync takes {time:?}"));
        }
        load.run(sim, REQUEST_INTERVAL);
    }
    sim.machines.iter().for_each(|machine| machine.disk.clear_fault());
    load.finish(sim);
    Ok(())
}

#[cfg(test)]
#[path = "shared_faults_test.rs"]
mod tests;
