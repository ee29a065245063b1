//! A map from request IDs to the callers that wait for their results (etcd's `wait.Wait`).
//!
//! It is sharded, because network threads register while the apply thread completes.
//!
//! Invariants: an ID is completed at most once; a dropped waiter leaves nothing behind; after
//! `close`, current and future waiters get `None` immediately.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard};

use env::Monotonic;
use tokio::sync::oneshot;
use types::locked;

const SHARDS: usize = 64;

/// Each waiter with its deadline, if it has one.
type Shard<T> = BTreeMap<u64, (oneshot::Sender<T>, Option<Monotonic>)>;

/// Waiters by request id.
#[derive(Debug)]
pub struct Waiters<T> {
    shards: Box<[Mutex<Shard<T>>]>,
    /// Set before the shards are cleared and read under a shard's lock, so that no waiter registers
    /// after the clearing.
    closed: AtomicBool,
}

/// A registered waiter. Dropping it unregisters it.
#[derive(Debug)]
pub struct Waiter<'a, T> {
    waiters: &'a Waiters<T>,
    id: u64,
    receiver: oneshot::Receiver<T>,
}

impl<T> Default for Waiters<T> {
    fn default() -> Self {
        let shards = (0..SHARDS).map(|_| Mutex::default()).collect();
        Self { shards, closed: AtomicBool::new(false) }
    }
}

impl<T> Waiters<T> {
    /// Registers a waiter for `id`.
    ///
    /// # Panics
    /// If `id` is already registered: IDs are unique.
    pub fn register(&self, id: u64) -> Waiter<'_, T> {
        self.register_until(id, None)
    }

    /// Like [`register`](Self::register), with a deadline for [`expire`](Self::expire).
    pub fn register_until(&self, id: u64, deadline: Option<Monotonic>) -> Waiter<'_, T> {
        let (sender, receiver) = oneshot::channel();
        let mut shard = self.shard(id);
        // After `close` the sender is dropped instead, so the waiter gets `None` at once.
        if !self.closed.load(Ordering::SeqCst) {
            let before = shard.insert(id, (sender, deadline));
            assert!(before.is_none(), "request id {id:x} is given twice");
        }
        drop(shard);
        Waiter { waiters: self, id, receiver }
    }

    /// Delivers `result` to the waiters whose deadline has passed. Returns the next deadline.
    pub fn expire(&self, now: Monotonic, result: impl Fn() -> T) -> Option<Monotonic> {
        let mut deadlines = Vec::new();
        for shard in &*self.shards {
            for (id, (_, deadline)) in locked(shard).iter() {
                if let Some(due) = deadline {
                    deadlines.push((*due, *id));
                }
            }
        }

        // `complete` locks the waiter's shard, so it runs after the scan.
        for (_, id) in deadlines.extract_if(.., |(due, _)| *due <= now) {
            self.complete(id, result());
        }
        deadlines.into_iter().map(|(due, _)| due).min()
    }

    /// Fails all current and future waiters.
    pub fn close(&self) {
        self.closed.store(true, Ordering::SeqCst);
        for shard in &*self.shards {
            locked(shard).clear();
        }
    }

    /// Whether a local caller waits for `id`.
    #[must_use]
    pub fn is_registered(&self, id: u64) -> bool {
        self.shard(id).contains_key(&id)
    }

    /// Delivers `result` to the waiter for `id`, if there is one.
    pub fn complete(&self, id: u64, result: T) {
        if let Some(sender) = self.take(id) {
            // The waiter may have been dropped just now.
            let _ = sender.send(result);
        }
    }

    /// Unregisters the waiter for `id`, so that the caller can deliver its result later.
    pub fn take(&self, id: u64) -> Option<oneshot::Sender<T>> {
        self.shard(id).remove(&id).map(|(sender, _)| sender)
    }

    fn shard(&self, id: u64) -> MutexGuard<'_, Shard<T>> {
        let shard = &self.shards[(id % SHARDS as u64) as usize];
        locked(shard)
    }
}

impl<T> Waiter<'_, T> {
    /// Waits for the result. Returns `None` once the waiters are closed.
    pub async fn wait(&mut self) -> Option<T> {
        (&mut self.receiver).await.ok()
    }
}

impl<T> Drop for Waiter<'_, T> {
    fn drop(&mut self) {
        // A waiter that has finished is no longer registered.
        if !self.receiver.is_terminated() {
            self.waiters.take(self.id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sync::testing::woken_by;

    #[test]
    fn sleeping_waiter_is_woken_by_its_result_its_deadline_and_the_close() {
        let waiters = Waiters::default();
        let wait = async |id| waiters.register_until(id, Some(Monotonic(5))).wait().await;

        assert_eq!(woken_by(wait(1), || waiters.complete(1, "done")), Some("done"));
        assert_eq!(woken_by(wait(2), || _ = waiters.expire(Monotonic(5), || "late")), Some("late"));
        assert_eq!(woken_by(wait(3), || waiters.close()), None);
    }

    #[test]
    fn result_reaches_its_waiter_once() {
        let waiters = Waiters::default();
        let mut waiter = waiters.register(7);
        assert!(waiters.is_registered(7));
        waiters.complete(8, "another's");
        waiters.complete(7, "mine");
        waiters.complete(7, "again");
        assert_eq!(waiter.receiver.try_recv(), Ok("mine"));
        assert!(!waiters.is_registered(7));
    }

    #[test]
    fn close_fails_current_and_future_waiters() {
        let waiters = Waiters::<()>::default();
        let mut before = waiters.register(7);
        waiters.close();
        let mut after = waiters.register(8);
        for waiter in [&mut before, &mut after] {
            let result = std::pin::pin!(waiter.wait());
            let mut context = std::task::Context::from_waker(std::task::Waker::noop());
            assert_eq!(result.poll(&mut context), std::task::Poll::Ready(None));
        }
    }

    #[test]
    fn only_waiters_past_their_deadline_expire() {
        let waiters = Waiters::default();
        let deadlines = [Some(Monotonic(5)), Some(Monotonic(7)), Some(Monotonic(6)), None];
        let mut all = [0, 1, 2, 3].map(|id| waiters.register_until(id, deadlines[id as usize]));
        assert_eq!(waiters.expire(Monotonic(5), || "late"), Some(Monotonic(6)));
        let results = all.each_mut().map(|waiter| waiter.receiver.try_recv().ok());
        assert_eq!(results, [Some("late"), None, None, None]);
        assert_eq!(waiters.expire(Monotonic(9), || "late"), None);
        assert!(waiters.is_registered(3));
    }

    #[test]
    fn dropped_waiter_is_unregistered() {
        let waiters = Waiters::<()>::default();
        drop(waiters.register(7));
        assert!(!waiters.is_registered(7));
    }
}
