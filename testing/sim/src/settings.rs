//! Gives the members of a run unequal flags, and other ones at each restart of the fault phase.
//!
//! The checkers take their bounds from the plan, so no member's flags may need a wider bound. Two
//! settings stay equal, because they change the TTLs that the oracle compares
//! ([`apply::Settings`]): the election timeout and `LeaseCheckpointPersist`.
//!
//! Invariant: the choices take nothing from the run's other random streams.

use env::{Rng as _, SeededRng};
use node::Options;

use crate::plan::{Flags, Plan};
use crate::sim::Sim;
use crate::trace::mix;

/// A member's quota is the plan's, or up to two of these pages more.
const PAGE_BYTES: u64 = 4096;

/// Draws the flags of all members and spares, if the plan varies them.
pub(crate) fn begin(sim: &mut Sim, plan: &Plan) {
    sim.varied_plan = plan.varies_settings.then(|| plan.clone());
    for number in 0..sim.hosts().len() {
        change(sim, number);
    }
}

/// Draws the flags for the next process of a machine that is down.
pub(crate) fn change(sim: &mut Sim, number: usize) {
    let Some(plan) = &sim.varied_plan else { return };
    if number >= sim.hosts().len() || !sim.machines[number].is_down() {
        return;
    }
    let machine = &mut sim.machines[number];
    let rng = &mut SeededRng::new(mix(mix(plan.seed, number as u64), machine.process));
    let before = machine.options.clone();
    draw(&mut machine.options, plan, rng);

    if machine.process > 0 && machine.options != before {
        sim.kernel.event("settings: changed at a restart");
    }
}

fn draw(options: &mut Options, plan: &Plan, rng: &mut SeededRng) {
    let planned = &plan.flags;
    let other = &Flags::of(rng);

    // Most flags stay as planned, so that a seed keeps its character.
    let mut either = || if rng.below(3) == 0 { other } else { planned };
    options.snapshot_count = either().snapshot_count;
    options.catchup_entries = either().catchup_entries;
    options.batch_limit = either().batch_limit;
    options.checks = either().checks;
    options.retention = either().retention;
    options.watch_progress_interval = either().progress_interval;
    options.auth_token_ttl = either().auth_token_ttl;

    let batching = either();
    options.batch_interval = batching.batch_interval;
    options.batch_age = batching.batch_age;

    // The bounds on elections need pre-vote on all members, if the plan has it.
    options.pre_vote = planned.pre_vote || either().pre_vote;
    // Only a plan with checkpoints persists them.
    options.lease_checkpoints = planned.lease_checkpoints && either().lease_checkpoints;
    // The time to free a full database is bounded by the planned speed of a compaction.
    if !planned.has_small_quota() {
        options.compaction_batch = either().compaction_batch;
        options.compaction_sleep = either().compaction_sleep;
    }

    let settings = &mut options.settings;
    settings.quota = apply::Quota::Bytes(planned.quota + PAGE_BYTES * rng.below(3));
    // In other plans, no phase waits for a hand-over.
    if planned.has_priorities {
        settings.leader_priority = rng.below(3) as u32;
    }
    // The log can reach a learner for each spare, and one that rejoins or that `forced_cluster` adds.
    settings.learners_max = plan.spares + 1 + rng.below(3) as usize;
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::nemesis;
    use crate::sim::Exit;
    use crate::trace::Lines;

    #[test]
    fn limits_differ_between_members_and_restarts_but_admit_every_spare() {
        let plan = Plan { members: 7, spares: 2, ..Plan::of(9) };
        let sim = &mut Sim::new(plan.seed, plan.options(), Lines::Last(0));
        let limit = |sim: &Sim, number: usize| sim.machines[number].options.settings.learners_max;

        begin(sim, &plan);
        let of_members = BTreeSet::from_iter((0..9).map(|number| limit(sim, number)));
        assert_eq!(of_members, [3, 4, 5].into());

        let mut of_restarts = BTreeSet::new();
        for _ in 0..20 {
            nemesis::start(sim, 0, plan.faults, &mut SeededRng::new(1));
            of_restarts.insert(limit(sim, 0));
            sim.terminate(0, Exit::Killed);
        }
        assert_eq!(of_restarts, of_members);
    }
}
