//! Runs the file reads of handshakes on blocking threads, because a file system can stall.
//!
//! Invariants: a handshake waits for a reload that begins after its request. One reload runs and
//! one is queued, so any number of handshakes takes at most two threads.

use std::sync::{Arc, Mutex};

use tokio::sync::watch;
use types::locked;

/// The reloads of one set of files.
#[derive(Default)]
pub struct ReloadQueue(Arc<Shared>);

#[derive(Default)]
struct Shared {
    /// The reload that has yet to begin. Its channel closes when it finishes or is cancelled.
    queued: Mutex<Option<watch::Receiver<()>>>,
    running: Mutex<()>,
}

impl ReloadQueue {
    /// Waits for `reload`, or for the queued one, which must do the same. A panic also ends the
    /// wait.
    pub async fn run(&self, reload: impl FnOnce() + Send + 'static) {
        let _closed = self.enqueue(reload).changed().await;
    }

    fn enqueue(&self, reload: impl FnOnce() + Send + 'static) -> watch::Receiver<()> {
        let mut queued = locked(&self.0.queued);
        // A runtime that shuts down cancels its tasks, and the context may serve another runtime.
        if let Some(receiver) = queued.as_ref().filter(|it| it.has_changed().is_ok()) {
            return receiver.clone();
        }

        let (sender, receiver) = watch::channel(());
        let shared = Arc::clone(&self.0);
        tokio::task::spawn_blocking(move || {
            let _running = locked(&shared.running);
            // From here on, a handshake must queue a new reload.
            *locked(&shared.queued) = None;
            reload();
            // Closing the channel wakes the handshakes that wait for this reload.
            drop(sender);
        });
        queued.insert(receiver).clone()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::sync_channel;

    use tokio::runtime::Builder;

    use super::*;

    #[tokio::test]
    async fn requests_during_a_reload_share_the_next_one() {
        let queue = ReloadQueue::default();
        let (started, starts) = sync_channel(4);
        let (resume, resumed) = sync_channel(1);
        let first_started = started.clone();
        let first = queue.enqueue(move || {
            first_started.send("first").unwrap();
            resumed.recv().unwrap();
        });
        assert_eq!(starts.recv(), Ok("first"));

        let later = ["second", "third"].map(|name| {
            let started = started.clone();
            queue.enqueue(move || started.send(name).unwrap())
        });
        assert!(!first.same_channel(&later[0]));
        resume.send(()).unwrap();

        for mut request in later {
            request.changed().await.unwrap_err();
        }
        assert_eq!(Vec::from_iter(starts.try_iter()), ["second"]);
    }

    #[tokio::test]
    async fn reload_wakes_its_waiting_handshake_also_by_a_panic() {
        for panics in [false, true] {
            let (resume, resumed) = sync_channel(1);
            let reload = move || {
                resumed.recv().unwrap();
                assert!(!panics, "a failed reload");
            };
            let handshake = tokio::spawn(async { ReloadQueue::default().run(reload).await });
            // The runtime has one thread, so this runs the task until it waits.
            tokio::task::yield_now().await;
            assert!(!handshake.is_finished());

            resume.send(()).unwrap();
            handshake.await.unwrap();
        }
    }

    #[test]
    fn reloads_continue_after_a_cancellation_and_after_a_panic() {
        let queue = ReloadQueue::default();
        let runtime = || Builder::new_current_thread().build().unwrap();
        let stopped = runtime().handle().clone();
        stopped.block_on(queue.run(|| {}));

        for _ in 0..2 {
            let (started, starts) = sync_channel(1);
            runtime().block_on(queue.run(move || {
                started.send(()).unwrap();
                panic!("a failed reload");
            }));
            assert_eq!(starts.try_recv(), Ok(()));
        }
    }
}
