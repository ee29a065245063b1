//! Checks that compactions complete, even when a crash interrupts them: no compacted record
//! remains.

use std::time::Duration;

use env::{Rng as _, SeededRng};
use node::Node;
use proto::etcdserverpb::{CompactionRequest, InternalRaftRequest};

use crate::members::Role;
use crate::servers::ServerHandle;
use crate::sim::{Exit, Sim};

/// The maximum time between requesting a compaction and killing a member.
const KILL_DELAY_MICROS: u64 = 30_000;
/// The number of polls for completion, and their interval. A compaction with a batch size of one is
/// slow.
const POLLS: u32 = 400;
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Compacts at the current revision, kills a member meanwhile, and waits until all members finish.
pub(crate) fn interrupt(sim: &mut Sim, rng: &mut SeededRng) -> Option<()> {
    let all = sim.servers.all();
    let node = &all[rng.below(all.len() as u64) as usize].node;
    let (requested_at, revision) = (sim.kernel.now(), node.view().read.revision());
    request_compaction(sim, node.clone(), revision);
    let killed = all[rng.below(all.len() as u64) as usize].number;
    sim.run_until(requested_at + Duration::from_micros(rng.below(KILL_DELAY_MICROS)), |_| false);
    sim.terminate(killed, Exit::Killed);
    sim.start(killed, 0, 0);
    wait_until_complete(sim, revision)
}

fn request_compaction(sim: &mut Sim, node: Node, revision: i64) {
    let compaction = Some(CompactionRequest { revision, physical: false });
    let request = InternalRaftRequest { compaction, ..InternalRaftRequest::default() };
    sim.spawn(Box::pin(async move {
        // The member may be killed first, or a later compaction may supersede this one.
        let _ = node.propose_as_root(request).await;
    }));
}

/// Waits until every member runs, has compacted up to `revision`, and has no compacted record left.
pub(crate) fn wait_until_complete(sim: &mut Sim, revision: i64) -> Option<()> {
    for _ in 0..POLLS {
        let all = sim.servers.all();
        let members = sim.machines.iter().filter(|one| one.role == Role::Member).count();
        let is_compacted =
            |handle: &ServerHandle| handle.node.view().read.compact_revision() >= revision;
        if all.len() >= members && all.iter().all(|one| is_compacted(one) && is_clean(&one.node)) {
            return Some(());
        }
        if let Some(handle) = all.first().filter(|_| !all.iter().any(is_compacted)) {
            request_compaction(sim, handle.node.clone(), revision);
        }
        let end = sim.kernel.now() + POLL_INTERVAL;
        sim.run_until(end, |_| false);
        if sim.oracles.has_violations() {
            return None;
        }
    }
    let left = sim.servers.all().into_iter().map(|handle| {
        let read = handle.node.view().read.clone();
        (handle.number + 1, read.compact_revision(), read.leftover())
    });
    let left = left.collect::<Vec<_>>();
    sim.oracles.report(format!("compacted records remain (member, revision, record): {left:?}"));
    None
}

/// An unreadable member may be corrupted, in which case it exits soon.
fn is_clean(node: &Node) -> bool {
    matches!(node.view().read.leftover(), Ok(None))
}
