//! Entries that a new leader has overwritten stay overwritten after a restart.
//!
//! The WAL still holds them, and a reader that starts at a snapshot skips the entries that replaced
//! them. If they returned, the member would vote for a candidate that lacks acknowledged writes.

use node::{Limits, Node};
use proto::error::Status;
use proto::etcdserverpb::{InternalRaftRequest, PutRequest};

use crate::leaders::leader;
use crate::load::{Load, SERVE_TIMEOUT, nodes, wait_until_all_serve};
use crate::plan::{ELECTION, Plan};
use crate::side_cluster::{self, call, expect};
use crate::sim::{Exit, Sim};

const MEMBERS: usize = 3;
/// More entries than the next leader appends.
const UNCOMMITTED_WRITES: usize = 20;

/// Runs the phase for one seed in four.
pub(crate) fn run(sim: &mut Sim, plan: &Plan) -> Option<()> {
    if !plan.seed.is_multiple_of(4) {
        return Some(());
    }
    let mut plan = Plan { members: MEMBERS, spares: 0, ..*plan };
    // A member takes a snapshot after every entry, but catches up from the leader's log.
    plan.flags.snapshot_count = 0;
    plan.flags.catchup_entries = 5000;
    plan.flags.limits = Limits::default();
    // The deposed leader must cause no election when it returns.
    plan.flags.pre_vote = true;
    plan.flags.has_priorities = false;
    side_cluster::run(sim, &plan, "overwritten entries", check_restart)
}

fn check_restart(sim: &mut Sim) -> Result<(), String> {
    wait_until_all_serve(sim)?;
    let all = nodes(sim);
    let deposed = leader(sim).ok_or("no leader")?;
    isolate_with_uncommitted_writes(sim, deposed);
    expect(sim, SERVE_TIMEOUT, "another member leads", |sim| {
        leader(sim).is_some_and(|number| number != deposed)
    })?;
    let successor = leader(sim).ok_or("no leader")?;
    let stale = (0..MEMBERS).find(|it| ![deposed, successor].contains(it)).ok_or("no follower")?;

    // The stale member stores an entry of the new term, and misses the write after it.
    call(sim, put(all[successor].clone()))?;
    sim.terminate(stale, Exit::Killed);
    sim.net.restore_links();
    expect(sim, SERVE_TIMEOUT, "the deposed leader catches up", |_| {
        all[deposed].view().index == all[successor].view().index
    })?;
    call(sim, put(all[successor].clone()))?;
    let acknowledged = all[successor].view().read.revision();

    // The deposed leader applies that write, and takes its snapshot.
    sim.run_until(sim.kernel.now() + 3 * ELECTION, |_| false);
    sim.terminate(successor, Exit::Killed);
    sim.terminate(deposed, Exit::Killed);
    if !has_overwritten_tail(sim, deposed).map_err(|error| error.to_string())? {
        return Err("the WAL has no overwritten entries after its snapshot".to_owned());
    }

    sim.start(deposed, 0, 0);
    sim.start(stale, 0, 0);
    expect(sim, SERVE_TIMEOUT, "the stale member gets the acknowledged write", |sim| {
        sim.node(stale).is_some_and(|node| node.view().read.revision() == acknowledged)
    })
}

async fn put(node: Node) -> Result<(), Status> {
    let put = Some(PutRequest { key: "key".into(), ..Default::default() });
    node.propose_as_root(InternalRaftRequest { put, ..Default::default() }).await.map(drop)
}

/// Cuts the leader's links, and has it append writes that time out.
fn isolate_with_uncommitted_writes(sim: &mut Sim, number: usize) {
    for other in 0..MEMBERS {
        sim.net.cut(number, other);
        sim.net.cut(other, number);
    }
    let node = nodes(sim).swap_remove(number);
    let load = Load::default();
    for _ in 0..UNCOMMITTED_WRITES {
        load.send(sim, "uncommitted write", put(node.clone()));
    }
    load.finish(sim);
}

/// Whether a stopped member's WAL, read at its newest snapshot, ends in a term below the snapshot's.
fn has_overwritten_tail(sim: &Sim, number: usize) -> Result<bool, wal::Error> {
    let machine = &sim.machines[number];
    let disk = machine.disk.killed_at(sim.kernel.now());
    let dir = &machine.options.paths.wal;
    let snapshot = wal::valid_snapshot_entries(&disk, dir)?.pop().unwrap_or_default();
    let contents = wal::read_only(&disk, dir, &snapshot)?;
    Ok(contents.entries.last().is_some_and(|entry| entry.term < snapshot.term))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::trace::Lines;

    #[test]
    fn overwritten_entries_do_not_return_after_a_restart() {
        for seed in (0..crate::count("OXETCD_SEEDS", 16)).step_by(4) {
            let plan = Plan::of(seed);
            let sim = &mut Sim::new(seed, plan.options(), Lines::Last(0));
            assert!(run(sim, &plan).is_some(), "seed {seed}: {:?}", sim.oracles.violations());
        }
    }
}
