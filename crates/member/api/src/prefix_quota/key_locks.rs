//! Keeps a put with `ignore_value` apart from this member's other puts of the same key.
//!
//! Such a put stores a copy of whatever value the key has when it is applied. While it holds the
//! key's lock, no other put through this member can change that size after it was charged, and a
//! larger value from another member is copied only once before the charge sees it.
//!
//! Invariants: puts that give a value share the lock, and wait only for puts that keep it; waiters
//! are served in order; a request locks its keys in ascending order, so requests cannot deadlock.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use flow::quota::{PutKeys, Value};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use types::locked;

/// The permits of a lock, which are more than a member can have requests.
const ALL_PERMITS: u32 = 1 << 24;
/// An estimate of the memory of a locked key and its charges, besides the key itself.
const LOCK_BYTES: usize = 256;

/// The locks of the keys that are being put.
#[derive(Default)]
pub(super) struct KeyLocks(Mutex<HashMap<Arc<[u8]>, Lock>>);

struct Lock {
    semaphore: Arc<Semaphore>,
    /// The requests that hold the lock or wait for it.
    requests: usize,
}

/// Unlocks a request's keys when it is dropped.
pub(super) struct LockedKeys {
    locks: Arc<KeyLocks>,
    keys: Vec<Arc<[u8]>>,
    permits: Vec<OwnedSemaphorePermit>,
}

impl KeyLocks {
    pub(super) async fn lock(self: &Arc<Self>, keys: &PutKeys) -> LockedKeys {
        let mut guard = LockedKeys {
            locks: Arc::clone(self),
            keys: Vec::with_capacity(keys.len()),
            permits: Vec::with_capacity(keys.len()),
        };
        for (key, value) in keys {
            let semaphore = guard.register(key);
            let permits = if *value == Value::Kept { ALL_PERMITS } else { 1 };
            let permit = semaphore.acquire_many_owned(permits).await;
            guard.permits.push(permit.expect("the semaphore is never closed"));
        }
        guard
    }
}

impl LockedKeys {
    /// Keeps the key's lock in the table until this guard is dropped.
    fn register(&mut self, key: &Bytes) -> Arc<Semaphore> {
        // A slice would keep the whole request in memory.
        let key = Arc::<[u8]>::from(&key[..]);
        self.keys.push(Arc::clone(&key));

        let mut locks = locked(&self.locks.0);
        let lock = locks.entry(key).or_insert_with(|| Lock {
            semaphore: Arc::new(Semaphore::new(ALL_PERMITS as usize)),
            requests: 0,
        });
        lock.requests += 1;
        Arc::clone(&lock.semaphore)
    }

    /// An estimate of the memory that the request holds for its keys.
    pub(super) fn memory_bytes(&self) -> usize {
        self.keys.iter().map(|key| key.len() + LOCK_BYTES).sum()
    }
}

impl Drop for LockedKeys {
    fn drop(&mut self) {
        let mut locks = locked(&self.locks.0);
        for key in &self.keys {
            let lock = locks.get_mut(key).expect("a registered key has a lock");
            lock.requests -= 1;
            if lock.requests == 0 {
                locks.remove(key);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::stream::FuturesUnordered;
    use futures_util::{FutureExt, StreamExt};

    use super::*;

    #[test]
    fn only_a_put_that_keeps_the_value_excludes_others_and_no_lock_is_left_behind() {
        let locks = Arc::new(KeyLocks::default());
        let try_lock = |keys: &[(&'static str, Value)]| {
            let keys = keys.iter().map(|(key, value)| (Bytes::from(*key), *value)).collect();
            locks.lock(&keys).now_or_never()
        };

        let shared = [("b", Value::Given); 2].map(|key| try_lock(&[key]).unwrap());
        assert!(try_lock(&[("a", Value::Kept), ("b", Value::Kept)]).is_none());
        let exclusive = try_lock(&[("a", Value::Kept)]).unwrap();
        assert!(try_lock(&[("a", Value::Given)]).is_none());

        drop(shared);
        drop(exclusive);
        assert!(locked(&locks.0).is_empty());
    }

    #[test]
    fn unlock_wakes_the_put_that_waits() {
        let locks = Arc::new(KeyLocks::default());
        let keys = |value| PutKeys::from([(Bytes::from("key"), value)]);

        for (held, wanted) in [(Value::Given, Value::Kept), (Value::Kept, Value::Given)] {
            let holder = locks.lock(&keys(held)).now_or_never().unwrap();
            let wanted = keys(wanted);
            // This set polls a future again only if its waker was called.
            let mut waiter = FuturesUnordered::from_iter([locks.lock(&wanted)]);
            assert!(waiter.next().now_or_never().is_none());

            drop(holder);
            assert!(waiter.next().now_or_never().is_some());
        }
    }
}
