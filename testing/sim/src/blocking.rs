//! Runs code that blocks, such as the backup's uploader, as part of a simulated task.
//!
//! The code gets a thread, but only for its stack: that thread runs only while the simulation waits
//! for it, so a run stays deterministic. To block, it hands a future to its task.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::rc::Rc;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread::JoinHandle;

use env::Task;

use crate::memory;

/// The thread's means to wait in virtual time.
pub(crate) struct Blocker {
    tasks: SyncSender<Task>,
    finished: Receiver<()>,
}

impl Blocker {
    /// Blocks until `future` is ready. Unwinds the thread if its process is killed meanwhile.
    pub(crate) fn wait(&self, future: impl Future + Send + 'static) {
        let _ = self.tasks.send(Box::pin(async move { drop(future.await) }));
        if self.finished.recv().is_err() && !std::thread::panicking() {
            resume_unwind(Box::new("the process was killed"));
        }
    }
}

/// Joins a thread on drop. The thread returns the balance of its allocations.
struct Joined(Option<JoinHandle<i64>>);

impl Drop for Joined {
    fn drop(&mut self) {
        memory::add_thread(self.0.take().and_then(|thread| thread.join().ok()).unwrap_or(0));
    }
}

/// Runs `work` to its end. Its panic continues in the caller.
pub(crate) async fn run<T: Send + 'static>(
    work: impl FnOnce(Rc<Blocker>) -> T + Send + 'static,
) -> T {
    // Dropped after the channels, whose closing unwinds the thread.
    let mut thread = Joined(None);
    let ((tasks, requested), (finish, finished)) = (sync_channel(1), sync_channel(1));
    let (reply, result) = sync_channel(1);
    let work = AssertUnwindSafe(move || work(Rc::new(Blocker { tasks, finished })));
    let measured = move || allocation_counter::measure(move || _ = reply.send(catch_unwind(work)));
    let builder = std::thread::Builder::new().stack_size(node::THREAD_STACK_BYTES);
    thread.0 = Some(builder.spawn(move || measured().bytes_current).expect("a thread starts"));
    loop {
        let Ok(task) = requested.recv() else { break };
        task.await;
        let _ = finish.send(());
    }
    result.recv().expect("the thread has a result").unwrap_or_else(|panic| resume_unwind(panic))
}
