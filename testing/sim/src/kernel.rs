//! The state that all parts of a simulation share: the clock, the random generator, the event queue
//! and the trace.
//!
//! Independent of members. Scheduled actions are run by the simulation loop, never from within a
//! call to the kernel.
//!
//! Invariant: actions due at the same time run in the order in which they were scheduled.

use std::cmp::Ordering;
use std::collections::BinaryHeap;
use std::fmt::Arguments;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use env::{Monotonic, Rng, SeededRng, Task, Work};

use crate::events::{EVENTS, EventCounts};
use crate::executor::Woken;
use crate::sim::Sim;
use crate::trace::{Lines, Trace};

/// A scheduled action.
pub type Action = Box<dyn FnOnce(&mut Sim) + Send>;

/// The owner of a task or blocking job.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Owner {
    /// A member's process: the machine number and the process number on that machine.
    Process(usize, u64),
    /// Clients and fault injection, which no crash affects.
    External,
}

/// A handle to the shared simulation state. Clones refer to the same state.
#[derive(Clone)]
pub struct Kernel {
    state: Arc<Mutex<State>>,
    /// Outside the lock, because a value that wakes a task may be dropped at any time.
    pub(crate) woken: Woken,
}

struct State {
    now: Monotonic,
    rng: SeededRng,
    actions: BinaryHeap<Scheduled>,
    scheduled: u64,
    spawned: Vec<(Owner, Task)>,
    work: Vec<(Owner, Work)>,
    trace: Trace,
    events: EventCounts,
}

struct Scheduled {
    at: Monotonic,
    number: u64,
    action: Action,
}

impl PartialEq for Scheduled {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl Eq for Scheduled {}

impl PartialOrd for Scheduled {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Scheduled {
    /// Reversed, so that the earliest action is at the top of the max-heap.
    fn cmp(&self, other: &Self) -> Ordering {
        (other.at, other.number).cmp(&(self.at, self.number))
    }
}

impl Kernel {
    /// Creates a kernel at time zero.
    #[must_use]
    pub fn new(seed: u64, lines: Lines) -> Self {
        let state = State {
            now: Monotonic::default(),
            rng: SeededRng::new(seed),
            actions: BinaryHeap::new(),
            scheduled: 0,
            spawned: Vec::new(),
            work: Vec::new(),
            trace: Trace::new(lines),
            events: EventCounts::default(),
        };
        Self { state: Arc::new(Mutex::new(state)), woken: Woken::default() }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The current virtual time.
    #[must_use]
    pub fn now(&self) -> Monotonic {
        self.state().now
    }

    pub(crate) fn set_now(&self, now: Monotonic) {
        self.state().now = now;
    }

    /// Schedules an action at a time.
    pub fn at(&self, at: Monotonic, action: impl FnOnce(&mut Sim) + Send + 'static) {
        let mut state = self.state();
        state.scheduled += 1;
        let scheduled = Scheduled { at, number: state.scheduled, action: Box::new(action) };
        state.actions.push(scheduled);
    }

    /// Schedules an action after a delay.
    pub fn after(&self, wait: Duration, action: impl FnOnce(&mut Sim) + Send + 'static) {
        self.at(self.now() + wait, action);
    }

    /// Removes and returns the next action, if it is due.
    pub(crate) fn due(&self) -> Option<Action> {
        let mut state = self.state();
        let now = state.now;
        let is_due = state.actions.peek().is_some_and(|next| next.at <= now);
        is_due.then(|| state.actions.pop()).flatten().map(|scheduled| scheduled.action)
    }

    /// When the next action is due.
    pub(crate) fn next(&self) -> Option<Monotonic> {
        self.state().actions.peek().map(|scheduled| scheduled.at)
    }

    /// Drops all scheduled actions, new tasks and blocking jobs.
    pub(crate) fn clear_pending(&self) {
        let mut state = self.state();
        let pending = (
            std::mem::take(&mut state.actions),
            std::mem::take(&mut state.spawned),
            std::mem::take(&mut state.work),
        );
        // Unlock first, because destructors may read the clock.
        drop(state);
        drop(pending);
    }

    pub(crate) fn spawn(&self, owner: Owner, task: Task) {
        self.state().spawned.push((owner, task));
    }

    pub(crate) fn take_spawned(&self) -> Vec<(Owner, Task)> {
        std::mem::take(&mut self.state().spawned)
    }

    pub(crate) fn add_work(&self, owner: Owner, work: Work) {
        self.state().work.push((owner, work));
    }

    pub(crate) fn take_work(&self) -> Vec<(Owner, Work)> {
        std::mem::take(&mut self.state().work)
    }
}

/// Randomness.
impl Kernel {
    /// A random number in `0..bound`.
    #[must_use]
    pub fn below(&self, bound: u64) -> u64 {
        self.state().rng.below(bound)
    }

    /// True with the given probability, in parts per million.
    #[must_use]
    pub fn happens(&self, millionths: u64) -> bool {
        millionths > 0 && self.below(1_000_000) < millionths
    }

    /// A random duration below `limit`, biased towards short ones.
    #[must_use]
    pub fn time_up_to(&self, limit: Duration) -> Duration {
        let mut state = self.state();
        let limit = u64::try_from(limit.as_nanos()).unwrap_or(u64::MAX);
        let scale = state.rng.below(3);
        Duration::from_nanos(state.rng.below((limit >> (4 * scale)).max(1)))
    }

    /// Creates an independent generator, seeded from this one.
    #[must_use]
    pub fn rng(&self) -> SeededRng {
        SeededRng::new(self.state().rng.next_u64())
    }
}

/// The trace.
impl Kernel {
    /// Adds a line to the trace.
    pub fn trace(&self, actor: &str, message: Arguments<'_>) {
        let mut state = self.state();
        let now = state.now;
        state.trace.line(now, actor, message);
    }

    /// Adds an event to the trace, and counts it if it is one of [`EVENTS`].
    pub(crate) fn event(&self, name: &str) {
        self.trace("all", format_args!("{name}"));
        if let Some(at) = EVENTS.iter().position(|event| *event == name) {
            self.state().events[at] += 1;
        }
    }

    pub(crate) fn events(&self) -> EventCounts {
        self.state().events
    }

    /// Mixes numbers into the trace hash without adding a line.
    pub fn hash_numbers(&self, numbers: [u64; 3]) {
        self.state().trace.hash_numbers(numbers);
    }

    /// The hash of the trace so far.
    #[must_use]
    pub fn hash(&self) -> u64 {
        self.state().trace.hash()
    }

    /// What happens to the trace's lines.
    pub(crate) fn lines(&self) -> Lines {
        self.state().trace.lines()
    }

    /// The last lines of the trace.
    #[must_use]
    pub fn last_lines(&self) -> Vec<String> {
        self.state().trace.last().map(str::to_owned).collect()
    }
}
