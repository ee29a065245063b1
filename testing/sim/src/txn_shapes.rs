//! Every shape of transaction, through random members, while one member is killed and replays its
//! WAL. The run fails unless each shape is executed, the members agree, and the checker passes.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use checker::shapes::Shape;
use env::Rng as _;

use crate::clients;
use crate::load::{SERVE_TIMEOUT, wait_until_all_serve};
use crate::plan::Plan;
use crate::record::Record;
use crate::run::stop_and_check_clients;
use crate::side_cluster::{self, expect};
use crate::sim::{Exit, Sim};
use crate::tasks::SimTasks;

const MEMBERS: usize = 3;
/// The phase runs for one in this many seeds. They include seed 10, which the quick tier runs.
const SEED_STRIDE: u64 = 8;
/// How long the client may take for all shapes.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(300);

pub(crate) fn run(sim: &mut Sim, plan: &Plan) -> Option<()> {
    if plan.seed % SEED_STRIDE != 2 {
        return Some(());
    }
    let plan = Plan { members: MEMBERS, spares: 0, ..*plan };
    side_cluster::run(sim, &plan, "transaction shapes", send_every_shape)?;
    sim.kernel.event("transactions: every shape");
    Some(())
}

fn send_every_shape(sim: &mut Sim) -> Result<(), String> {
    wait_until_all_serve(sim)?;
    let tasks = SimTasks::external(&sim.kernel);
    let record = Record::new(&sim.kernel, tasks, Arc::clone(&sim.servers));
    clients::begin_shapes(sim, &record);

    let mut rng = sim.kernel.rng();
    let calls = rng.below(Shape::all().len() as u64);
    let killed = rng.below(MEMBERS as u64) as usize;
    expect(sim, CLIENT_TIMEOUT, "calls complete", |_| record.seen().completed >= calls)?;
    sim.terminate(killed, Exit::Killed);
    expect(sim, SERVE_TIMEOUT, "the member starts", |sim| {
        sim.start(killed, 0, 0);
        sim.node(killed).is_some()
    })?;

    let end = sim.kernel.now() + CLIENT_TIMEOUT;
    sim.run_until(end, |_| record.writing.load(Ordering::Relaxed) == 0);
    let missing = clients::missing_shapes(&record);
    if !missing.is_empty() {
        return Err(format!("never executed: {missing:?}"));
    }
    stop_and_check_clients(sim, &record).ok_or_else(|| "the clients do not finish".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::trace::Lines;

    #[test]
    fn every_shape_is_executed_and_passes_the_checker() {
        let report = &mut Sim::new(0, Vec::new(), Lines::Last(0));
        for seed in 0..SEED_STRIDE * crate::count("OXETCD_TEST_SEEDS", 1) {
            run(report, &Plan::of(seed));
            assert_eq!(report.oracles.violations(), [""; 0], "seed {seed}");
        }
    }
}
