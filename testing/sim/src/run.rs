//! A complete run of one seed: inject faults for a while, stop them, and require the cluster to
//! converge.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use checker::{Counts as Checked, Final, History, Member, Time, Watch};
use env::coverage::Reached;
use env::{Monotonic, SeededRng};
use node::Node;
use proto::etcdserverpb::RangeRequest;
use proto::mvccpb::Event;

use crate::backups::{self, Bucket};
use crate::clients::{self, Probe, Tally, Writer};
use crate::compaction;
use crate::disaster;
use crate::divergence;
use crate::events::EventCounts;
use crate::failover;
use crate::faults::{FaultCounts, FaultEvent};
use crate::forced_cluster;
use crate::joining;
use crate::machine::Machine;
use crate::majority;
use crate::members::Role;
use crate::memory;
use crate::nemesis;
use crate::network::TrafficCounts;
use crate::old_copies;
use crate::oracle::Compared;
use crate::overwritten;
use crate::past;
use crate::plan::{ELECTION, Plan};
use crate::priorities;
use crate::quotas;
use crate::reads;
use crate::record::Record;
use crate::renewals;
use crate::restarts;
use crate::settings;
use crate::shared_faults;
use crate::shortage;
use crate::sim::{ExitCounts, Sim};
use crate::stalled_watcher;
use crate::tasks::SimTasks;
use crate::trace::Lines;
use crate::txn_shapes;
use crate::watch_caches;
use crate::wipes;

/// How long members may take to start once faults have stopped.
const START_TIMEOUT: Duration = Duration::from_secs(90);
/// How long disks may take to finish queued I/O, and the backlog that counts as normal.
const DISKS_TIMEOUT: Duration = Duration::from_secs(600);
const DISK_BUSY_MAX: Duration = Duration::from_secs(1);
/// Once all members run, a new entry must commit within this time.
const COMMIT_TIMEOUT: Duration = ELECTION.saturating_mul(10);
/// Without pre-vote, a member that cannot win disrupts every election in which it times out first,
/// so the number of elections is random.
const COMMIT_TIMEOUT_WITHOUT_PRE_VOTE: Duration = ELECTION.saturating_mul(40);
/// How long clients may take to stop, members to converge, and watches to catch up.
const CONVERGE_TIMEOUT: Duration = Duration::from_secs(40);
/// How long leases that are not renewed may live: their TTL plus a new leader's extension.
const LEASES_TIMEOUT: Duration = Duration::from_secs(30);
/// Extra time for the operator client, which first times out on a broken member when it frees
/// space.
const FREE_SPACE_TIMEOUT: Duration = Duration::from_secs(20);
/// After all streams close, members must soon have no watchers. These are the number of polls and
/// their interval.
const WATCHER_POLLS: u32 = 20;
const WATCHER_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The metric for a member's watcher count.
const WATCHES: &str = "etcd_debugging_mvcc_watcher_total";
/// How long a lease that is not renewed may outlive its TTL: a base for leaderless periods, plus an
/// amount per leader, since each new leader resets and extends every TTL.
const LEASE_GRACE: Duration = Duration::from_secs(120);
const LEASE_GRACE_OF_LEADER: Duration = Duration::from_secs(12);

/// The result of a run.
#[derive(Clone, Debug, Default)]
pub struct Outcome {
    /// The seed that was run.
    pub seed: u64,
    /// The hash of the trace.
    pub hash: u64,
    /// The violations found. Empty if the run passed.
    pub violations: Vec<String>,
    /// The last lines of the trace.
    pub lines: Vec<String>,
    /// The length of the run, in virtual time.
    pub time: Duration,
    /// Peak memory use, in bytes.
    pub peak_memory: u64,
    /// Coverage counters.
    pub counts: Counts,
}

/// The coverage counters of a run.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[allow(missing_docs, reason = "each is documented where it is counted")]
pub struct Counts {
    pub steps: u64,
    pub exits: ExitCounts,
    pub injected: FaultCounts,
    pub traffic: TrafficCounts,
    pub compared: Compared,
    pub checked: Checked,
    pub completed: u64,
    pub lost_responses: u64,
    pub logins: u64,
    pub auth_changes: u64,
    pub tally: Tally,
    pub events: EventCounts,
    pub coverage: Reached,
}

/// Runs a seed.
#[must_use]
pub fn run(plan: &Plan, lines: Lines) -> Outcome {
    run_with(plan, &plan.schedule(), lines)
}

/// Runs a plan with the given fault schedule instead of its own.
#[must_use]
pub fn run_with(plan: &Plan, schedule: &[FaultEvent], lines: Lines) -> Outcome {
    memory::bounded(|| run_through(plan, schedule, lines))
}

fn run_through(plan: &Plan, schedule: &[FaultEvent], lines: Lines) -> Outcome {
    // Discard coverage points from this thread's earlier runs.
    let _ = env::coverage::take();
    let mut sim = Sim::new(plan.seed, plan.options(), lines);
    sim.bucket = Some(Bucket::new(&sim.kernel, plan.backup));
    if plan.joins {
        joining::enable(&mut sim, plan.members, plan.members);
    }
    if plan.has_unbound_members {
        (0..sim.machines.len()).step_by(2).for_each(|number| sim.net.hide_binding(number));
    }
    let tasks = SimTasks::external(&sim.kernel);
    let record = Record::new(&sim.kernel, tasks, Arc::clone(&sim.servers));
    let mut checked = Checked::default();
    let ran = catch_unwind(AssertUnwindSafe(|| run_phases(&mut sim, &record, plan, schedule)));
    match ran {
        Ok(Some((history, restored))) => checked = sim.oracles.history(&history, &restored).counts,
        Ok(None) => {}
        Err(panic) => {
            let text = panic.downcast_ref::<String>().map(String::as_str);
            let text = text.or_else(|| panic.downcast_ref::<&str>().copied());
            sim.oracles.report(format!("panic: {}", text.unwrap_or("of an unknown kind")));
        }
    }
    let seen = record.seen();
    Outcome {
        seed: plan.seed,
        hash: sim.kernel.hash(),
        violations: sim.oracles.violations().to_vec(),
        lines: sim.kernel.last_lines(),
        time: sim.kernel.now().since(Monotonic(0)),
        peak_memory: 0,
        counts: Counts {
            steps: sim.steps,
            exits: sim.exits,
            injected: sim.injected,
            traffic: sim.net.traffic(),
            compared: sim.oracles.compared,
            checked,
            completed: seen.completed,
            lost_responses: seen.lost,
            logins: seen.logins,
            auth_changes: seen.auth_changes,
            tally: seen.tally,
            events: sim.kernel.events(),
            coverage: env::coverage::take(),
        },
    }
}

/// Runs all phases. Returns the client history and the states that were restored from its backup,
/// or `None` if a violation stopped the run early.
fn run_phases(
    sim: &mut Sim,
    record: &Arc<Record>,
    plan: &Plan,
    schedule: &[FaultEvent],
) -> Option<(History, Vec<Final>)> {
    let mut rng = sim.kernel.rng();
    let audit_logs = record.servers.enable_audit_and_quotas();
    begin(sim, record, plan, &mut rng)?;
    record.loss.store(plan.faults.loss, Ordering::Relaxed);
    nemesis::begin(sim, plan.faults, schedule);
    sim.run_until(Monotonic(0) + plan.time, |_| false);
    if plan.faults.members == 0 && majority::restore(sim) {
        majority_serves(sim, record, plan)?;
    }
    nemesis::stop_faults(sim);
    record.loss.store(0, Ordering::Relaxed);
    if joining::is_pending(sim) {
        within(sim, DISKS_TIMEOUT, "all members have joined", |sim| joining::is_complete(sim))?;
    }
    within(sim, START_TIMEOUT, "all members run", all_run)?;
    // A slow sync that has already started still takes its full time, up to a minute.
    within(sim, DISKS_TIMEOUT, "a quorum's disks are done", |sim| quorum_is_done(sim))?;
    let all_are_done = |sim: &mut Sim| !members(sim).any(|machine| is_busy(sim, machine));
    if plan.flags.has_small_quota() {
        commit_soon(sim, record, Probe::Delete, commit_timeout(plan), all_run)?;
        // One member over quota blocks all writes, and freeing its space needs its disk.
        within(sim, DISKS_TIMEOUT, "all disks are done", all_are_done)?;
    }
    commit_soon(
        sim,
        record,
        Probe::Put,
        commit_timeout(plan) + plan.flags.compaction_sleep_total(),
        all_run,
    )?;
    within(sim, DISKS_TIMEOUT, "all disks are done", all_are_done)?;
    stop_clients(sim, record)?;
    let leases = |machine: &Machine| Some(machine.running()?.node().view().leases.len());
    within(sim, LEASES_TIMEOUT, "all leases expire", |sim| {
        members(sim).all(|machine| leases(machine) == Some(0))
    })?;
    let (finals, converged_at) = (wait_for_convergence(sim)?, record.now());
    let settled = finals.iter().map(|found| found.revision).max().unwrap_or_default();
    wait_for_watches(sim, record, settled)?;
    past::count_crossing(sim);
    let restored = backups::restore::points(sim, plan, settled, &mut rng)?;
    quotas::wait_for_counts(sim)?;
    compaction::interrupt(sim, &mut rng)?;
    if sim.oracles.has_violations() {
        return None;
    }
    let mut history = history(sim, record, finals, settled);
    history.watches.iter_mut().for_each(|watch| drop_late_events(watch, converged_at, settled));
    let audited =
        audit_logs.check(&history).map_err(|it| sim.oracles.report(format!("audit log: {it}")));
    record.seen().tally.audit_lines_checked = audited.ok()?;
    run_single_faults(sim, plan, &mut rng)?;
    wait_for_empty_pools(sim)?;
    Some((history, restored))
}

fn stop_clients(sim: &mut Sim, record: &Record) -> Option<()> {
    record.stop();
    within(sim, CONVERGE_TIMEOUT, "all clients stop", |_| {
        record.writing.load(Ordering::Relaxed) == 0
    })
}

/// Lets the clients of a side cluster finish, and checks their history. They must hold no leases.
pub(crate) fn stop_and_check_clients(sim: &mut Sim, record: &Arc<Record>) -> Option<()> {
    stop_clients(sim, record)?;
    let (finals, converged_at) = (wait_for_convergence(sim)?, record.now());
    let settled = finals.first()?.revision;
    wait_for_watches(sim, record, settled)?;
    let mut history = history(sim, record, finals, settled);
    history.watches.iter_mut().for_each(|watch| drop_late_events(watch, converged_at, settled));
    sim.oracles.history(&history, &[]);
    Some(())
}

/// Starts the members and their clients.
fn begin(sim: &mut Sim, record: &Arc<Record>, plan: &Plan, rng: &mut SeededRng) -> Option<()> {
    for machine in &mut sim.machines[plan.members..] {
        machine.role = Role::Spare;
    }
    record.seen().base = past::inherit(sim, plan)?;
    settings::begin(sim, plan);
    for number in 0..plan.members {
        nemesis::start(sim, number, plan.faults, rng);
    }
    clients::begin(sim, record, plan.clients);
    Some(())
}

/// Runs the phases that each check one kind of trouble on a cluster that has converged.
fn run_single_faults(sim: &mut Sim, plan: &Plan, rng: &mut SeededRng) -> Option<()> {
    divergence::run(sim, plan)?;
    reads::run(sim, plan)?;
    renewals::run(sim, plan)?;
    overwritten::run(sim, plan)?;
    old_copies::run(sim, plan)?;
    watch_caches::run(sim, plan)?;
    stalled_watcher::run(sim, plan)?;
    restarts::run(sim, plan)?;
    wipes::run(sim, plan)?;
    priorities::settle(sim, plan)?;
    shared_faults::run(sim, plan, rng)?;
    priorities::settle(sim, plan)?;
    failover::run(sim, plan, rng)?;
    shortage::run(sim, plan, rng)?;
    forced_cluster::run(sim, plan, rng)?;
    disaster::run(sim, plan, rng)?;
    txn_shapes::run(sim, plan)
}

/// Checks that no member has leaked a permit, a waiter or queued bytes.
fn wait_for_empty_pools(sim: &mut Sim) -> Option<()> {
    within(sim, CONVERGE_TIMEOUT, "all pools are empty", |sim| {
        members(sim).filter_map(Machine::running).all(|member| member.node().memory().is_idle())
    })
}

/// Checks that a majority serves while the other members are still broken.
fn majority_serves(sim: &mut Sim, record: &Arc<Record>, plan: &Plan) -> Option<()> {
    let all = 0..sim.hosts().len();
    let restored: Vec<usize> = all.filter(|number| !sim.broken.contains(number)).collect();
    let run = |sim: &mut Sim| restored.iter().all(|one| sim.machines[*one].running().is_some());
    within(sim, START_TIMEOUT, "a majority runs", run)?;
    let are_done = |sim: &mut Sim| !restored.iter().any(|one| is_busy(sim, &sim.machines[*one]));
    within(sim, DISKS_TIMEOUT, "a majority's disks are done", are_done)?;
    let mut time = commit_timeout(plan);
    if plan.flags.has_small_quota() {
        commit_soon(sim, record, Probe::Delete, time, |_| true)?;
        time += FREE_SPACE_TIMEOUT + plan.flags.compaction_sleep_total();
    }
    commit_soon(sim, record, Probe::Put, time, |_| true)
}

/// Whether all members run and no membership change is pending.
fn all_run(sim: &mut Sim) -> bool {
    sim.update_roles();
    sim.changing == 0 && members(sim).all(|machine| machine.running().is_some())
}

const fn commit_timeout(plan: &Plan) -> Duration {
    if plan.flags.pre_vote { COMMIT_TIMEOUT } else { COMMIT_TIMEOUT_WITHOUT_PRE_VOTE }
}

/// Waits until all members have the same state.
fn wait_for_convergence(sim: &mut Sim) -> Option<Vec<Final>> {
    let mut finals = Vec::new();
    within(sim, CONVERGE_TIMEOUT, "all members converge", |sim| {
        converged_states(sim).is_some_and(|found| {
            finals = found;
            true
        })
    })?;
    Some(finals)
}

/// Waits until all watches have reached `newest` and the members have released them.
fn wait_for_watches(sim: &mut Sim, record: &Arc<Record>, newest: i64) -> Option<()> {
    record.target.store(newest, Ordering::Relaxed);
    let idle = Arc::clone(record);
    let all_ended = move |_: &mut Sim| idle.watching.load(Ordering::Relaxed) == 0;
    within(sim, CONVERGE_TIMEOUT, "all watches catch up", all_ended)?;
    // Poll rarely, because each poll renders all metrics.
    for _ in 0..WATCHER_POLLS {
        let end = sim.kernel.now() + WATCHER_POLL_INTERVAL;
        sim.run_until(end, |_| false);
        if members(sim).all(|machine| machine.metric(WATCHES) == Some(0.0)) {
            return wait_for_empty_pools(sim);
        }
    }
    let left: Vec<_> = members(sim).map(|machine| machine.metric(WATCHES)).collect();
    sim.oracles.report(format!("members leak watchers: {left:?}"));
    None
}

/// Drops the events that happened after the final states were read: lease expiries, and calls with
/// an unknown outcome.
fn drop_late_events(watch: &mut Watch, converged_at: Time, settled: i64) {
    let is_early = |event: &Event| event.kv.as_ref().is_none_or(|kv| kv.mod_revision <= settled);
    watch.responses.retain_mut(|response| {
        if response.at <= converged_at || response.events.is_empty() {
            return true;
        }
        response.events.retain(is_early);
        !response.events.is_empty()
    });
}

fn members(sim: &Sim) -> impl Iterator<Item = &Machine> {
    sim.machines.iter().filter(|machine| machine.role == Role::Member)
}

/// Whether a member's disk has a long I/O backlog.
fn is_busy(sim: &Sim, machine: &Machine) -> bool {
    machine.busy_until > sim.kernel.now() + DISK_BUSY_MAX
}

/// Whether the voters without an I/O backlog form a quorum. Learners do not count, and a voter that
/// is permanently down counts as busy.
fn quorum_is_done(sim: &Sim) -> bool {
    let voters = sim.voters();
    let is_done = |number: &&usize| {
        let machine = &sim.machines[**number];
        machine.role == Role::Member && !is_busy(sim, machine)
    };
    2 * voters.iter().filter(is_done).count() > voters.len()
}

/// Waits for a condition, and reports a violation if it does not hold in time.
pub(crate) fn within(
    sim: &mut Sim,
    time: Duration,
    message: &str,
    met: impl FnMut(&mut Sim) -> bool,
) -> Option<()> {
    let end = sim.kernel.now() + time;
    if sim.run_until(end, met) {
        sim.kernel.trace("all", format_args!("{message}"));
        return Some(());
    }
    report_timeout(sim, time, message);
    None
}

/// Reports a timeout, unless there is already another violation.
fn report_timeout(sim: &mut Sim, time: Duration, message: &str) {
    if !sim.oracles.has_violations() {
        let states = sim.machines.iter().map(|machine| {
            let Some(running) = machine.running() else { return "not running".to_owned() };
            let (view, raft) = (running.node().view(), running.node().raft());
            format!("index {}, revision {}, {raft:?}", view.index, view.read.revision())
        });
        let states: Vec<String> = states.collect();
        sim.oracles.report(format!("not within {time:?}: {message}; {states:#?}"));
    }
}

/// Checks that a write commits within `time` now that all expected members run. An earlier entry
/// may still add a voter that is not yet running, which restarts the timer.
fn commit_soon(
    sim: &mut Sim,
    record: &Arc<Record>,
    probe: Probe,
    time: Duration,
    mut all_run: impl FnMut(&mut Sim) -> bool,
) -> Option<()> {
    let done = Arc::new(AtomicBool::new(false));
    let (flag, writer) = (Arc::clone(&done), Writer::new(record));
    sim.spawn(Box::pin(async move {
        writer.write_once(probe).await;
        flag.store(true, Ordering::Relaxed);
    }));
    loop {
        let end = sim.kernel.now() + time;
        sim.run_until(end, |sim| done.load(Ordering::Relaxed) || !all_run(sim));
        if done.load(Ordering::Relaxed) {
            sim.kernel.trace("all", format_args!("a write is acknowledged"));
            return Some(());
        }
        if all_run(sim) {
            report_timeout(sim, time, "a write is acknowledged");
            return None;
        }
        within(sim, START_TIMEOUT, "all members run", &mut all_run)?;
    }
}

/// The members' states, if all are at the same revision.
fn converged_states(sim: &mut Sim) -> Option<Vec<Final>> {
    let running = |machine: &Machine| Some((machine.number, machine.running()?.node()));
    let nodes: Option<Vec<(usize, Node)>> = members(sim).map(running).collect();
    let nodes = nodes?;
    let revision = nodes[0].1.view().read.revision();
    let are_equal = nodes.iter().all(|(_, node)| node.view().read.revision() == revision);
    if !are_equal || revision < sim.oracles.receipts.newest() {
        return None;
    }
    sim.oracles.check_quiescent(&nodes);
    let finals = nodes.iter().map(|(number, node)| content(*number, &node.view()));
    match finals.collect() {
        Ok(finals) => Some(finals),
        Err(error) => {
            sim.oracles.report(error);
            None
        }
    }
}

/// All keys of a view.
pub(crate) fn content(number: usize, view: &apply::View) -> Result<Final, String> {
    let all = Bytes::from_static(b"\0");
    let range = RangeRequest { key: all.clone(), range_end: all, ..RangeRequest::default() };
    let found = view.read.range(&range);
    let found = found.map_err(|error| format!("m{} cannot read: {error}", number + 1))?;
    let kvs = found.kvs.into_iter().map(proto::decode).collect::<Result<_, _>>();
    let kvs = kvs.map_err(|error| format!("m{} has an invalid record: {error}", number + 1))?;
    Ok(Final { member: Member(number as u32), revision: view.read.revision(), kvs })
}

fn history(sim: &Sim, record: &Record, finals: Vec<Final>, settled: i64) -> History {
    let mut seen = record.seen();
    let leaders = u32::try_from(sim.oracles.compared.terms).unwrap_or(u32::MAX);
    let lease_grace = LEASE_GRACE + LEASE_GRACE_OF_LEADER.saturating_mul(leaders);
    let started =
        |(number, at): &(usize, Monotonic)| (Member(*number as u32), Time(at.since(Monotonic(0))));
    History {
        base: seen.base.clone(),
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
