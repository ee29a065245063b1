//! The state that a simulation's clients share, and what they observed.

use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use checker::{Base, Operation, Time, Watch};
use env::{Monotonic, Task, Tasks};

use crate::clients::{DisarmRequests, Tally};
use crate::kernel::Kernel;
use crate::servers::Servers;

/// The clients' shared handles, progress and observations.
pub struct Record {
    /// The clock and random generator.
    pub kernel: Kernel,
    /// The clients' runtime.
    pub tasks: Arc<dyn Tasks>,
    /// The members that clients can reach.
    pub servers: Arc<Servers>,
    stopped: AtomicBool,
    /// The number of writing clients that are still running.
    pub writing: AtomicU64,
    /// The number of watchers that are still running.
    pub watching: AtomicU64,
    /// The revision up to which the history was watched without a gap. Compactions must not go past
    /// it.
    pub recorded: AtomicI64,
    /// A watch is complete once it reaches this revision. 0 while clients are still writing.
    pub target: AtomicI64,
    /// Probability that a response is lost, in parts per million.
    pub loss: AtomicU64,
    disarm_requests: Mutex<DisarmRequests>,
    seen: Mutex<Seen>,
}

/// The clients' observations and counters.
#[derive(Default)]
pub struct Seen {
    /// The state before the first call.
    pub base: Base,
    /// All finished calls.
    pub operations: Vec<Operation>,
    /// The watches of all finished watchers.
    pub watches: Vec<Watch>,
    /// Successful calls.
    pub completed: u64,
    /// Lost responses.
    pub lost: u64,
    /// Login attempts.
    pub logins: u64,
    /// Requested changes to users, roles and the auth setting.
    pub auth_changes: u64,
    /// Coverage counters for other client activity.
    pub tally: Tally,
}

impl Record {
    /// Creates an empty record.
    #[must_use]
    pub fn new(kernel: &Kernel, tasks: Arc<dyn Tasks>, servers: Arc<Servers>) -> Arc<Self> {
        Arc::new(Self {
            kernel: kernel.clone(),
            tasks,
            servers,
            stopped: AtomicBool::new(false),
            writing: AtomicU64::new(0),
            watching: AtomicU64::new(0),
            recorded: AtomicI64::new(0),
            target: AtomicI64::new(0),
            loss: AtomicU64::new(0),
            disarm_requests: Mutex::default(),
            seen: Mutex::default(),
        })
    }

    /// Locks and returns the observations so far.
    pub fn seen(&self) -> MutexGuard<'_, Seen> {
        self.seen.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The revision of the history's first write.
    #[must_use]
    pub fn first_revision(&self) -> i64 {
        self.seen().base.revision + 1
    }

    /// Locks and returns the state of the requests to disarm the NOSPACE alarm.
    pub fn disarm_requests(&self) -> MutexGuard<'_, DisarmRequests> {
        self.disarm_requests.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The current virtual time, in the checker's format.
    #[must_use]
    pub fn now(&self) -> Time {
        Time(self.kernel.now().since(Monotonic(0)))
    }

    /// Stops the clients. Watches continue.
    pub fn stop(&self) {
        self.stopped.store(true, Ordering::Relaxed);
    }

    /// Whether the clients must stop.
    #[must_use]
    pub fn is_stopped(&self) -> bool {
        self.stopped.load(Ordering::Relaxed)
    }

    /// Resolves after `time` of virtual time.
    #[must_use]
    pub fn sleep(&self, time: Duration) -> Task {
        self.tasks.sleep(time)
    }
}
