//! Without faults, a voter with the highest `--leader-priority` comes to lead.

use std::time::Duration;

use crate::leaders::leader;
use crate::load::{Load, REQUEST_INTERVAL};
use crate::plan::Plan;
use crate::sim::Sim;

/// Longer than the waits after a slow disk and after failed transfers together.
const TIMEOUT: Duration = Duration::from_mins(16);

/// Waits for that leader, so that a later phase can treat any election as a violation.
pub(crate) fn settle(sim: &mut Sim, plan: &Plan) -> Option<()> {
    if plan.flags.has_priorities && !highest_leads_within(sim, TIMEOUT) {
        sim.oracles.report(format!("not within {TIMEOUT:?}: the highest priority leads"));
    }
    (!sim.oracles.has_violations()).then_some(())
}

fn highest_leads_within(sim: &mut Sim, time: Duration) -> bool {
    let end = sim.kernel.now() + time;
    while sim.kernel.now() < end && !sim.oracles.has_violations() {
        let priority = |number: usize| sim.machines[number].options.settings.leader_priority;
        let running = sim.voters().into_iter().filter(|number| sim.node(*number).is_some());
        if leader(sim).map(priority) >= running.map(priority).max() {
            return true;
        }
        Load::default().run(sim, REQUEST_INTERVAL);
    }
    false
}

#[cfg(test)]
mod tests {
    use proto::outage::Outage;

    use super::*;
    use crate::disks;
    use crate::load::nodes;
    use crate::plan::ELECTION;
    use crate::sim::Exit;
    use crate::testing::cluster_with;

    /// Three members with ascending priorities, of which the last leads.
    fn settled() -> Sim {
        let mut sim = cluster_with(3, |options| {
            options.settings.leader_priority = options.name[1..].parse().unwrap();
        });
        assert!(highest_leads_within(&mut sim, 25 * ELECTION));
        sim
    }

    fn assert_stays(sim: &mut Sim, number: usize, time: Duration) {
        let term = nodes(sim)[number].term();
        Load::default().run(sim, time);
        assert_eq!((leader(sim), nodes(sim)[number].term()), (Some(number), term));
    }

    #[test]
    fn preferred_member_leads_again_after_ten_healthy_seconds() {
        let sim = &mut settled();
        sim.terminate(2, Exit::Killed);
        assert!(highest_leads_within(sim, 13 * ELECTION));
        for _ in 0..3 {
            sim.terminate(2, Exit::Killed);
            assert_stays(sim, 1, 2 * ELECTION);
            sim.start(2, 0, 0);
            assert_stays(sim, 1, 9 * ELECTION);
        }
        let load = Load::default();
        load.run(sim, 4 * ELECTION);
        assert_eq!(load.outcomes().errors, Vec::<String>::new());
        assert_stays(sim, 2, 20 * ELECTION);
    }

    #[test]
    fn preferred_member_leads_again_only_once_its_disk_is_fast() {
        let sim = &mut settled();
        disks::delay_syncs(sim, 2, Duration::from_millis(100));
        Load::default().run(sim, 8 * ELECTION);
        assert_stays(sim, 1, 330 * ELECTION);
        sim.machines[2].disk.clear_fault();
        assert!(highest_leads_within(sim, 25 * ELECTION));
    }

    #[test]
    fn preferred_member_does_not_lead_between_the_stalls_of_its_disk() {
        let sim = &mut settled();
        for _ in 0..2 {
            disks::delay_syncs(sim, 2, 2 * ELECTION);
            Load::default().run(sim, ELECTION);
            sim.machines[2].disk.clear_fault();
            Load::default().run(sim, 15 * ELECTION);
            assert_stays(sim, 1, 15 * ELECTION);
        }
        assert!(highest_leads_within(sim, 300 * ELECTION));
    }

    #[test]
    fn member_that_is_out_of_service_is_passed_over() {
        let sim = &mut settled();
        let all = nodes(sim);
        all[1..].iter().for_each(|node| node.outages().set(Outage::Repairing, true));
        let old = all[2].clone();
        sim.spawn(Box::pin(async move { old.cluster().transfer_leadership().await }));
        Load::default().run(sim, ELECTION);
        assert_stays(sim, 0, 20 * ELECTION);
        all[2].outages().set(Outage::Repairing, false);
        assert!(highest_leads_within(sim, 13 * ELECTION));
    }
}
