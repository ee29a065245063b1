//! A member's machine: its disk and, if there is one, its process.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use env::{Clock as _, Monotonic, Rng};
use node::stepped::{SteppedNode, Worker};
use node::{Env, Options};
use simenv::{Clocks, Latency, SimClock, SimDisk};
use telemetry::Registry;
use types::{Index, MemberId};

use crate::corruption::FileKind;
use crate::executor::{Local, TaskId};
use crate::joining::Joining;
use crate::kernel::{Kernel, Owner};
use crate::members::Role;
use crate::network::SimNetwork;
use crate::tasks::SimTasks;

/// The slot that receives the result of a start-up.
type StartResult = Arc<Mutex<Option<Result<SteppedNode, String>>>>;

/// The lifecycle stage of a process.
pub(crate) enum Stage {
    /// No process exists.
    Down,
    /// The process is opening its files.
    Starting(TaskId, StartResult),
    /// Start-up has finished, but its simulated disk time has not yet elapsed.
    Opened(Box<SteppedNode>),
    /// The process is running.
    Up(Box<SteppedNode>),
}

/// One simulated host, which outlives the processes that run on it.
pub struct Machine {
    pub(crate) number: usize,
    pub(crate) options: Options,
    /// Set if the member has `--join`.
    pub(crate) joining: Option<Joining>,
    /// Set if it lacks `--join`, but looks for a backup before it bootstraps.
    pub(crate) backup_check: Option<Joining>,
    /// The backup of the running process.
    pub(crate) backup: Weak<uploader::Source>,
    /// Why a process last failed.
    pub(crate) failure: String,
    pub(crate) disk: SimDisk,
    pub(crate) latency: Latency,
    /// The disk's error count when the process started.
    errors_before: u64,
    /// Whether the machine is a spare, a member or removed.
    pub(crate) role: Role,
    /// The member's id, once it has run.
    pub(crate) id: Option<MemberId>,
    /// Whether start-up has ever completed.
    pub(crate) has_run: bool,
    /// The applied index after the last start-up.
    pub(crate) opened_at: Index,
    /// Whether the member has applied entries beyond the bootstrap configuration.
    pub(crate) is_past_bootstrap: bool,
    /// The number of the current or most recent process.
    pub(crate) process: u64,
    pub(crate) stage: Stage,
    /// The process's metrics.
    pub(crate) registry: Registry,
    /// The monotonic time at which each process starts.
    pub(crate) initial_uptime: Duration,
    pub(crate) clocks: Clocks,
    pub(crate) clock: SimClock,
    /// The time at which each thread finishes its current step.
    pub(crate) free_at: [Monotonic; Worker::ALL.len()],
    /// The time at which the start-up task's current I/O finishes.
    pub(crate) disk_until: Monotonic,
    /// Which of the database and its checksum file was corrupted.
    pub(crate) corrupted: Option<FileKind>,
    /// After a graceful shutdown: when the files were closed, and the applied index then.
    pub(crate) closed: Option<(Monotonic, Index)>,
    /// Read errors are injected until this time.
    pub(crate) unreadable_until: Monotonic,
    /// The time at which the disk finishes all I/O submitted so far.
    pub(crate) busy_until: Monotonic,
    /// By snapshot index, the time at which the received database is stored.
    pub(crate) receiving: BTreeMap<u64, Monotonic>,
    /// The process is paused until this time.
    pub(crate) paused_until: Monotonic,
}

impl Machine {
    /// Creates a machine with an empty disk.
    #[must_use]
    pub fn new(number: usize, options: Options) -> Self {
        let disk = Self::empty_disk(&options);
        Self {
            number,
            options,
            joining: None,
            backup_check: None,
            backup: Weak::new(),
            failure: String::new(),
            disk,
            latency: Latency::default(),
            errors_before: 0,
            role: Role::Member,
            id: None,
            has_run: false,
            opened_at: Index(0),
            is_past_bootstrap: false,
            process: 0,
            stage: Stage::Down,
            registry: Registry::new(),
            initial_uptime: Duration::ZERO,
            clocks: Clocks::true_time(),
            clock: SimClock::new(),
            free_at: Default::default(),
            disk_until: Monotonic(0),
            corrupted: None,
            closed: None,
            unreadable_until: Monotonic(0),
            busy_until: Monotonic(0),
            receiving: BTreeMap::new(),
            paused_until: Monotonic(0),
        }
    }

    /// A disk that contains only the parent of the data directory.
    pub(crate) fn empty_disk(options: &Options) -> SimDisk {
        let disk = SimDisk::new();
        disk.put_dir(options.paths.data.parent().unwrap_or(&options.paths.data));
        disk
    }

    pub(crate) const fn owner(&self) -> Owner {
        Owner::Process(self.number, self.process)
    }

    /// The machine's name in traces.
    #[must_use]
    pub fn name(&self) -> String {
        format!("m{}", self.number + 1)
    }

    fn errors(&self) -> u64 {
        let counts = self.disk.counts();
        counts.errors + counts.halves + counts.full
    }

    /// Whether the disk has returned an error to the current process.
    pub(crate) fn has_failed_disk(&self) -> bool {
        self.errors() > self.errors_before
    }

    /// The process, if it is running.
    #[must_use]
    pub fn running(&self) -> Option<&SteppedNode> {
        match &self.stage {
            Stage::Up(stepped) => Some(stepped),
            _ => None,
        }
    }

    /// Whether the machine has joined under another ID than `id`. A real transport rejects the
    /// messages for that former member.
    pub(crate) fn has_replaced(&self, id: MemberId) -> bool {
        self.joining.is_some() && self.id != Some(id)
    }

    /// Whether there is no process.
    #[must_use]
    pub const fn is_down(&self) -> bool {
        matches!(self.stage, Stage::Down)
    }

    /// Whether the process may run this task or, for `None`, a blocking job.
    pub(crate) fn may_run(&self, now: Monotonic, task: Option<TaskId>) -> bool {
        if self.paused_until > now {
            return false;
        }
        match &self.stage {
            Stage::Up(_) => true,
            // Tasks spawned during start-up wait until it has finished.
            Stage::Starting(starting, _) => {
                task.is_none_or(|task| task == *starting) && self.disk_until <= now
            }
            Stage::Down | Stage::Opened(_) => false,
        }
    }

    /// Creates a process and returns its start-up task.
    pub(crate) fn begin(
        &mut self,
        kernel: &Kernel,
        net: &Arc<SimNetwork>,
        (drift, wall_off): (i64, i64),
    ) -> (Local, StartResult) {
        let now = kernel.now();
        self.process += 1;
        self.clocks = Clocks::new(now, drift).with_uptime(self.initial_uptime);
        self.clock = self.clocks.clock(now, wall_off);
        self.errors_before = self.errors();
        self.disk_until = now;
        self.receiving.clear();
        self.free_at = [now; Worker::ALL.len()];
        let tasks = Arc::new(SimTasks::new(kernel.clone(), self.owner(), self.clocks));
        let random = kernel.clone();
        let world = Env {
            disk: Arc::new(self.disk.clone()),
            clock: Arc::new(self.clock.clone()),
            tasks: Arc::clone(&tasks) as _,
            network: net.endpoint(self.owner(), tasks),
            randomness: Arc::new(move || Box::new(random.rng()) as Box<dyn Rng>),
        };
        let options = self.options.clone();
        let outcome = StartResult::default();
        let slot = Arc::clone(&outcome);
        self.registry = Registry::new();
        let registry = self.registry.clone();
        let owner = self.owner();
        let joining = self.joining.as_mut().map(|joining| joining.for_process(owner));
        let backup_check = self.backup_check.as_mut().map(|check| check.for_process(owner));
        let task = Box::pin(async move {
            let started = match (joining, backup_check) {
                (Some(joining), _) => Box::pin(joining.start(&world, &registry, options)).await,
                (None, Some(check)) => {
                    Box::pin(check.start_without_join(&world, &registry, options)).await
                }
                (None, None) => {
                    let started = SteppedNode::start(&world, &registry, &options).await;
                    started.map_err(|error| error.to_string())
                }
            };
            *slot.lock().unwrap_or_else(PoisonError::into_inner) = Some(started);
        });
        (task, outcome)
    }

    /// The time from which a thread has work to do.
    pub(crate) fn due(&self, part: Worker) -> Option<Monotonic> {
        let Stage::Up(stepped) = &self.stage else { return None };
        let due = stepped.due(part)?;
        let due =
            if due <= self.clock.now() { Monotonic(0) } else { self.clocks.to_true_time(due) };
        Some(due.max(self.free_at[part as usize]).max(self.paused_until))
    }

    /// Whether a thread has work to do now.
    pub(crate) fn is_due(&self, part: Worker, now: Monotonic) -> bool {
        // Skips the query if the thread is busy or paused.
        self.free_at[part as usize].max(self.paused_until) <= now
            && self.due(part).is_some_and(|due| due <= now)
    }

    /// The value of one of the process's unlabelled metrics.
    pub(crate) fn metric(&self, name: &str) -> Option<f64> {
        let text = self.registry.render();
        let value = |line: &str| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok();
        text.lines().find_map(value)
    }

    /// Unpauses the process and all its threads.
    pub(crate) const fn resume(&mut self) {
        self.paused_until = Monotonic(0);
        self.free_at = [Monotonic(0); Worker::ALL.len()];
    }

    /// Clears disk faults and pauses. A start-up or shutdown that waits for a slow disk completes
    /// now.
    pub(crate) fn clear_faults(&mut self, now: Monotonic) {
        self.disk.clear_fault();
        self.disk.set_capacity(u64::MAX);
        self.resume();
        self.disk_until = self.disk_until.min(now);
        self.closed = self.closed.map(|(done, applied)| (done.min(now), applied));
    }

    /// Kills the process.
    pub(crate) fn stop(&mut self) {
        self.resume();
        match std::mem::replace(&mut self.stage, Stage::Down) {
            Stage::Down => {}
            Stage::Starting(_, outcome) => {
                let mut outcome = outcome.lock().unwrap_or_else(PoisonError::into_inner);
                if let Some(Ok(stepped)) = outcome.take() {
                    stepped.kill();
                }
            }
            Stage::Opened(stepped) | Stage::Up(stepped) => stepped.kill(),
        }
    }

    /// Replaces the machine's disk.
    pub(crate) fn set_disk(&mut self, disk: SimDisk, now: Monotonic) {
        disk.begin_at(now);
        disk.set_latency(self.latency);
        self.disk = disk;
        self.busy_until = now;
    }

    /// A random duration for a step that does no I/O.
    pub(crate) fn step_duration(kernel: &Kernel) -> Duration {
        const USUALLY_MAX: u64 = 30_000;
        const RARELY_MAX: u64 = 20_000_000;
        let most = if kernel.below(2000) == 0 { RARELY_MAX } else { USUALLY_MAX };
        Duration::from_nanos(1000 + kernel.below(most))
    }
}
