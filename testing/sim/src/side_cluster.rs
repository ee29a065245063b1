//! A further cluster with a seed's settings, for a phase that needs an exact sequence of events.

use std::time::Duration;

use node::Checks;

use crate::load::Load;
use crate::members::Role;
use crate::plan::{Plan, QUOTA};
use crate::sim::Sim;
use crate::trace::Lines;

/// Starts the plan's members, runs `phase` on them, and reports a violation to `sim`. A printed
/// trace includes this cluster, whose clock starts at zero.
pub(crate) fn run(
    sim: &mut Sim,
    plan: &Plan,
    name: &str,
    phase: impl FnOnce(&mut Sim) -> Result<(), String>,
) -> Option<()> {
    let mut plan = plan.clone();
    (plan.flags.checks, plan.flags.quota) = (Checks::default(), QUOTA);
    let lines = if sim.kernel.lines() == Lines::Printed { Lines::Printed } else { Lines::Last(0) };
    let own = &mut Sim::new(plan.seed, plan.options(), lines);
    own.machines[plan.members..].iter_mut().for_each(|machine| machine.role = Role::Spare);
    (0..plan.members).for_each(|number| own.start(number, 0, 0));
    let result = phase(own);
    let Some(violation) = own.oracles.violations().first().cloned().or(result.err()) else {
        return Some(());
    };
    sim.oracles.report(format!("{name}: {violation}"));
    None
}

/// Runs a request to its end.
pub(crate) fn call(
    sim: &mut Sim,
    request: impl Future<Output = Result<(), proto::error::Status>> + Send + 'static,
) -> Result<(), String> {
    let load = Load::default();
    load.send(sim, "request", request);
    load.finish(sim);
    load.outcomes().errors.pop().map_or(Ok(()), Err)
}

/// Waits for a condition.
pub(crate) fn expect(
    sim: &mut Sim,
    time: Duration,
    what: &str,
    met: impl FnMut(&mut Sim) -> bool,
) -> Result<(), String> {
    let is_met = sim.run_until(sim.kernel.now() + time, met);
    is_met.then_some(()).ok_or_else(|| format!("not within {time:?}: {what}"))
}
