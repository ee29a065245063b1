//! A future that either its runtime or a borrower polls.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Wake, Waker};

use tokio::runtime::Handle;
use types::{locked, try_locked};

use crate::{budget, scope};

type Connection = Pin<Box<dyn Future<Output = io::Result<()>> + Send>>;

/// A connection's future, which the thread of a [`scope`](crate::scope) may poll too. Its result or
/// its panic reaches the task that awaits it.
pub struct Lendable(Arc<Task>);

pub(crate) struct Task {
    /// Locked for the duration of a poll.
    state: Mutex<State>,
    home: Mutex<Home>,
    runtime: Handle,
}

enum State {
    Running(Connection),
    Finished(std::thread::Result<io::Result<()>>),
    Taken,
}

/// The runtime's task that awaits the future.
struct Home {
    waker: Waker,
    /// Its poll has found the future borrowed, so the borrower must wake it.
    has_missed: bool,
}

impl Lendable {
    /// Wraps a future of the current runtime.
    ///
    /// # Panics
    /// Outside a runtime.
    #[must_use]
    pub fn new(connection: Connection) -> Self {
        Self(Arc::new(Task {
            state: Mutex::new(State::Running(connection)),
            home: Mutex::new(Home { waker: Waker::noop().clone(), has_missed: false }),
            runtime: Handle::current(),
        }))
    }
}

impl Future for Lendable {
    type Output = io::Result<()>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let task = &self.0;

        // A borrower locks `home` after it has released `state`, so it sees the flag.
        let mut home = locked(&task.home);
        home.waker.clone_from(context.waker());
        let Some(mut state) = try_locked(&task.state) else {
            home.has_missed = true;
            return Poll::Pending;
        };
        drop(home);

        task.poll(&mut state);
        if matches!(*state, State::Running(_)) {
            return Poll::Pending;
        }
        match std::mem::replace(&mut *state, State::Taken) {
            State::Finished(Ok(result)) => Poll::Ready(result),
            State::Finished(Err(panic)) => resume_unwind(panic),
            State::Running(_) | State::Taken => panic!("a finished connection is polled"),
        }
    }
}

impl Drop for Lendable {
    /// Wakers keep the task alive, so the connection is dropped here. That waits for a borrowed
    /// poll, which therefore never outlives the runtime.
    fn drop(&mut self) {
        let state = std::mem::replace(&mut *locked(&self.0.state), State::Taken);
        drop(state);
        locked(&self.0.home).waker = Waker::noop().clone();
    }
}

impl Task {
    pub(crate) fn wake_runtime(&self) {
        // The woken task needs this lock at once.
        let waker = locked(&self.home).waker.clone();
        waker.wake();
    }

    /// Polls the future on the calling thread, unless another thread is polling it.
    pub(crate) fn poll_borrowed(self: &Arc<Self>) {
        let Some(mut state) = try_locked(&self.state) else { return self.wake_runtime() };

        // The future may start tasks and timers.
        let entered = self.runtime.enter();
        budget::borrowed(|| self.poll(&mut state));
        drop(entered);

        let is_finished = matches!(*state, State::Finished(_));
        drop(state);
        let has_missed = std::mem::take(&mut locked(&self.home).has_missed);
        if has_missed || is_finished {
            self.wake_runtime();
        }
    }

    fn poll(self: &Arc<Self>, state: &mut State) {
        let waker = Waker::from(Arc::clone(self));
        let polled = catch_unwind(AssertUnwindSafe(|| {
            if let State::Running(connection) = state
                && let Poll::Ready(result) =
                    connection.as_mut().poll(&mut Context::from_waker(&waker))
            {
                *state = State::Finished(Ok(result));
            }
        }));
        if let Err(panic) = polled {
            *state = State::Finished(Err(panic));
        }
    }
}

impl Wake for Task {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if !scope::collect(self) {
            self.wake_runtime();
        }
    }
}
