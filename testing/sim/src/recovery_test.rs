//! How soon a cluster with the default timeouts serves again after a fault, in virtual time.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use node::Limits;
use proto::etcdserverpb::PutRequest;
use service::{Caller, Service as _};

use crate::plan::{Plan, QUOTA};
use crate::sim::{Exit, Sim};
use crate::trace::Lines;

/// The time from the end of a fault until every member has acknowledged a write.
const RECOVERY_MAX: Duration = Duration::from_secs(3);
const PROBE_INTERVAL: Duration = Duration::from_millis(250);

/// A name, a duration in seconds, and the injection, which gets the leader's number.
type Fault = (&'static str, u64, fn(&mut Sim, usize));

const FAULTS: [Fault; 6] = [
    ("a killed leader", 1, |sim, leader| sim.terminate(leader, Exit::Killed)),
    ("a paused leader", 60, |sim, leader| sim.pause(leader, Duration::from_secs(60))),
    ("a muted leader", 4, |sim, leader| all(sim).for_each(|to| sim.net.cut(leader, to))),
    ("an isolated leader", 4, isolate),
    ("all links cut", 4, |sim, _| all(sim).for_each(|number| isolate(sim, number))),
    ("all killed", 1, |sim, _| all(sim).for_each(|number| sim.terminate(number, Exit::Killed))),
];

fn all(sim: &Sim) -> std::ops::Range<usize> {
    0..sim.machines.len()
}

fn isolate(sim: &mut Sim, number: usize) {
    for other in all(sim) {
        sim.net.cut(number, other);
        sim.net.cut(other, number);
    }
}

/// Writes through every member for `time`. Returns how many members acknowledged a write.
fn write_for(sim: &mut Sim, time: Duration) -> usize {
    let (served, end) = (Arc::new(Mutex::new(BTreeSet::new())), sim.kernel.now() + time);
    while sim.kernel.now() < end {
        for handle in sim.servers.all() {
            let served = Arc::clone(&served);
            sim.spawn(Box::pin(async move {
                let put = PutRequest { key: "probe".into(), ..PutRequest::default() };
                if handle.server.put(&Caller::default(), put).await.is_ok() {
                    served.lock().unwrap().insert(handle.number);
                }
            }));
        }
        sim.run_until(sim.kernel.now() + PROBE_INTERVAL, |_| false);
        assert!(!sim.oracles.has_violations(), "{:?}", sim.oracles.violations());
    }
    served.lock().unwrap().len()
}

#[test]
#[ignore = "long run"]
fn every_member_serves_within_three_seconds_after_a_fault() {
    for members in [3, 5] {
        let mut plan = Plan { members, spares: 0, ..Plan::of(1) };
        let flags = &mut plan.flags;
        (flags.pre_vote, flags.checks.initial) = (true, false);
        (flags.snapshot_count, flags.catchup_entries) = (10_000, 5000);
        (flags.quota, flags.limits) = (QUOTA, Limits::default());
        let sim = &mut Sim::new(plan.seed, plan.options(), Lines::Last(0));
        all(sim).for_each(|number| sim.start(number, 0, 0));
        assert_eq!(write_for(sim, Duration::from_secs(10)), members);
        for (name, seconds, inject) in FAULTS {
            let leader = sim.servers.all().into_iter().find(|one| one.node.raft().is_leader);
            let leader = leader.map(|handle| handle.number).unwrap();
            inject(sim, leader);
            write_for(sim, Duration::from_secs(seconds));
            sim.net.restore_links();
            sim.net.reconnect();
            all(sim).for_each(|number| sim.start(number, 0, 0));
            assert_eq!(write_for(sim, RECOVERY_MAX), members, "after {name}");
        }
    }
}
