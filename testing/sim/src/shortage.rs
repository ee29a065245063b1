//! Another program takes disk space for a while. The disk guard must act, and undo that by itself.

use std::time::Duration;

use env::{Rng as _, SeededRng};
use node::Node;
use proto::etcdserverpb::AlarmType;
use proto::outage::Outage;

use crate::load::{Load, SERVE_TIMEOUT, nodes, wait_until_all_serve};
use crate::plan::Plan;
use crate::run::within;
use crate::sim::Sim;

/// Free bytes at which a member trims its WAL, is nearly full, and stops following.
const SHORT: u64 = 100 << 20;
const NEARLY_FULL: u64 = 40 << 20;
const FULL: u64 = 10 << 20;
const SHORTAGE_MAX_MILLIS: u64 = 6000;

fn leave(sim: &Sim, number: usize, bytes: u64) {
    let disk = &sim.machines[number].disk;
    disk.set_capacity(disk.used() + bytes);
}

fn free_all(sim: &mut Sim) {
    sim.machines.iter().for_each(|machine| machine.disk.set_capacity(u64::MAX));
}

fn has_alarm(node: &Node) -> bool {
    node.view().alarms.is_active(AlarmType::Nospace)
}

/// Leaves random machines short of space for a while.
pub(crate) fn inject(sim: &mut Sim, rng: &mut SeededRng) {
    sim.kernel.event("disk guard: shortage among other faults");
    for number in 0..sim.machines.len() {
        if let Some(bytes) = [SHORT, NEARLY_FULL, FULL].get(rng.below(4) as usize) {
            sim.kernel.trace(&sim.machines[number].name(), format_args!("has {bytes} free bytes"));
            leave(sim, number, *bytes);
        }
    }
    sim.kernel.after(Duration::from_millis(rng.below(SHORTAGE_MAX_MILLIS)), free_all);
}

/// Checks a shortage of one voter or of all, on a cluster that has converged.
pub(crate) fn run(sim: &mut Sim, plan: &Plan, rng: &mut SeededRng) -> Option<()> {
    let voters = sim.voters();
    let all_run = voters.iter().all(|number| sim.node(*number).is_some());
    if voters.len() < 3 || !all_run || plan.flags.has_small_quota() {
        return Some(());
    }
    let is_out = |node: &Node| node.outages().has(Outage::DiskFull);
    let event = if rng.below(2) == 0 {
        raise_alarm(sim)?;
        "disk guard: the alarm is raised and disarmed"
    } else {
        let number = voters[rng.below(voters.len() as u64) as usize];
        within(sim, SERVE_TIMEOUT, "a full member goes out of service", |sim| {
            leave(sim, number, FULL);
            sim.node(number).as_ref().is_some_and(is_out)
        })?;
        "disk guard: a member leaves and returns"
    };
    Load::default().run(sim, Duration::from_secs(1));
    free_all(sim);
    within(sim, SERVE_TIMEOUT, "the disk guard undoes its actions", |sim| {
        !nodes(sim).iter().any(|node| has_alarm(node) || node.disk_guard().disk_problem().is_some())
    })?;
    sim.kernel.event(event);
    wait_until_all_serve(sim).map_err(|violation| sim.oracles.report(violation)).ok()
}

fn raise_alarm(sim: &mut Sim) -> Option<()> {
    within(sim, SERVE_TIMEOUT, "nearly full disks raise NOSPACE", |sim| {
        // The other program also takes what a trim frees.
        (0..sim.machines.len()).for_each(|number| leave(sim, number, NEARLY_FULL));
        nodes(sim).iter().all(has_alarm)
    })
}

#[cfg(test)]
mod tests {
    use membership::Change;
    use proto::etcdserverpb::alarm_request::AlarmAction;
    use proto::etcdserverpb::{AlarmRequest, InternalRaftRequest};
    use types::MemberId;

    use super::*;
    use crate::sim::Exit;
    use crate::testing::cluster;

    fn wait(sim: &mut Sim) {
        sim.run_until(sim.kernel.now() + Duration::from_secs(8), |_| false);
        assert_eq!(sim.oracles.violations(), [""; 0]);
    }

    /// A nearly full cluster, a running member, and a killed one that has raised the alarm.
    fn abandoned_alarm() -> (Sim, Node, MemberId) {
        let mut sim = cluster(3);
        raise_alarm(&mut sim).unwrap();
        wait(&mut sim);
        let all = nodes(&sim);
        let has_raised =
            |it: &Node| it.view().alarms.is_raised_by(it.member_id(), AlarmType::Nospace);
        let number = all.iter().position(has_raised).unwrap();
        let (survivor, owner) = (all[(number + 1) % 3].clone(), all[number].member_id());
        sim.terminate(number, Exit::Killed);
        wait(&mut sim);
        assert!(survivor.view().alarms.is_raised_by(owner, AlarmType::Nospace));
        (sim, survivor, owner)
    }

    #[test]
    fn alarm_of_a_dead_member_ends_with_the_shortage_unless_an_operator_raised_it() {
        for is_operators in [false, true] {
            let (mut sim, survivor, MemberId(member_id)) = abandoned_alarm();
            if is_operators {
                let (action, alarm) = (AlarmAction::Activate.into(), AlarmType::Nospace.into());
                let alarm = Some(AlarmRequest { action, member_id, alarm });
                let request = InternalRaftRequest { alarm, ..Default::default() };
                let node = survivor.clone();
                sim.spawn(Box::pin(async move { _ = node.propose_as_root(request).await }));
            }
            free_all(&mut sim);
            wait(&mut sim);
            assert_eq!(has_alarm(&survivor), is_operators);
        }
    }

    #[test]
    fn alarm_of_a_removed_member_passes_to_the_others() {
        let (mut sim, survivor, owner) = abandoned_alarm();
        let cluster = survivor.cluster().clone();
        sim.spawn(Box::pin(async move { _ = cluster.change_members(Change::Remove(owner)).await }));
        wait(&mut sim);
        assert!(!survivor.view().alarms.is_raised_by(owner, AlarmType::Nospace));
        assert!(has_alarm(&survivor));
        free_all(&mut sim);
        wait(&mut sim);
        assert!(!has_alarm(&survivor));
    }
}
