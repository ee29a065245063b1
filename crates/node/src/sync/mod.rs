//! Synchronization primitives that know nothing of raft or etcd.

mod inbox;
mod parking;
mod published;
mod waiters;

pub(crate) use self::inbox::{Idle, Inbox, PushError, Urgency, WakeOn};
pub(crate) use self::published::Published;
pub(crate) use self::waiters::{Waiter, Waiters};

use std::sync::{Mutex, MutexGuard, PoisonError};

/// Locks a mutex, ignoring poisoning: a thread that panics has already failed the member.
pub(crate) fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
