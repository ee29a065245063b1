//! Single faults of the leader or of one link, with checks of what the members' clients notice.
//!
//! All writes are unguarded puts of one key, so its version counts how often they were applied.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use env::{Rng as _, SeededRng};
use membership::Change;
use node::Node;
use proto::error::{Error as EtcdError, Status};
use proto::etcdserverpb::{self as pb, InternalRaftRequest};

use crate::disks;
use crate::leaders::leader;
use crate::load::{LEASE, SERVE_TIMEOUT, nodes, wait_until_all_serve};
use crate::members::{Role, request_change};
use crate::plan::{ELECTION, Plan};
use crate::sim::{Exit, Sim};

/// The interval between two requests of one kind.
const REQUEST_INTERVAL: Duration = Duration::from_millis(40);
/// The interval between the writes just after a fault, some of which meet each step of a failover.
const BURST_INTERVAL: Duration = Duration::from_millis(1);
const BURST_WRITES: u32 = 10;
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
    /// It loses all links, which come back after an election.
    Cut,
    /// It is removed from the cluster.
    Removal,
    /// One follower receives nothing during a transfer, while its writes still reach the leader. It
    /// may then need a snapshot.
    DeafFollower,
    /// Each of its syncs takes this long.
    SlowSyncs(Duration),
    /// It transfers the leadership, as before a shutdown.
    Transfer,
    /// One follower loses its link to it this many times, in one direction or both, and its dials
    /// are refused.
    Resets(u32),
}

/// What the clients of one member have observed.
#[derive(Debug, Default)]
struct Observed {
    pending: usize,
    writes: i64,
    failed_writes: Vec<Status>,
    other_errors: Vec<Status>,
    /// The longest time to a response or an error.
    longest: Duration,
}

/// Sends writes, reads and lease requests to one member.
#[derive(Clone)]
struct Clients {
    node: Node,
    observed: Arc<Mutex<Observed>>,
    /// The clients of another member, which send a write beside each of these.
    others: Option<Box<Self>>,
}

impl Clients {
    fn of(node: Node) -> Self {
        Self { node, observed: Arc::default(), others: None }
    }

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
        self.others.iter().for_each(|others| others.write(sim));
        self.observed().writes += 1;
        let node = self.node.clone();
        self.send(sim, |it| &mut it.failed_writes, async move { put(&node).await });
    }

    fn burst(&self, sim: &mut Sim) {
        for _ in 0..BURST_WRITES {
            self.write(sim);
            sim.run_until(sim.kernel.now() + BURST_INTERVAL, |_| false);
        }
    }

    fn is_done(&self) -> bool {
        self.observed().pending == 0 && self.others.iter().all(|others| others.is_done())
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

async fn put(node: &Node) -> Result<(), Status> {
    let put = Some(pb::PutRequest { key: KEY.into(), ..Default::default() });
    node.propose_as_root(InternalRaftRequest { put, ..Default::default() }).await.map(drop)
}

/// Checks one random fault on a cluster that has converged.
pub(crate) fn run(sim: &mut Sim, plan: &Plan, rng: &mut SeededRng) -> Option<()> {
    let is_running = |number: &&usize| sim.machines[**number].role == Role::Member;
    let voters = sim.voters();
    // The other voters must form a quorum.
    if voters.iter().filter(is_running).count() <= voters.len() / 2 + 1 {
        return Some(());
    }
    let fault = match rng.below(8) {
        0 => Fault::Kill,
        1 => Fault::Freeze,
        2 => Fault::SlowSyncs(SLOW_SYNC),
        3 if plan.flags.pre_vote => Fault::Resets(5),
        4 => Fault::Cut,
        5 => Fault::DeafFollower,
        // The later phases need three voters, and `--join` would add the member again.
        6 | 7 if voters.iter().filter(is_running).count() > 3 && !plan.joins => Fault::Removal,
        _ => Fault::Transfer,
    };
    let checked = survives(sim, fault).and_then(|sides| {
        // Without pre-vote, elections can outlast a request's timeout.
        match sides.iter().find_map(|side| side.needless_failure(fault)) {
            Some(error) if plan.flags.pre_vote => Err(format!("a write fails with {error}")),
            _ => wait_until_all_serve(sim),
        }
    });
    if let Err(violation) = checked {
        sim.oracles.report(format!("{violation}, after {fault:?}"));
    }
    (!sim.oracles.has_violations()).then_some(())
}

/// What a fault has meant for the clients of one member.
#[derive(Debug)]
struct Side {
    observed: Observed,
    /// Whether each leader accepted bound proposals, and the member needed no snapshot.
    can_prove_losses: bool,
}

impl Side {
    /// The error of a write that timed out, although it could have been repeated.
    fn needless_failure(&self, fault: Fault) -> Option<&Status> {
        use EtcdError::{ContextDeadlineExceeded, Timeout, TimeoutDueToLeaderFail};
        let timeouts = [ContextDeadlineExceeded, Timeout, TimeoutDueToLeaderFail].map(Status::from);
        // While the leader stays, nothing shows that a broken link has lost a write.
        let may_fail = !self.can_prove_losses || matches!(fault, Fault::Resets(_));
        self.observed.failed_writes.iter().find(|error| !may_fail && timeouts.contains(error))
    }
}

/// Checks that a fault replaces the leader if it should, that each successful write is applied
/// once, and that no other is applied twice. Returns the sides of a follower and of the old leader.
fn survives(sim: &mut Sim, fault: Fault) -> Result<[Side; 2], String> {
    wait_until_all_serve(sim)?;
    let old = leader(sim).ok_or("no leader")?;
    let is_follower = |number: &usize| *number != old && sim.node(*number).is_some();
    let follower = sim.voters().into_iter().find(is_follower).ok_or("no follower")?;
    let mut clients = Clients::of(sim.node(follower).ok_or("no follower")?);
    let leaders_clients = Clients::of(sim.node(old).ok_or("no leader")?);
    if matches!(fault, Fault::Freeze | Fault::Cut | Fault::DeafFollower | Fault::Transfer) {
        clients.others = Some(Box::new(leaders_clients.clone()));
    }
    let before = clients.node.raft();
    let applied_before = clients.applied();
    let snapshots_before = [follower, old].map(|number| sim.net.snapshots_to(number));

    clients.run(sim, 2 * REQUEST_INTERVAL);
    clients.burst(sim);
    inject(sim, fault, (old, follower), &clients);
    let after = clients.node.raft();

    sim.machines[old].disk.clear_fault();
    sim.run_until(sim.kernel.now() + SERVE_TIMEOUT, |_| clients.is_done());
    sim.update_roles();
    if sim.machines[old].role == Role::Member {
        sim.start(old, 0, 0);
        sim.run_until(sim.kernel.now() + SERVE_TIMEOUT, |sim| sim.node(old).is_some());
    }
    wait_until_all_serve(sim)?;

    let all_bind = (0..sim.machines.len()).all(|number| sim.net.announces_binding(number));
    let side = |clients: &Clients, number, snapshots_before| Side {
        observed: std::mem::take(&mut *clients.observed()),
        can_prove_losses: all_bind && sim.net.snapshots_to(number) == snapshots_before,
    };
    let sides = [
        side(&clients, follower, snapshots_before[0]),
        side(&leaders_clients, old, snapshots_before[1]),
    ];
    let writes: i64 = sides.iter().map(|side| side.observed.writes).sum();
    let failed: usize = sides.iter().map(|side| side.observed.failed_writes.len()).sum();
    let applied = clients.applied() - applied_before;
    match fault {
        _ if applied > writes => Err("a write is repeated"),
        _ if applied < writes - failed as i64 => Err("a successful write is missing"),
        Fault::Resets(_) if nodes(sim).iter().any(|node| node.term() != before.term) => {
            Err("an election")
        }
        Fault::SlowSyncs(_) | Fault::Transfer if after.leader == before.leader => {
            Err("the leader stays")
        }
        _ => Ok(sides),
    }
    .map_err(str::to_owned)
}

/// Starts a transfer, as before a shutdown.
fn transfer(sim: &mut Sim, leader: usize) {
    let Some(node) = sim.node(leader) else { return };
    sim.spawn(Box::pin(async move { node.cluster().transfer_leadership().await }));
}

/// Injects a fault, and sends requests for as long as the cluster may take to handle it.
fn inject(sim: &mut Sim, fault: Fault, (leader, follower): (usize, usize), clients: &Clients) {
    match fault {
        Fault::Kill => {
            sim.terminate(leader, Exit::Killed);
            clients.burst(sim);
            clients.run(sim, ELECTION);
        }
        Fault::Freeze => {
            sim.pause(leader, FREEZE);
            clients.run(sim, FREEZE + ELECTION);
        }
        Fault::Cut => {
            for other in 0..sim.machines.len() {
                sim.net.cut(leader, other);
                sim.net.cut(other, leader);
            }
            clients.run(sim, 3 * ELECTION);
            sim.net.restore_links();
            clients.run(sim, ELECTION);
        }
        Fault::Removal => {
            let target = sim.servers.all().iter().find(|it| it.number == follower).cloned();
            let Some((target, id)) = target.zip(sim.machines[leader].id) else { return };
            request_change(sim, target, Change::Remove(id));
            clients.burst(sim);
            clients.run(sim, ELECTION);
        }
        Fault::DeafFollower => {
            (0..sim.machines.len()).for_each(|other| sim.net.cut(other, follower));
            clients.run(sim, ELECTION / 2);
            transfer(sim, leader);
            clients.run(sim, ELECTION);
            sim.net.restore_links();
        }
        Fault::SlowSyncs(time) => {
            disks::delay_syncs(sim, leader, time);
            clients.run(sim, 12 * ELECTION);
        }
        Fault::Transfer => {
            transfer(sim, leader);
            clients.burst(sim);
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
