//! Checks that compactions complete, even when a crash interrupts them: no compacted record
//! remains.

use std::time::Duration;

use env::{Rng as _, SeededRng};
use node::Node;
use proto::etcdserverpb::{CompactionRequest, InternalRaftRequest};

use crate::members::Standing;
use crate::servers::Served;
use crate::sim::{End, Sim};

/// The maximum time between requesting a compaction and killing a member.
const CUT_OFF_MICROS: u64 = 30_000;
/// The number of polls for completion, and their interval. A compaction with a batch size of one is
/// slow.
const LOOKS: u32 = 400;
const LOOK_PAUSE: Duration = Duration::from_secs(1);

/// Compacts at the current revision, kills a member meanwhile, and waits until all members finish.
pub(crate) fn cut_off(sim: &mut Sim, rng: &mut SeededRng) -> Option<()> {
    let all = sim.servers.all();
    let asked = &all[rng.below(all.len() as u64) as usize].node;
    let (ordered, revision) = (sim.kernel.now(), asked.view().read.revision());
    order(sim, asked.clone(), revision);
    let killed = all[rng.below(all.len() as u64) as usize].number;
    sim.run_until(ordered + Duration::from_micros(rng.below(CUT_OFF_MICROS)), |_| false);
    sim.end(killed, End::Killed);
    sim.start(killed, 0, 0);
    are_gone(sim, revision)
}

fn order(sim: &mut Sim, asked: Node, revision: i64) {
    let compaction = Some(CompactionRequest { revision, physical: false });
    let request = InternalRaftRequest { compaction, ..InternalRaftRequest::default() };
    sim.spawn(Box::pin(async move {
        // The member may be killed first, or a later compaction may supersede this one.
        let _ = asked.propose_as_root(request).await;
    }));
}

/// Waits until every member runs, has compacted up to `revision`, and has no compacted record left.
pub(crate) fn are_gone(sim: &mut Sim, revision: i64) -> Option<()> {
    for _ in 0..LOOKS {
        let all = sim.servers.all();
        let members = sim.machines.iter().filter(|one| one.standing == Standing::Member).count();
        let is_compacted = |served: &Served| served.node.view().read.compact_revision() >= revision;
        if all.len() >= members && all.iter().all(|one| is_compacted(one) && is_clean(&one.node)) {
            return Some(());
        }
        if let Some(served) = all.first().filter(|_| !all.iter().any(is_compacted)) {
            order(sim, served.node.clone(), revision);
        }
        let end = sim.kernel.now() + LOOK_PAUSE;
        sim.run_until(end, |_| false);
        if sim.oracles.has_spoken() {
            return None;
        }
    }
    let left = sim.servers.all().into_iter().map(|served| {
        let read = served.node.view().read.clone();
        (served.number + 1, read.compact_revision(), read.leftover())
    });
    let left = left.collect::<Vec<_>>();
    sim.oracles.speak(format!("compactions leave something (member, revision, record): {left:?}"));
    None
}

/// An unreadable member may be corrupted, in which case it exits soon.
fn is_clean(node: &Node) -> bool {
    matches!(node.view().read.leftover(), Ok(None))
}
