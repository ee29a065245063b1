//! The async runtime interface: spawning tasks, running blocking work, and sleeping.

use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use pin_project_lite::pin_project;

/// A boxed future without a result.
pub type Task = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Blocking work, which returns a completion callback that delivers its result.
pub type Work = Box<dyn FnOnce() -> Box<dyn FnOnce() + Send> + Send>;

/// An async runtime: the real one, or the simulator's.
pub trait Tasks: Send + Sync + 'static {
    /// Runs a task concurrently with the caller.
    fn spawn(&self, task: Task);

    /// Runs work that may block for a long time, off the async threads. The work must not publish
    /// its result itself: the callback that it returns does, and is called once the work has
    /// finished.
    fn spawn_blocking(&self, work: Work);

    /// Returns a future that resolves `duration` after this call.
    fn sleep(&self, duration: Duration) -> Task;
}

/// The timeout expired before the future resolved.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Elapsed;

pin_project! {
    /// The future returned by [`timeout`].
    pub struct Timeout<F> {
        #[pin]
        future: F,
        sleep: Task,
    }
}

/// Resolves to the output of `future`, or to [`Elapsed`] if `limit` passes first.
pub fn timeout<F: Future>(tasks: &dyn Tasks, limit: Duration, future: F) -> Timeout<F> {
    Timeout { future, sleep: tasks.sleep(limit) }
}

impl<F: Future> Future for Timeout<F> {
    type Output = Result<F::Output, Elapsed>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.project();
        match this.future.poll(context) {
            Poll::Ready(value) => Poll::Ready(Ok(value)),
            Poll::Pending => this.sleep.as_mut().poll(context).map(|()| Err(Elapsed)),
        }
    }
}
