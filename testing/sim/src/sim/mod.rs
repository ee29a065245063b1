//! The simulation loop over members, tasks and the network.
//!
//! Invariants: one step runs at a time, chosen by the seed from all runnable ones; time advances
//! only when nothing is runnable.

mod control;

use std::collections::BTreeSet;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use env::{Monotonic, Work};
use node::stepped::{PendingIo, Worker};
use node::{ClusterState, Options};
use types::{Index, MemberId};

use crate::backups::{self, Bucket};
use crate::executor::{Executor, TaskId};
use crate::faults::FaultCounts;
use crate::joining::{self, Joins};
use crate::kernel::{Kernel, Owner};
use crate::machine::{Machine, Stage};
use crate::members::Role;
use crate::network::SimNetwork;
use crate::oracle::Oracles;
use crate::plan::Plan;
use crate::rollback;
use crate::servers::Servers;
use crate::trace::Lines;
use crate::versions;

/// I/O completions for a paused member wait until it resumes. They poll at this interval, because a
/// pause may be cut short.
const PAUSE_POLL: Duration = Duration::from_millis(5);

/// A run that takes this many steps is considered stuck.
const STEPS_MAX: u64 = 5_000_000;

/// The interval at which disks discard their finished history.
const FORGET_INTERVAL: Duration = Duration::from_millis(500);

/// A step that is runnable now.
#[derive(Clone, Copy, Debug)]
enum Choice {
    Task(TaskId),
    Work(usize),
    Step(usize, Worker),
    Opened(usize),
}

/// How a process is terminated.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Exit {
    /// The process is killed, and the machine stays up.
    Killed,
    /// The machine loses power.
    PowerCut,
}

/// Counters of process exits.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ExitCounts {
    /// Kills of a running process.
    pub kills: u64,
    /// Power cuts of a running process.
    pub power_cuts: u64,
    /// Kills and power cuts during start-up.
    pub in_start: u64,
    /// Exits on a fatal error, such as a disk failure.
    pub failures: u64,
    /// Graceful shutdowns.
    pub stops: u64,
}

/// The whole state of one simulation.
pub struct Sim {
    /// The clock, random generator, event queue and trace.
    pub kernel: Kernel,
    /// The network between members.
    pub net: Arc<SimNetwork>,
    /// The machines of all members and spares.
    pub machines: Vec<Machine>,
    /// The members that clients can reach.
    pub servers: Arc<Servers>,
    /// The invariant checkers.
    pub oracles: Oracles,
    /// Counters of process exits.
    pub exits: ExitCounts,
    /// The number of steps so far.
    pub steps: u64,
    /// The machine and time of every start.
    pub starts: Vec<(usize, Monotonic)>,
    /// Counters of injected faults.
    pub injected: FaultCounts,
    /// Whether disks keep their whole history, with markers for acknowledged revisions.
    pub is_recording: bool,
    /// Whether fault injection has stopped.
    pub faults_stopped: bool,
    /// The members without `--join` whose data was wiped.
    pub wiped: Vec<usize>,
    pub(crate) rollback: Option<rollback::Unnoticed>,
    /// Whether a power cut preserves the WAL's durable offsets (`wal::DURABLE_OFFSETS_FILE`). With
    /// corruption enabled, losing the newest one with the WAL's tail would look like a torn write.
    pub(crate) keeps_durable_offsets: bool,
    /// During a downgrade: an applied index at which the downgrade was known.
    pub(crate) downgrade_known: Option<Index>,
    /// The members that stay broken while a majority is restored.
    pub(crate) broken: Vec<usize>,
    /// The learners whose promotion was requested.
    pub(crate) promoting: BTreeSet<MemberId>,
    /// The number of membership changes in flight.
    pub(crate) changing: usize,
    /// The store that the members back up to, if they do.
    pub(crate) bucket: Option<Arc<Bucket>>,
    /// The state of the members that have `--join`.
    pub(crate) joins: Joins,
    /// The plan from which the members' flags deviate, if they do.
    pub(crate) varied_plan: Option<Plan>,
    executor: Executor,
    work: Vec<(Owner, Work)>,
    choices: Vec<Choice>,
    _clear_on_drop: ClearOnDrop,
}

/// Clears the kernel's queues on drop: their entries hold the kernel, forming a cycle.
struct ClearOnDrop(Kernel);

impl Drop for ClearOnDrop {
    fn drop(&mut self) {
        self.0.clear_pending();
    }
}

impl Sim {
    /// Creates a simulation with all machines down.
    #[must_use]
    pub fn new(seed: u64, options: Vec<Options>, lines: Lines) -> Self {
        let kernel = Kernel::new(seed, lines);
        let numbered = options.into_iter().enumerate();
        let machines = numbered.map(|(number, options)| Machine::new(number, options)).collect();
        let sim = Self {
            net: SimNetwork::new(kernel.clone()),
            machines,
            servers: Arc::default(),
            oracles: Oracles::default(),
            exits: ExitCounts::default(),
            steps: 0,
            starts: Vec::new(),
            injected: FaultCounts::default(),
            is_recording: false,
            faults_stopped: false,
            wiped: Vec::new(),
            rollback: None,
            keeps_durable_offsets: false,
            downgrade_known: None,
            broken: Vec::new(),
            promoting: BTreeSet::new(),
            changing: 0,
            bucket: None,
            joins: Joins::default(),
            varied_plan: None,
            executor: Executor::new(kernel.woken.clone()),
            work: Vec::new(),
            choices: Vec::new(),
            _clear_on_drop: ClearOnDrop(kernel.clone()),
            kernel,
        };
        sim.kernel.after(FORGET_INTERVAL, Self::forget);
        sim
    }

    /// Runs until `met` holds, time reaches `end`, or a violation is found. Returns whether `met`
    /// held.
    pub fn run_until(&mut self, end: Monotonic, mut met: impl FnMut(&mut Self) -> bool) -> bool {
        loop {
            if met(self) {
                return true;
            }
            if self.kernel.now() >= end || self.oracles.has_violations() {
                return false;
            }
            while self.step() {
                if self.oracles.has_violations() {
                    return false;
                }
            }
            let next = self.next().map_or(end, |next| next.min(end));
            self.kernel.set_now(next);
            for machine in &self.machines {
                machine.clocks.set(&machine.clock, next);
            }
        }
    }

    /// Runs one runnable step. Returns `false` if there is none.
    fn step(&mut self) -> bool {
        if let Some(action) = self.kernel.due() {
            action(self);
            return true;
        }
        for (owner, task) in self.kernel.take_spawned() {
            if self.is_alive(owner) {
                self.executor.spawn(owner, task);
            }
        }
        self.work.append(&mut self.kernel.take_work());
        self.find_choices();
        if self.choices.is_empty() {
            return false;
        }
        let chosen = self.kernel.below(self.choices.len() as u64) as usize;
        self.steps += 1;
        if self.steps == STEPS_MAX {
            self.oracles.report(format!("stuck after {STEPS_MAX} steps"));
        }
        match self.choices[chosen] {
            Choice::Task(id) => self.poll(id),
            Choice::Work(index) => self.do_work(index),
            Choice::Step(number, part) => self.step_worker(number, part),
            Choice::Opened(number) => self.opened(number),
        }
        true
    }

    fn find_choices(&mut self) {
        let now = self.kernel.now();
        let Self { choices, executor, machines, work, .. } = self;
        choices.clear();
        let may_run = |owner, task| match owner {
            Owner::External => true,
            Owner::Process(number, _) => machines[number].may_run(now, task),
        };
        for (id, owner) in executor.ready() {
            if may_run(owner, Some(id)) {
                choices.push(Choice::Task(id));
            }
        }
        for (index, (owner, _)) in work.iter().enumerate() {
            if may_run(*owner, None) {
                choices.push(Choice::Work(index));
            }
        }
        for machine in machines.iter() {
            match &machine.stage {
                Stage::Up(_) => {
                    let parts = Worker::ALL.into_iter().filter(|part| machine.is_due(*part, now));
                    choices.extend(parts.map(|part| Choice::Step(machine.number, part)));
                }
                Stage::Opened(_) if machine.disk_until.max(machine.paused_until) <= now => {
                    choices.push(Choice::Opened(machine.number));
                }
                _ => {}
            }
        }
    }

    /// The next time at which a step becomes runnable.
    fn next(&self) -> Option<Monotonic> {
        let now = self.kernel.now();
        let of_machine = |machine: &Machine| match &machine.stage {
            Stage::Up(_) => {
                let due = Worker::ALL.iter().filter_map(|part| machine.due(*part)).min();
                let resumed = Some(machine.paused_until).filter(|until| *until > now);
                due.into_iter().chain(resumed).min()
            }
            Stage::Starting(..) | Stage::Opened(_) => {
                Some(machine.disk_until.max(machine.paused_until)).filter(|until| *until > now)
            }
            Stage::Down => None,
        };
        self.machines.iter().filter_map(of_machine).chain(self.kernel.next()).min()
    }

    fn is_alive(&self, owner: Owner) -> bool {
        match owner {
            Owner::External => true,
            Owner::Process(number, process) => {
                self.machines[number].process == process && !self.machines[number].is_down()
            }
        }
    }

    fn poll(&mut self, id: TaskId) {
        let now = self.kernel.now();
        self.kernel.hash_numbers([1, id, now.0]);
        let owner = self.executor.ready().find(|(ready, _)| *ready == id).map(|(_, owner)| owner);
        if let Some(Owner::Process(number, _)) = owner {
            self.machines[number].disk.begin_at(now);
        }
        let is_over = self.executor.poll(id);
        let Some(Owner::Process(number, _)) = owner else { return };
        let machine = &mut self.machines[number];
        let Stage::Starting(starting, outcome) = &machine.stage else {
            self.check_failure(number);
            return;
        };
        if *starting != id {
            return;
        }
        machine.disk_until = machine.disk.time().max(now);
        machine.busy_until = machine.busy_until.max(machine.disk_until);
        if is_over {
            let outcome = outcome.lock().unwrap_or_else(PoisonError::into_inner).take();
            match outcome.expect("a finished start-up has a result") {
                Ok(stepped) => machine.stage = Stage::Opened(Box::new(stepped)),
                Err(error) => self.failed(number, &format!("does not start: {error}")),
            }
        }
        joining::faults::on_writes(self, number);
    }

    fn do_work(&mut self, index: usize) {
        let (owner, work) = self.work.swap_remove(index);
        let now = self.kernel.now();
        self.kernel.hash_numbers([2, index as u64, now.0]);
        let Owner::Process(number, _) = owner else {
            work()();
            return;
        };
        let disk = self.machines[number].disk.clone();
        disk.begin_at(now);
        let finish = work();
        let done = disk.time().max(now);
        let machine = &mut self.machines[number];
        machine.busy_until = machine.busy_until.max(done);
        self.kernel.at(done, move |sim| sim.finish(owner, finish));
    }

    fn finish(&mut self, owner: Owner, finish: Box<dyn FnOnce() + Send>) {
        let Owner::Process(number, _) = owner else { return };
        if !self.is_alive(owner) {
            return;
        }
        if self.machines[number].paused_until > self.kernel.now() {
            self.kernel.after(PAUSE_POLL, move |sim| sim.finish(owner, finish));
            return;
        }
        finish();
        self.check_failure(number);
    }

    fn step_worker(&mut self, number: usize, part: Worker) {
        let (now, bootstrap_entries) = (self.kernel.now(), self.machines.len() as u64);
        self.kernel.hash_numbers([3 + part as u64, number as u64, now.0]);
        let machine = &mut self.machines[number];
        let owner = machine.owner();
        let Stage::Up(stepped) = &mut machine.stage else { return };
        machine.disk.begin_at(now);
        let is_inline = part == Worker::Raft
            && machine.free_at[Worker::Apply as usize] <= now
            && self.kernel.below(2) == 0
            && stepped.step_inline();
        let pending_io = if is_inline { None } else { stepped.step(part) };
        machine.free_at[part as usize] = now + Machine::step_duration(&self.kernel);
        if let Some(pending_io) = pending_io {
            let done = machine.disk.time().max(machine.free_at[part as usize]);
            machine.busy_until = machine.busy_until.max(done);
            self.kernel.at(done, move |sim| sim.deliver_io(owner, pending_io));
        }
        let node = stepped.node();
        machine.is_past_bootstrap =
            machine.is_past_bootstrap || node.view().index > Index(bootstrap_entries);
        if machine.role == Role::Stranded {
            return self.check_failure(number);
        }
        if part == Worker::Raft {
            self.oracles.raft(&self.kernel, number, &node);
        }
        if part == Worker::Apply || is_inline {
            self.bucket.iter().for_each(|bucket| bucket.applied(node.view().read.revision()));
            self.oracles.applied(&self.kernel, number, &node);
        }
        self.check_failure(number);
    }

    fn deliver_io(&mut self, owner: Owner, pending_io: PendingIo) {
        let Owner::Process(number, _) = owner else { return };
        if !self.is_alive(owner) {
            return;
        }
        if self.machines[number].paused_until > self.kernel.now() {
            self.kernel.after(PAUSE_POLL, move |sim| sim.deliver_io(owner, pending_io));
            return;
        }
        if let Stage::Up(stepped) = &mut self.machines[number].stage {
            stepped.deliver(pending_io);
        }
        self.check_failure(number);
    }

    fn opened(&mut self, number: usize) {
        if self.wiped.contains(&number) {
            self.oracles
                .report(format!("{} starts without its data", self.machines[number].name()));
            return self.erase(number);
        }
        let machine = &mut self.machines[number];
        let Stage::Opened(stepped) = std::mem::replace(&mut machine.stage, Stage::Down) else {
            return;
        };
        let node = stepped.node();
        joining::check_id(self, number, node.member_id());
        let machine = &mut self.machines[number];
        (machine.id, machine.has_run) = (Some(node.member_id()), true);
        machine.opened_at = node.view().index;
        self.kernel.trace(
            &machine.name(),
            format_args!(
                "runs, applied {} at revision {}",
                node.view().index,
                node.view().read.revision()
            ),
        );
        if machine.role == Role::Stranded {
            machine.stage = Stage::Up(stepped);
            return self.net.set_up(number, true);
        }
        // An unreadable database is replaced by a peer's, which may be older.
        let is_own = |(done, _): &(Monotonic, Index)| *done >= machine.unreadable_until;
        let closed = machine.closed.take().filter(is_own).map(|(_, applied)| applied);
        self.oracles.started(&self.kernel, number, &node, closed);
        self.servers.start(&self.kernel, machine, &node);
        machine.stage = Stage::Up(stepped);
        self.net.set_up(number, true);
        backups::start(self, number);
        self.check_failure(number);
    }

    /// Handles a process that has hit a fatal error.
    fn check_failure(&mut self, number: usize) {
        let Stage::Up(stepped) = &self.machines[number].stage else { return };
        if let Some(reason) = stepped.node().failure() {
            self.failed(number, &format!("exits: {reason}"));
        }
    }

    /// Handles a fatal error, which is a violation unless an injected fault explains it.
    fn failed(&mut self, number: usize, reason: &str) {
        let name = self.machines[number].name();
        self.kernel.trace(&name, format_args!("{reason}"));
        let is_premature = versions::was_premature(self, number, reason);
        let machine = &self.machines[number];
        // A joining member's initial cluster may be out of date by now.
        let joins = machine.options.cluster_state == ClusterState::Existing && !machine.has_run;
        let is_removed = matches!(machine.role, Role::Removed | Role::Stranded);
        let is_wiped = self.wiped.contains(&number) || self.oracles.corrupted == Some(number);
        let is_refused = machine.joining.as_ref().is_some_and(|it| it.expects_exit(reason));
        let is_expected = joins || is_removed || is_wiped || is_premature || is_refused;
        if !machine.has_failed_disk() && !is_expected && !self.oracles.allows_forks {
            self.oracles.report(format!("{name} {reason}"));
        }
        reason.clone_into(&mut self.machines[number].failure);
        self.exits.failures += 1;
        self.drop_process(number, Exit::Killed);
        let (machine, now) = (&mut self.machines[number], self.kernel.now());
        let (disk, index) = (machine.disk.killed_at(now), machine.options.paths.index());
        // The process removes its index file before it exits, however long that takes.
        if machine.disk.content(&index).is_none() {
            let _ = env::Disk::remove_file(&disk, &index);
        }
        let old_disk = machine.disk.clone();
        machine.set_disk(disk, now);
        rollback::on_failure(self, number, reason, &old_disk);
    }

    /// Spawns a task that belongs to no member.
    pub fn spawn(&mut self, task: env::Task) {
        self.kernel.spawn(Owner::External, task);
    }

    fn forget(sim: &mut Self) {
        let now = sim.kernel.now();
        if !sim.is_recording {
            sim.machines.iter().for_each(|machine| machine.disk.forget_before(now));
        }
        sim.kernel.after(FORGET_INTERVAL, Self::forget);
    }

    /// Records an acknowledged put, which must survive from now on.
    pub(crate) fn acknowledged(&mut self, revision: i64, key: Bytes, value: Bytes) {
        self.oracles.receipts.put(revision, key, value);
        if self.is_recording {
            let newest = self.oracles.receipts.newest();
            self.machines.iter().for_each(|machine| machine.disk.mark(newest as u64));
        }
    }
}
