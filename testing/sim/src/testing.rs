//! Clusters with the default timeouts and limits, for this crate's unit tests.

use node::{Limits, Options};

use crate::load::wait_until_all_serve;
use crate::plan::{Plan, QUOTA};
use crate::sim::Sim;
use crate::trace::Lines;

pub(crate) fn cluster_with(members: usize, configure: impl Fn(&mut Options)) -> Sim {
    let mut plan = Plan { members, spares: 0, ..Plan::of(1) };
    let flags = &mut plan.flags;
    (flags.pre_vote, flags.checks) = (true, Options::default().checks);
    (flags.snapshot_count, flags.catchup_entries) = (10_000, 5000);
    (flags.quota, flags.limits, flags.segment_bytes) = (QUOTA, Limits::default(), 1 << 20);
    let mut options = plan.options();
    options.iter_mut().for_each(configure);
    let mut sim = Sim::new(crate::number("OXETCD_SEED", 1), options, Lines::Last(0));
    (0..members).for_each(|number| sim.start(number, 0, 0));
    wait_until_all_serve(&mut sim).unwrap();
    sim
}

pub(crate) fn cluster(members: usize) -> Sim {
    cluster_with(members, |_| {})
}
