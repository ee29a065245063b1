//! [`Tasks`] on the tokio runtime, and small helpers for futures.

use std::task::Poll;
use std::time::Duration;

use env::{Task, Tasks, Work};
use tokio::runtime::Handle;
use tokio::sync::oneshot;

/// Runs tasks on a tokio runtime.
#[derive(Clone, Debug)]
pub(crate) struct TokioTasks(Handle);

impl TokioTasks {
    /// Uses the caller's runtime.
    ///
    /// # Panics
    /// Outside a runtime.
    pub(crate) fn current() -> Self {
        Self(Handle::current())
    }
}

impl Tasks for TokioTasks {
    fn spawn(&self, task: Task) {
        self.0.spawn(task);
    }

    fn spawn_blocking(&self, work: Work) {
        self.0.spawn_blocking(move || work()());
    }

    fn sleep(&self, duration: Duration) -> Task {
        let _runtime = self.0.enter();
        Box::pin(tokio::time::sleep(duration))
    }
}

/// Runs `work` on a blocking thread. Returns `None` if it panicked or the runtime has shut down.
pub(crate) async fn blocking<T: Send + 'static>(
    tasks: &dyn Tasks,
    work: impl FnOnce() -> T + Send + 'static,
) -> Option<T> {
    let (sender, receiver) = oneshot::channel();
    tasks.spawn_blocking(Box::new(move || {
        let result = work();
        Box::new(move || {
            // The caller may have left.
            let _ = sender.send(result);
        })
    }));
    receiver.await.ok()
}

/// Runs the futures concurrently and returns the first `Some`, or `None` once all have finished.
pub(crate) async fn first_some<T, F: Future<Output = Option<T>>>(
    futures: impl Iterator<Item = F>,
) -> Option<T> {
    let mut pending: Vec<_> = futures.map(Box::pin).collect();
    std::future::poll_fn(|context| {
        let mut found = None;
        pending.retain_mut(|future| match future.as_mut().poll(context) {
            Poll::Ready(output) => {
                found = found.take().or(output);
                false
            }
            Poll::Pending => true,
        });
        if found.is_some() || pending.is_empty() { Poll::Ready(found) } else { Poll::Pending }
    })
    .await
}
