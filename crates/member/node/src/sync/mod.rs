//! Synchronization primitives that know nothing of raft or etcd.

mod inbox;
mod parking;
mod published;
#[cfg(test)]
pub(crate) mod testing;
mod waiters;

pub(crate) use self::inbox::{Idle, Inbox, PushError, Urgency, WakeOn};
pub(crate) use self::published::Published;
pub(crate) use self::waiters::{Waiter, Waiters};
