//! [`Tasks`] on the tokio runtime, and small helpers for futures.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::{Arc, Mutex};
use std::task::Poll;
use std::time::Duration;

use env::{Task, Tasks, Work};
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use types::locked;

/// Runs tasks on a tokio runtime.
#[derive(Clone)]
pub(crate) struct TokioTasks {
    runtime: Handle,
    handover: Arc<Mutex<Handover>>,
}

/// Passes work to the threads that are delivering a result, which are about to be idle.
///
/// The delivery often leads to more work before its thread is idle. tokio would start a thread for
/// that and then use all threads in turn, so their number would keep growing, each with its own
/// heap.
#[derive(Default)]
struct Handover {
    /// The delivering threads that have no next work.
    free: usize,
    work: VecDeque<Work>,
}

impl TokioTasks {
    /// Uses the caller's runtime.
    ///
    /// # Panics
    /// Outside a runtime.
    pub(crate) fn current() -> Self {
        Self { runtime: Handle::current(), handover: Arc::default() }
    }
}

impl Tasks for TokioTasks {
    fn spawn(&self, task: Task) {
        self.runtime.spawn(task);
    }

    fn spawn_blocking(&self, work: Work) {
        let mut handover = locked(&self.handover);
        if handover.free > 0 {
            handover.free -= 1;
            return handover.work.push_back(work);
        }
        drop(handover);

        // No delivering thread is free, so tokio provides one.
        let handover = Arc::clone(&self.handover);
        self.runtime.spawn_blocking(move || run(work, &handover));
    }

    fn sleep(&self, duration: Duration) -> Task {
        let _runtime = self.runtime.enter();
        Box::pin(tokio::time::sleep(duration))
    }
}

/// Runs `work`, and then the work that arrives during each delivery.
fn run(mut work: Work, handover: &Mutex<Handover>) {
    loop {
        let deliver = work();
        locked(handover).free += 1;
        // The panic hook has reported a panic, and other work may count on this thread.
        let _ = catch_unwind(AssertUnwindSafe(deliver));

        let mut handover = locked(handover);
        let Some(next) = handover.work.pop_front() else {
            handover.free -= 1;
            return;
        };
        work = next;
    }
}

/// Runs `work` on a blocking thread. Returns `None` if the runtime has shut down.
///
/// # Panics
/// If `work` panics, so that the caller's job or request does not take that for a stop.
pub async fn blocking<T: Send + 'static>(
    tasks: &dyn Tasks,
    work: impl FnOnce() -> T + Send + 'static,
) -> Option<T> {
    let (sender, receiver) = oneshot::channel();
    tasks.spawn_blocking(Box::new(move || {
        let result = catch_unwind(AssertUnwindSafe(work));
        Box::new(move || {
            // The caller may have left.
            let _ = sender.send(result);
        })
    }));
    match receiver.await.ok()? {
        Ok(result) => Some(result),
        Err(panic) => resume_unwind(panic),
    }
}

/// Runs the futures concurrently and returns the first `Some`, or `None` once all have finished.
pub async fn first_some<T, F: Future<Output = Option<T>>>(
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

#[cfg(test)]
mod tests {
    use std::sync::mpsc::sync_channel;
    use std::thread;

    use super::*;

    #[test]
    fn work_that_follows_a_delivery_runs_on_the_same_thread() {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let tasks = runtime.block_on(async { TokioTasks::current() });
        let (sender, threads) = sync_channel(2);
        let same_tasks = tasks.clone();
        tasks.spawn_blocking(Box::new(move || {
            sender.send(thread::current().id()).unwrap();
            let next: Work = Box::new(move || {
                sender.send(thread::current().id()).unwrap();
                Box::new(|| ())
            });
            Box::new(move || same_tasks.spawn_blocking(next))
        }));
        assert_eq!(threads.recv().unwrap(), threads.recv().unwrap());
    }
}
