//! A light load of every kind of request, for checking that a converged cluster serves during a
//! single fault.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use node::Node;
use proto::error::Status;
use proto::etcdserverpb::{self as pb, InternalRaftRequest};
use types::LeaseId;

use crate::members::Role;
use crate::sim::Sim;

/// The interval between two requests of one kind to one member.
pub(crate) const REQUEST_INTERVAL: Duration = Duration::from_millis(700);
/// A lease that one client keeps alive.
pub(crate) const LEASE: LeaseId = LeaseId(i64::MAX - 7);
pub(crate) const LEASE_TTL: i64 = 3;
/// How long the members may take to elect a leader and serve.
pub(crate) const SERVE_TIMEOUT: Duration = Duration::from_secs(90);

/// The outcomes of a [`Load`]'s requests.
#[derive(Default)]
pub(crate) struct Outcomes {
    pending: usize,
    pub(crate) writes: usize,
    pub(crate) errors: Vec<String>,
}

/// Writes, reads and lease requests through every member.
#[derive(Clone, Default)]
pub(crate) struct Load {
    outcomes: Arc<Mutex<Outcomes>>,
    is_renewing: Arc<AtomicBool>,
}

impl Load {
    pub(crate) fn outcomes(&self) -> MutexGuard<'_, Outcomes> {
        self.outcomes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn send(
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
    pub(crate) fn run(&self, sim: &mut Sim, time: Duration) {
        for _ in 0..time.as_millis().div_ceil(REQUEST_INTERVAL.as_millis()) {
            nodes(sim).iter().for_each(|node| self.send_each_kind(sim, node));
            sim.run_until(sim.kernel.now() + REQUEST_INTERVAL, |_| false);
        }
    }

    pub(crate) fn finish(&self, sim: &mut Sim) {
        sim.run_until(sim.kernel.now() + SERVE_TIMEOUT, |_| self.outcomes().pending == 0);
    }
}

pub(crate) fn nodes(sim: &Sim) -> Vec<Node> {
    let members = sim.machines.iter().filter(|machine| machine.role == Role::Member);
    members.filter_map(|machine| Some(machine.running()?.node())).collect()
}

pub(crate) fn has_lease(node: &Node) -> bool {
    node.view().leases.lookup(LEASE).is_some()
}

/// Waits until every member serves every kind of request promptly.
pub(crate) fn wait_until_all_serve(sim: &mut Sim) -> Result<(), String> {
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
pub(crate) fn grant_lease(sim: &mut Sim, member: &Node) -> bool {
    let (load, node) = (Load::default(), member.clone());
    let lease_grant = Some(pb::LeaseGrantRequest { id: LEASE.get(), ttl: LEASE_TTL });
    let request = InternalRaftRequest { lease_grant, ..Default::default() };
    load.send(sim, "grant", async move { node.propose_as_root(request).await.map(drop) });
    load.finish(sim);
    has_lease(member)
}
