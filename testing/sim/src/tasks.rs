//! The runtime of a simulated process: tasks, blocking jobs, and timers on the process's own clock.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use env::{Monotonic, Task, Tasks, Work};
use simenv::Clocks;

use crate::kernel::{Kernel, Owner};

/// Implements [`Tasks`] on the simulation kernel.
pub struct SimTasks {
    kernel: Kernel,
    owner: Owner,
    clocks: Clocks,
}

impl SimTasks {
    /// Creates the runtime of `owner`, with timers that follow `clocks`.
    #[must_use]
    pub const fn new(kernel: Kernel, owner: Owner, clocks: Clocks) -> Self {
        Self { kernel, owner, clocks }
    }

    /// The runtime for tasks that belong to no member.
    #[must_use]
    pub fn external(kernel: &Kernel) -> Arc<dyn Tasks> {
        Arc::new(Self::new(kernel.clone(), Owner::External, Clocks::true_time()))
    }
}

impl Tasks for SimTasks {
    fn spawn(&self, task: Task) {
        self.kernel.spawn(self.owner, task);
    }

    fn spawn_blocking(&self, work: Work) {
        self.kernel.add_work(self.owner, work);
    }

    fn sleep(&self, duration: Duration) -> Task {
        let kernel = self.kernel.clone();
        let until = self.clocks.after(kernel.now(), duration);
        Box::pin(Sleep { kernel, until, is_scheduled: false })
    }
}

struct Sleep {
    kernel: Kernel,
    until: Monotonic,
    is_scheduled: bool,
}

impl Future for Sleep {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        if self.kernel.now() >= self.until {
            return Poll::Ready(());
        }
        // Schedule only once: a sleep stays in one task, whose waker never changes.
        if !self.is_scheduled {
            self.is_scheduled = true;
            let waker = context.waker().clone();
            self.kernel.at(self.until, move |_| waker.wake());
        }
        Poll::Pending
    }
}
