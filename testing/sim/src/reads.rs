//! Linearizable reads in the two situations in which a shortened round could return stale data.

use std::time::Duration;

use node::Node;
use proto::error::{Code, Status};
use proto::etcdserverpb::{InternalRaftRequest, PutRequest};

use crate::leaders::leader;
use crate::load::{Load, nodes, wait_until_all_serve};
use crate::plan::{Plan, TICK};
use crate::side_cluster::{self, call};
use crate::sim::Sim;

const VOTERS: usize = 3;
/// The learner's machine.
const LEARNER: usize = VOTERS;

/// Runs the phase for one seed in four.
pub(crate) fn run(sim: &mut Sim, plan: &Plan) -> Option<()> {
    if !plan.seed.is_multiple_of(4) {
        return Some(());
    }
    side_cluster::run(sim, &Plan { members: VOTERS, spares: 1, ..*plan }, "reads", |sim| {
        at_a_distant_follower(sim)?;
        beside_a_replaced_leader(sim)
    })
}

/// Writes at `writer`, and then starts a read at each of `readers` that must include the write.
fn write_and_read(
    sim: &mut Sim,
    load: &Load,
    writer: &Node,
    readers: Vec<Node>,
) -> Result<(), String> {
    let put = Some(PutRequest { key: "read".into(), ..Default::default() });
    let (node, request) = (writer.clone(), InternalRaftRequest { put, ..Default::default() });
    call(sim, async move { node.propose_as_root(request).await.map(drop) })?;
    let written = writer.view().read.revision();
    for reader in readers {
        load.send(sim, "read", async move {
            reader.linearize().await?;
            let is_current = reader.view().read.revision() >= written;
            is_current.then_some(()).ok_or_else(|| Status::new(Code::Unknown, "stale".to_owned()))
        });
    }
    Ok(())
}

fn finish(sim: &mut Sim, load: &Load) -> Result<(), String> {
    load.finish(sim);
    load.outcomes().errors.pop().map_or(Ok(()), Err)
}

/// The others commit writes while the responses to earlier reads are on their way.
fn at_a_distant_follower(sim: &mut Sim) -> Result<(), String> {
    wait_until_all_serve(sim)?;
    let (all, near, load) = (nodes(sim), leader(sim).ok_or("no leader")?, Load::default());
    let far = (near + 1) % VOTERS;
    sim.net.set_distance(far, TICK);
    for _ in 0..20 {
        write_and_read(sim, &load, &all[near], vec![all[far].clone()])?;
        sim.run_until(sim.kernel.now() + TICK / 10, |_| false);
    }
    sim.net.set_distance(far, Duration::ZERO);
    finish(sim, &load)
}

/// Neither the leader nor the learner hears that the other two voters have moved on.
fn beside_a_replaced_leader(sim: &mut Sim) -> Result<(), String> {
    side_cluster::add_learner(sim, LEARNER)?;
    let (all, old, load) = (nodes(sim), leader(sim).ok_or("no leader")?, Load::default());
    let others = [1, 2].map(|offset| (old + offset) % VOTERS);
    side_cluster::replace_leader_unnoticed(sim, old, LEARNER, &others)?;
    write_and_read(sim, &load, &all[others[0]], vec![all[old].clone(), all[LEARNER].clone()])?;
    sim.run_until(sim.kernel.now() + TICK, |_| false);
    sim.net.restore_links();
    finish(sim, &load)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::cluster;

    #[test]
    fn concurrent_reads_take_one_round_trip_at_every_voter() {
        const ROUND_TRIP: Duration = Duration::from_millis(60);
        let (sim, load) = (&mut cluster(VOTERS), Load::default());
        (0..VOTERS).for_each(|number| sim.net.set_distance(number, ROUND_TRIP / 2));
        wait_until_all_serve(sim).unwrap();
        for node in nodes(sim).into_iter().cycle().take(150) {
            load.send(sim, "read", async move {
                let start = node.now();
                node.linearize().await?;
                let took = node.now().since(start);
                assert!((ROUND_TRIP..ROUND_TRIP * 3 / 2).contains(&took), "{took:?}");
                Ok(())
            });
            sim.run_until(sim.kernel.now() + Duration::from_millis(1), |_| false);
        }
        finish(sim, &load).unwrap();
    }
}
