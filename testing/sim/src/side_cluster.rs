//! A further cluster with a seed's settings, for a phase that needs an exact sequence of events.

use std::time::Duration;

use node::Checks;

use crate::load::{Load, SERVE_TIMEOUT, nodes, wait_until_all_serve};
use crate::members::{self, Role};
use crate::plan::{ELECTION, Plan, QUOTA};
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

/// Adds the first spare machine, `number`, as a learner, and waits until it serves.
pub(crate) fn add_learner(sim: &mut Sim, number: usize) -> Result<(), String> {
    // A membership change needs connections that have lasted.
    sim.run_until(sim.kernel.now() + 5 * ELECTION, |_| false);
    members::add(sim, sim.servers.get(0).ok_or("no member")?, number, true, false);
    expect(sim, SERVE_TIMEOUT, "all know the learner", |sim| {
        nodes(sim).iter().all(|node| node.view().cluster.members().count() > number)
    })?;

    sim.update_roles();
    sim.start(number, 0, 0);
    expect(sim, SERVE_TIMEOUT, "the learner runs", |sim| sim.node(number).is_some())?;
    wait_until_all_serve(sim)
}

/// Moves the leadership to `others`, whose messages then reach neither `leader` nor `follower`.
pub(crate) fn replace_leader_unnoticed(
    sim: &mut Sim,
    leader: usize,
    follower: usize,
    others: &[usize],
) -> Result<(), String> {
    for other in others {
        sim.net.cut(*other, leader);
        sim.net.cut(*other, follower);
    }

    let all = nodes(sim);
    let node = all[leader].clone();
    let to = all[others[0]].member_id();
    sim.spawn(Box::pin(async move { _ = node.cluster().move_leader(to).await }));
    expect(sim, SERVE_TIMEOUT, "another member leads", |_| {
        others.iter().any(|other| all[*other].raft().is_leader)
    })
}
