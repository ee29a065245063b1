//! API servers that read the revision and follow it with a watch, while watch threads stall and a
//! member is cut off. The checker verifies each progress notification that their reads and their
//! standing progress requests prompt.

use std::sync::Arc;
use std::time::Duration;

use env::{Rng as _, SeededRng};
use node::stepped::Worker;

use crate::clients;
use crate::load::wait_until_all_serve;
use crate::plan::Plan;
use crate::record::Record;
use crate::run::stop_and_check_clients;
use crate::side_cluster;
use crate::sim::Sim;
use crate::tasks::SimTasks;

const MEMBERS: usize = 3;
/// The phase runs for one in this many seeds.
const SEED_STRIDE: u64 = 5;
/// The time between two stalls of a watch thread, and the longest stall.
const STALL_MILLIS: u64 = 250;

pub(crate) fn run(sim: &mut Sim, plan: &Plan) -> Option<()> {
    if !plan.seed.is_multiple_of(SEED_STRIDE) {
        return Some(());
    }
    let mut plan = Plan { members: MEMBERS, spares: 0, ..*plan };
    // So only reads and progress requests prompt the notifications of single watchers.
    plan.flags.progress_interval = Duration::from_hours(24);
    side_cluster::run(sim, &plan, "watch caches", |sim| follow_reads(sim, &plan))
}

fn follow_reads(sim: &mut Sim, plan: &Plan) -> Result<(), String> {
    wait_until_all_serve(sim)?;
    let (rng, tasks) = (&mut sim.kernel.rng(), SimTasks::external(&sim.kernel));
    let record = Record::new(&sim.kernel, tasks, Arc::clone(&sim.servers));
    clients::begin_watch_caches(sim, &record, plan.clients);
    stall_watch_threads(sim, rng, 12);
    let isolated = rng.below(MEMBERS as u64) as usize;
    for other in (0..MEMBERS).filter(|other| *other != isolated) {
        sim.net.cut(isolated, other);
        sim.net.cut(other, isolated);
    }
    stall_watch_threads(sim, rng, 6);
    sim.net.restore_links();
    stall_watch_threads(sim, rng, 6);
    stop_and_check_clients(sim, &record).ok_or("the clients do not finish")?;
    if record.seen().tally.notified_without_reads == 0 {
        return Err("no progress request stayed in force".to_owned());
    }
    let is_notified = record.seen().tally.watchers_notified > 0;
    is_notified.then_some(()).ok_or_else(|| "no read prompted a notification".to_owned())
}

/// During a stall, reads return revisions whose events the hub has not sent yet.
fn stall_watch_threads(sim: &mut Sim, rng: &mut SeededRng, stalls: usize) {
    for _ in 0..stalls {
        let time = Duration::from_millis(1 + rng.below(STALL_MILLIS));
        sim.pause_part(rng.below(MEMBERS as u64) as usize, Worker::Watch, time);
        sim.run_until(sim.kernel.now() + Duration::from_millis(STALL_MILLIS), |_| false);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::trace::Lines;

    #[test]
    fn notifications_after_reads_pass_the_checker() {
        let report = &mut Sim::new(0, Vec::new(), Lines::Last(0));
        for seed in (0..crate::count("OXETCD_TEST_SEEDS", 2)).map(|run| run * SEED_STRIDE) {
            run(report, &Plan::of(seed));
            assert_eq!(report.oracles.violations(), [""; 0], "seed {seed}");
        }
    }

    #[cfg(feature = "planted-bugs")]
    #[test]
    fn checker_finds_a_notification_that_overtakes_an_event() {
        if harness::ran_in_child() {
            return;
        }
        env::planted::plant(Some("probe-progress-early"));
        let report = &mut Sim::new(0, Vec::new(), Lines::Last(0));
        (0..10 * SEED_STRIDE).try_for_each(|seed| run(report, &Plan::of(seed)));
        let found = report.oracles.violations().concat();
        assert!(found.contains("WatchProgress"), "{found:?}");
    }
}
