//! Single faults of the leader or of one link, with checks of what a follower's clients notice.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use env::{Rng as _, SeededRng};
use node::Node;
use proto::error::{Error as EtcdError, Status};
use proto::etcdserverpb::{self as pb, InternalRaftRequest};

use crate::disks;
use crate::leaders::leader;
use crate::load::{LEASE, SERVE_TIMEOUT, nodes, wait_until_all_serve};
use crate::members::Role;
use crate::plan::{ELECTION, Plan};
use crate::sim::{Exit, Sim};

/// The interval between two requests of one kind.
const REQUEST_INTERVAL: Duration = Duration::from_millis(40);
/// Longer than an election.
const FREEZE: Duration = Duration::from_secs(4);
/// Much slower than the other disks, and too fast to count as a stall.
const SLOW_SYNC: Duration = Duration::from_millis(300);
/// The key that every write puts.
const KEY: &str = "failover";

/// A fault that involves the leader.
#[derive(Clone, Copy, Debug)]
enum Fault {
    Kill,
    Freeze,
    /// Each of its syncs takes this long.
    SlowSyncs(Duration),
    /// It transfers the leadership, as before a shutdown.
    Transfer,
    /// One follower loses its link to it this many times, in one direction or both, and its dials
    /// are refused.
    Resets(u32),
}

/// What the clients of one follower have observed.
#[derive(Debug, Default)]
struct Observed {
    pending: usize,
    writes: i64,
    failed_writes: Vec<Status>,
    other_errors: Vec<Status>,
    /// The longest time to a response or an error.
    longest: Duration,
}

/// Sends writes, reads and lease requests to one follower.
#[derive(Clone)]
struct Clients {
    node: Node,
    observed: Arc<Mutex<Observed>>,
}

impl Clients {
    fn observed(&self) -> MutexGuard<'_, Observed> {
        self.observed.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn send(
        &self,
        sim: &mut Sim,
        errors: fn(&mut Observed) -> &mut Vec<Status>,
        request: impl Future<Output = Result<(), Status>> + Send + 'static,
    ) {
        let (clients, kernel, start) = (self.clone(), sim.kernel.clone(), sim.kernel.now());
        self.observed().pending += 1;
        sim.spawn(Box::pin(async move {
            let result = request.await;
            let mut observed = clients.observed();
            observed.pending -= 1;
            observed.longest = observed.longest.max(kernel.now().since(start));
            errors(&mut observed).extend(result.err());
        }));
    }

    /// Sends one write.
    fn write(&self, sim: &mut Sim) {
        self.observed().writes += 1;
        let node = self.node.clone();
        self.send(sim, |it| &mut it.failed_writes, async move {
            let put = Some(pb::PutRequest { key: KEY.into(), ..Default::default() });
            let request = InternalRaftRequest { put, ..Default::default() };
            node.propose_as_root(request).await.map(drop)
        });
    }

    /// Sends requests for `time`.
    fn run(&self, sim: &mut Sim, time: Duration) {
        for _ in 0..time.as_millis().div_ceil(REQUEST_INTERVAL.as_millis()) {
            self.write(sim);
            let node = self.node.clone();
            self.send(sim, |it| &mut it.other_errors, async move { node.linearize().await });
            let node = self.node.clone();
            self.send(sim, |it| &mut it.other_errors, async move {
                let request = pb::LeaseTimeToLiveRequest { id: LEASE.get(), keys: false };
                node.leases().time_to_live(request, &|_| Ok(())).await?;
                match node.leases().renew(LEASE, &|_| Ok(())).await {
                    Err(error) if error != EtcdError::LeaseNotFound.into() => Err(error),
                    _ => Ok(()),
                }
            });
            sim.run_until(sim.kernel.now() + REQUEST_INTERVAL, |_| false);
        }
    }

    /// How many of the writes were applied.
    fn applied(&self) -> i64 {
        let range = pb::RangeRequest { key: KEY.into(), ..Default::default() };
        let record = self.node.view().read.range(&range).ok().and_then(|mut it| it.kvs.pop());
        let record = record.and_then(|it| proto::decode::<proto::mvccpb::KeyValue>(it).ok());
        record.map_or(0, |it| it.version)
    }
}

/// Checks one random fault on a cluster that has converged.
pub(crate) fn run(sim: &mut Sim, plan: &Plan, rng: &mut SeededRng) -> Option<()> {
    let is_running = |number: &&usize| sim.machines[**number].role == Role::Member;
    let voters = sim.voters();
    // The other voters must form a quorum.
    if voters.iter().filter(is_running).count() <= voters.len() / 2 + 1 {
        return Some(());
    }
    let fault = match rng.below(5) {
        0 => Fault::Kill,
        1 => Fault::Freeze,
        2 => Fault::SlowSyncs(SLOW_SYNC),
        3 if plan.flags.pre_vote => Fault::Resets(5),
        _ => Fault::Transfer,
    };
    let checked = survives(sim, fault).and_then(|_| wait_until_all_serve(sim));
    if let Err(violation) = checked {
        sim.oracles.report(format!("{violation}, after {fault:?}"));
    }
    (!sim.oracles.has_violations()).then_some(())
}

/// Checks that a fault replaces the leader if it should, and that no write is applied twice.
/// Returns what the clients have observed.
fn survives(sim: &mut Sim, fault: Fault) -> Result<Observed, String> {
    wait_until_all_serve(sim)?;
    let old = leader(sim).ok_or("no leader")?;
    let is_follower = |number: &usize| *number != old && sim.node(*number).is_some();
    let follower = sim.voters().into_iter().find(is_follower).ok_or("no follower")?;
    let node = sim.node(follower).ok_or("no follower")?;
    let (before, clients) = (node.raft(), Clients { node, observed: Arc::default() });
    let applied_before = clients.applied();
    clients.run(sim, 2 * REQUEST_INTERVAL);
    inject(sim, fault, (old, follower), &clients);
    let after = clients.node.raft();
    sim.machines[old].disk.clear_fault();
    sim.run_until(sim.kernel.now() + SERVE_TIMEOUT, |_| clients.observed().pending == 0);
    sim.start(old, 0, 0);
    sim.run_until(sim.kernel.now() + SERVE_TIMEOUT, |sim| sim.node(old).is_some());
    wait_until_all_serve(sim)?;
    let observed = std::mem::take(&mut *clients.observed());
    match fault {
        _ if clients.applied() - applied_before > observed.writes => Err("a write is repeated"),
        Fault::Resets(_) if nodes(sim).iter().any(|node| node.term() != before.term) => {
            Err("an election")
        }
        Fault::SlowSyncs(_) | Fault::Transfer if after.leader == before.leader => {
            Err("the leader stays")
        }
        _ => Ok(observed),
    }
    .map_err(str::to_owned)
}

/// Injects a fault, and sends requests for as long as the cluster may take to handle it.
fn inject(sim: &mut Sim, fault: Fault, (leader, follower): (usize, usize), clients: &Clients) {
    match fault {
        Fault::Kill => {
            sim.terminate(leader, Exit::Killed);
            clients.run(sim, ELECTION);
        }
        Fault::Freeze => {
            sim.pause(leader, FREEZE);
            clients.run(sim, FREEZE + ELECTION);
        }
        Fault::SlowSyncs(time) => {
            disks::delay_syncs(sim, leader, time);
            clients.run(sim, 12 * ELECTION);
        }
        Fault::Transfer => {
            let Some(node) = sim.node(leader) else { return };
            sim.spawn(Box::pin(async move { node.cluster().transfer_leadership().await }));
            clients.run(sim, ELECTION);
        }
        Fault::Resets(count) => {
            for round in 0..count {
                sim.net.cut(leader, follower);
                if round % 2 == 0 {
                    sim.net.cut(follower, leader);
                }
                sim.refuse_dial(follower, leader);
                clients.run(sim, REQUEST_INTERVAL * (1 + round % 5));
                sim.net.restore_links();
                clients.run(sim, 3 * REQUEST_INTERVAL);
            }
        }
    }
}

#[cfg(test)]
#[path = "failover_test.rs"]
mod tests;
