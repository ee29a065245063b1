//! A whole run of a seed: things go wrong for a while, then all is healed, and everything has to
//! come to rest.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use checker::{Base, Counts as Checked, Final, History, Member, Time, Watch};
use env::Monotonic;
use env::marks::Reached;
use node::Node;
use proto::etcdserverpb::RangeRequest;
use proto::mvccpb::Event;

use crate::clients::{self, Probe, Tally, Writer};
use crate::faults::{Strike, Struck};
use crate::leftovers;
use crate::machine::Machine;
use crate::majority;
use crate::members::Standing;
use crate::memory;
use crate::network::Fates;
use crate::oracle::Compared;
use crate::plan::{ELECTION, Plan};
use crate::record::Record;
use crate::sim::{Ends, Sim};
use crate::strike;
use crate::tasks::SimTasks;
use crate::trace::Lines;

/// How long members may take to open their files, once all is healed.
const START_MAX: Duration = Duration::from_secs(90);
/// How long disks may take for what was asked of them before, and how busy they are as they should
/// be.
const DISKS_MAX: Duration = Duration::from_secs(600);
const DISK_BUSY_MAX: Duration = Duration::from_secs(1);
/// Within so many election timeouts something new is committed, once all members run.
const COMMIT_MAX: Duration = ELECTION.saturating_mul(10);
/// Without pre-votes who cannot win an election ends those of the others each time that it is the first:
/// how many there are is chance.
const COMMIT_BY_CHANCE_MAX: Duration = ELECTION.saturating_mul(40);
/// How long clients may take to end, members to agree, and watches to come to their end.
const REST_MAX: Duration = Duration::from_secs(40);
/// How long leases live on that nobody keeps alive: their time, and what a new leader adds to it.
const LEASES_MAX: Duration = Duration::from_secs(30);
/// Who makes room first waits in vain for a member that is broken.
const ROOM_MAX: Duration = Duration::from_secs(20);
/// Once all streams are closed members have no watches soon: how often it is looked, and how long is
/// waited before.
const LEFT_LOOKS: u32 = 20;
const LEFT_PAUSE: Duration = Duration::from_millis(100);
/// How many watches a member has.
const WATCHES: &str = "etcd_debugging_mvcc_watcher_total";
/// A lease that nobody keeps alive may outlive its time by so much, while nobody leads; and by so much
/// with each leader: they begin with the whole time of each lease, and more.
const LEASE_GRACE: Duration = Duration::from_secs(120);
const LEASE_GRACE_OF_LEADER: Duration = Duration::from_secs(12);

/// What came of a run.
#[derive(Clone, Debug, Default)]
pub struct Outcome {
    /// The seed.
    pub seed: u64,
    /// The hash over the trace.
    pub hash: u64,
    /// What was not as it has to be.
    pub wrong: Vec<String>,
    /// The last lines of the trace.
    pub lines: Vec<String>,
    /// How long it was, in virtual time.
    pub time: Duration,
    /// How many bytes of memory it held at most.
    pub held: u64,
    /// What was counted.
    pub counts: Counts,
}

/// What is counted of runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[allow(missing_docs, reason = "each is told where it is counted")]
pub struct Counts {
    pub steps: u64,
    pub ends: Ends,
    pub struck: Struck,
    pub fates: Fates,
    pub compared: Compared,
    pub checked: Checked,
    pub answered: u64,
    pub lost_answers: u64,
    pub logins: u64,
    pub auth_changes: u64,
    pub tally: Tally,
    pub marks: Reached,
}

/// Runs a seed.
#[must_use]
pub fn run(plan: &Plan, lines: Lines) -> Outcome {
    run_with(plan, &plan.strikes(), lines)
}

/// Runs a seed with another schedule than its own.
#[must_use]
pub fn run_with(plan: &Plan, strikes: &[Strike], lines: Lines) -> Outcome {
    memory::bounded(|| run_through(plan, strikes, lines))
}

fn run_through(plan: &Plan, strikes: &[Strike], lines: Lines) -> Outcome {
    // What this thread did before is not this run's.
    let _ = env::marks::take();
    let mut sim = Sim::new(plan.seed, plan.options(), lines);
    let tasks = SimTasks::outside(&sim.kernel);
    let record = Record::new(&sim.kernel, tasks, Arc::clone(&sim.servers));
    let mut checked = Checked::default();
    let ran = catch_unwind(AssertUnwindSafe(|| live(&mut sim, &record, plan, strikes)));
    match ran {
        Ok(Some(history)) => checked = sim.oracles.history(&history).counts,
        Ok(None) => {}
        Err(panic) => {
            let text = panic.downcast_ref::<String>().map(String::as_str);
            let text = text.or_else(|| panic.downcast_ref::<&str>().copied());
            sim.oracles.speak(format!("panic: {}", text.unwrap_or("of an unknown kind")));
        }
    }
    let seen = record.seen();
    Outcome {
        seed: plan.seed,
        hash: sim.kernel.hash(),
        wrong: sim.oracles.spoken().to_vec(),
        lines: sim.kernel.last_lines(),
        time: sim.kernel.now().since(Monotonic(0)),
        held: 0,
        counts: Counts {
            steps: sim.steps,
            ends: sim.ends,
            struck: sim.struck,
            fates: sim.wire.fates(),
            compared: sim.oracles.compared,
            checked,
            answered: seen.answered,
            lost_answers: seen.lost,
            logins: seen.logins,
            auth_changes: seen.auth_changes,
            tally: seen.tally,
            marks: env::marks::take(),
        },
    }
}

/// The run itself; what clients saw, unless something was found before its end.
fn live(sim: &mut Sim, record: &Arc<Record>, plan: &Plan, strikes: &[Strike]) -> Option<History> {
    let mut rng = sim.kernel.rng();
    for machine in &mut sim.machines[plan.members..] {
        machine.standing = Standing::Spare;
    }
    for number in 0..plan.members {
        strike::start(sim, number, plan.faults, &mut rng);
    }
    clients::begin(sim, record, plan.crowd);
    record.loss.store(plan.faults.loss, Ordering::Relaxed);
    strike::begin(sim, plan.faults, strikes);
    sim.run_until(Monotonic(0) + plan.time, |_| false);
    if plan.faults.members == 0 && majority::heal(sim) {
        majority_serves(sim, record, plan)?;
    }
    strike::heal(sim);
    record.loss.store(0, Ordering::Relaxed);
    within(sim, START_MAX, "all members run", all_run)?;
    // A sync that was to take a minute takes it still.
    within(sim, DISKS_MAX, "a quorum's disks are done", |sim| quorum_is_done(sim))?;
    let all_are_done = |sim: &mut Sim| !members(sim).any(|machine| is_busy(sim, machine));
    if plan.flags.has_small_quota() {
        commit_soon(sim, record, Probe::Delete, commit_max(plan), all_run)?;
        // A single member without room keeps all from writing, and room is made by its disk.
        within(sim, DISKS_MAX, "all disks are done", all_are_done)?;
    }
    commit_soon(sim, record, Probe::Put, commit_max(plan) + plan.flags.rests_for_room(), all_run)?;
    within(sim, DISKS_MAX, "all disks are done", all_are_done)?;
    record.end();
    let idle = Arc::clone(record);
    within(sim, REST_MAX, "all clients end", move |_| idle.writing.load(Ordering::Relaxed) == 0)?;
    let leases = |machine: &Machine| Some(machine.running()?.node().view().leases.len());
    let most = members(sim).filter_map(leases).max().unwrap_or_default();
    // A new leader ends those that it finds at three quarters of the rate.
    let rate = (3 * plan.flags.limits.lease_revokes_per_second / 4).max(1);
    let leases_max = LEASES_MAX + Duration::from_secs(most as u64) / rate as u32;
    within(sim, leases_max, "all leases end", |sim| {
        members(sim).all(|machine| leases(machine) == Some(0))
    })?;
    let (finals, agreed_at) = (agree(sim)?, record.now());
    let settled = finals.iter().map(|found| found.revision).max().unwrap_or_default();
    watches_end(sim, record, settled)?;
    leftovers::cut_off(sim, &mut rng)?;
    if sim.oracles.has_spoken() {
        return None;
    }
    let mut history = history(sim, record, finals, settled);
    history.watches.iter_mut().for_each(|watch| end_at(watch, agreed_at, settled));
    Some(history)
}

/// A majority serves, while the others are still broken.
fn majority_serves(sim: &mut Sim, record: &Arc<Record>, plan: &Plan) -> Option<()> {
    let all = 0..sim.machines.len();
    let healed: Vec<usize> = all.filter(|number| !sim.broken.contains(number)).collect();
    let run = |sim: &mut Sim| healed.iter().all(|one| sim.machines[*one].running().is_some());
    within(sim, START_MAX, "a majority runs", run)?;
    let are_done = |sim: &mut Sim| !healed.iter().any(|one| is_busy(sim, &sim.machines[*one]));
    within(sim, DISKS_MAX, "a majority's disks are done", are_done)?;
    let mut time = commit_max(plan);
    if plan.flags.has_small_quota() {
        commit_soon(sim, record, Probe::Delete, time, |_| true)?;
        time += ROOM_MAX + plan.flags.rests_for_room();
    }
    commit_soon(sim, record, Probe::Put, time, |_| true)
}

/// Whether all members run, and nobody waits for a change of them.
fn all_run(sim: &mut Sim) -> bool {
    sim.follow_members();
    sim.changing == 0 && members(sim).all(|machine| machine.running().is_some())
}

const fn commit_max(plan: &Plan) -> Duration {
    if plan.flags.pre_vote { COMMIT_MAX } else { COMMIT_BY_CHANCE_MAX }
}

/// Waits until all members hold the same.
fn agree(sim: &mut Sim) -> Option<Vec<Final>> {
    let mut finals = Vec::new();
    within(sim, REST_MAX, "all members agree", |sim| {
        agreed(sim).is_some_and(|found| {
            finals = found;
            true
        })
    })?;
    Some(finals)
}

/// Waits until all watches have what all members hold.
fn watches_end(sim: &mut Sim, record: &Arc<Record>, newest: i64) -> Option<()> {
    record.target.store(newest, Ordering::Relaxed);
    let idle = Arc::clone(record);
    let all_ended = move |_: &mut Sim| idle.watching.load(Ordering::Relaxed) == 0;
    within(sim, REST_MAX, "all watches have everything", all_ended)?;
    // It is looked at seldom enough: all metrics are written out for it.
    for _ in 0..LEFT_LOOKS {
        let end = sim.kernel.now() + LEFT_PAUSE;
        sim.run_until(end, |_| false);
        if members(sim).all(|machine| machine.metric(WATCHES) == Some(0.0)) {
            return Some(());
        }
    }
    let left: Vec<_> = members(sim).map(|machine| machine.metric(WATCHES)).collect();
    sim.oracles.speak(format!("members have watches that nobody has: {left:?}"));
    None
}

/// Leaves out what came about when it had been looked at what members hold: the end of a lease, or
/// what a client had no answer to.
fn end_at(watch: &mut Watch, agreed_at: Time, settled: i64) {
    let is_early = |event: &Event| event.kv.as_ref().is_none_or(|kv| kv.mod_revision <= settled);
    watch.responses.retain_mut(|response| {
        if response.at <= agreed_at || response.events.is_empty() {
            return true;
        }
        response.events.retain(is_early);
        !response.events.is_empty()
    });
}

fn members(sim: &Sim) -> impl Iterator<Item = &Machine> {
    sim.machines.iter().filter(|machine| machine.standing == Standing::Member)
}

/// Whether a member's disk is far from done with what was asked of it.
fn is_busy(sim: &Sim, machine: &Machine) -> bool {
    machine.busy_until > sim.kernel.now() + DISK_BUSY_MAX
}

/// Whether those who can store something soon are enough to commit it. Learners are of no help there,
/// and a voter that is gone for good counts as one that cannot.
fn quorum_is_done(sim: &Sim) -> bool {
    let voters = sim.voters();
    let is_done = |number: &&usize| {
        let machine = &sim.machines[**number];
        machine.standing == Standing::Member && !is_busy(sim, machine)
    };
    2 * voters.iter().filter(is_done).count() > voters.len()
}

/// Waits for something that has to come true.
fn within(
    sim: &mut Sim,
    time: Duration,
    what: &str,
    met: impl FnMut(&mut Sim) -> bool,
) -> Option<()> {
    let end = sim.kernel.now() + time;
    if sim.run_until(end, met) {
        sim.kernel.note("all", format_args!("{what}"));
        return Some(());
    }
    report_late(sim, time, what);
    None
}

/// Says what did not come true in time, unless something else is wrong.
fn report_late(sim: &mut Sim, time: Duration, what: &str) {
    if !sim.oracles.has_spoken() {
        let states = sim.machines.iter().map(|machine| {
            let Some(running) = machine.running() else { return "not running".to_owned() };
            let (view, raft) = (running.node().view(), running.node().raft());
            format!("index {}, revision {}, {raft:?}", view.index, view.read.revision())
        });
        let states: Vec<String> = states.collect();
        sim.oracles.speak(format!("not within {time:?}: {what}; {states:#?}"));
    }
}

/// A write goes through soon, now that all run who are to. An entry from before may bring another one
/// yet, who has a vote before it runs: then time begins anew.
fn commit_soon(
    sim: &mut Sim,
    record: &Arc<Record>,
    probe: Probe,
    time: Duration,
    mut all_run: impl FnMut(&mut Sim) -> bool,
) -> Option<()> {
    let done = Arc::new(AtomicBool::new(false));
    let (told, writer) = (Arc::clone(&done), Writer::new(record));
    sim.spawn(Box::pin(async move {
        writer.write_once(probe).await;
        told.store(true, Ordering::Relaxed);
    }));
    loop {
        let end = sim.kernel.now() + time;
        sim.run_until(end, |sim| done.load(Ordering::Relaxed) || !all_run(sim));
        if done.load(Ordering::Relaxed) {
            sim.kernel.note("all", format_args!("a write is acknowledged"));
            return Some(());
        }
        if all_run(sim) {
            report_late(sim, time, "a write is acknowledged");
            return None;
        }
        within(sim, START_MAX, "all members run", &mut all_run)?;
    }
}

/// What all members hold, once they are at one revision.
fn agreed(sim: &mut Sim) -> Option<Vec<Final>> {
    let running = |machine: &Machine| Some((machine.number, machine.running()?.node()));
    let nodes: Option<Vec<(usize, Node)>> = members(sim).map(running).collect();
    let nodes = nodes?;
    let revision = nodes[0].1.view().read.revision();
    let are_equal = nodes.iter().all(|(_, node)| node.view().read.revision() == revision);
    if !are_equal || revision < sim.oracles.ledger.newest() {
        return None;
    }
    sim.oracles.at_rest(&nodes);
    let finals = nodes.iter().map(|(number, node)| content(*number, node));
    match finals.collect() {
        Ok(finals) => Some(finals),
        Err(error) => {
            sim.oracles.speak(error);
            None
        }
    }
}

fn content(number: usize, node: &Node) -> Result<Final, String> {
    let view = node.view();
    let all = Bytes::from_static(b"\0");
    let range = RangeRequest { key: all.clone(), range_end: all, ..RangeRequest::default() };
    let found = view.read.range(&range);
    let found = found.map_err(|error| format!("m{} cannot read: {error}", number + 1))?;
    let kvs = found.kvs.into_iter().map(proto::decode).collect::<Result<_, _>>();
    let kvs = kvs.map_err(|error| format!("m{} has no record: {error}", number + 1))?;
    Ok(Final { member: Member(number as u32), revision: view.read.revision(), kvs })
}

fn history(sim: &Sim, record: &Record, finals: Vec<Final>, settled: i64) -> History {
    let mut seen = record.seen();
    let leaders = u32::try_from(sim.oracles.compared.terms).unwrap_or(u32::MAX);
    let lease_grace = LEASE_GRACE + LEASE_GRACE_OF_LEADER.saturating_mul(leaders);
    let started =
        |(number, at): &(usize, Monotonic)| (Member(*number as u32), Time(at.since(Monotonic(0))));
    History {
        base: Base::default(),
        operations: std::mem::take(&mut seen.operations),
        watches: std::mem::take(&mut seen.watches),
        starts: sim.starts.iter().map(started).collect(),
        hashes: Vec::new(),
        finals,
        end: record.now(),
        settled: Some(settled),
        lease_grace: Some(lease_grace),
    }
}
