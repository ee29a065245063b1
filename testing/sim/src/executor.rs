//! A single-threaded executor in which the simulation chooses the task to poll.
//!
//! It has no timers: a waiting task runs again only when woken.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Wake, Waker};

use crate::kernel::Owner;

/// A task. It need not be `Send`, because all tasks run on one thread.
pub type Local = Pin<Box<dyn Future<Output = ()>>>;

/// Identifies a task. Ids increase in spawn order.
pub type TaskId = u64;

/// The tasks that were woken and not polled since.
#[derive(Clone, Default)]
pub struct Woken(Arc<Mutex<Vec<TaskId>>>);

impl Woken {
    fn add(&self, id: TaskId) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).push(id);
    }

    fn take_into(&self, into: &mut Vec<TaskId>) {
        into.append(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner));
    }
}

/// A task's waker, which adds the task to the woken list at most once.
struct Flag {
    id: TaskId,
    is_listed: AtomicBool,
    woken: Woken,
}

impl Wake for Flag {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if !self.is_listed.swap(true, Ordering::Relaxed) {
            self.woken.add(self.id);
        }
    }
}

struct Running {
    owner: Owner,
    task: Local,
    flag: Arc<Flag>,
    waker: Waker,
}

/// Owns all tasks of a simulation.
pub struct Executor {
    woken: Woken,
    tasks: BTreeMap<TaskId, Running>,
    next: TaskId,
    ready: Vec<TaskId>,
}

impl Executor {
    /// Creates an executor without tasks.
    #[must_use]
    pub const fn new(woken: Woken) -> Self {
        Self { woken, tasks: BTreeMap::new(), next: 0, ready: Vec::new() }
    }

    /// Adds a task.
    pub fn spawn(&mut self, owner: Owner, task: Local) -> TaskId {
        let id = self.next;
        self.next += 1;
        let flag =
            Arc::new(Flag { id, is_listed: AtomicBool::new(true), woken: self.woken.clone() });
        let waker = Waker::from(Arc::clone(&flag));
        self.tasks.insert(id, Running { owner, task, flag, waker });
        self.ready.push(id);
        id
    }

    /// The tasks that are ready to be polled, with their owners.
    pub fn ready(&mut self) -> impl Iterator<Item = (TaskId, Owner)> {
        self.woken.take_into(&mut self.ready);
        let tasks = &self.tasks;
        self.ready.retain(|id| tasks.contains_key(id));
        // A channel may wake its waiters in a random order that the seed does not control.
        self.ready.sort_unstable();
        self.ready.iter().map(|id| (*id, tasks[id].owner))
    }

    /// Polls a task. Returns whether it has finished.
    pub fn poll(&mut self, id: TaskId) -> bool {
        self.ready.retain(|ready| *ready != id);
        let Some(running) = self.tasks.get_mut(&id) else { return true };
        running.flag.is_listed.store(false, Ordering::Relaxed);
        let mut context = Context::from_waker(&running.waker);
        let is_over = running.task.as_mut().poll(&mut context).is_ready();
        if is_over {
            self.tasks.remove(&id);
        }
        is_over
    }

    /// Drops all tasks of an owner.
    pub fn cancel_all(&mut self, owner: Owner) {
        self.tasks.retain(|_, running| running.owner != owner);
    }
}
