//! Clean restarts of one leader after another neither keep an abandoned lease alive nor shorten a
//! renewed one.

use std::time::Duration;

use proto::etcdserverpb::{InternalRaftRequest, LeaseGrantRequest};
use types::LeaseId;

use crate::leaders::leader;
use crate::load::{SERVE_TIMEOUT, nodes, wait_until_all_serve};
use crate::plan::Plan;
use crate::side_cluster::{self, call, expect};
use crate::sim::Sim;

const ABANDONED: LeaseId = LeaseId(1);
const RENEWED: LeaseId = LeaseId(2);
/// In seconds: just over two intervals.
const TTL: i64 = 15;
const RESTART_INTERVAL: Duration = Duration::from_secs(7);

/// Runs the phase for one seed in four.
pub(crate) fn run(sim: &mut Sim, plan: &Plan) -> Option<()> {
    if plan.seed % 4 != 1 {
        return Some(());
    }
    side_cluster::run(sim, &Plan { members: 3, spares: 0, ..*plan }, "restarts", check_leases)
}

fn check_leases(sim: &mut Sim) -> Result<(), String> {
    wait_until_all_serve(sim)?;
    for id in [ABANDONED, RENEWED] {
        let lease_grant = Some(LeaseGrantRequest { id: id.get(), ttl: TTL });
        let request = InternalRaftRequest { lease_grant, ..Default::default() };
        let node = nodes(sim).swap_remove(0);
        call(sim, async move { node.propose_as_root(request).await.map(drop) })?;
    }
    for round in 0..3 {
        let end = sim.kernel.now() + RESTART_INTERVAL;
        restart_leader(sim)?;
        sim.run_until(end, |_| false);
        if round == 0 {
            let node = nodes(sim).swap_remove(0);
            call(sim, async move { node.leases().renew(RENEWED, &|_| Ok(())).await.map(drop) })?;
        }
    }
    match [ABANDONED, RENEWED].map(|id| nodes(sim)[0].view().leases.lookup(id).is_some()) {
        [_, false] => Err("a renewed lease expires early".to_owned()),
        [true, _] => Err("an abandoned lease outlives its TTL".to_owned()),
        _ => Ok(()),
    }
}

fn restart_leader(sim: &mut Sim) -> Result<(), String> {
    let number = leader(sim).ok_or("no leader")?;
    let node = nodes(sim).swap_remove(number);
    call(sim, async move {
        node.cluster().transfer_leadership().await;
        Ok(())
    })?;
    sim.stop(number);
    expect(sim, SERVE_TIMEOUT, "the member stops", |sim| sim.machines[number].is_down())?;
    expect(sim, SERVE_TIMEOUT, "the member starts", |sim| {
        sim.start(number, 0, 0);
        sim.node(number).is_some()
    })
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_the_abandoned_lease_expires_during_rolling_restarts() {
        super::check_leases(&mut crate::testing::cluster(3)).unwrap();
    }
}
