//! A weighted semaphore whose waiters are served fairly between connections.
//!
//! The order is that of self-clocked fair queueing: a connection's first waiter is due at the
//! virtual time plus its cost. So connections with a backlog get equal shares of the cost, a cheap
//! request of another connection goes before them, and an expensive one is never starved.
//!
//! A further eighth of the limit is a reserve for connections that have no waiter. Their requests
//! therefore need not wait for a permit to be returned.
//!
//! Invariants: while there is room and no waiter, no lock is taken and nothing is allocated; a cost
//! above the limit is admitted alone; a connection's waiters keep their order.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};

use tokio::sync::oneshot;

use crate::ConnectionId;

/// The limit divided by the reserve.
const RESERVE_DIVISOR: usize = 8;

/// Callers without a connection share one queue.
type Sender = Option<ConnectionId>;
/// A virtual time, and a waiter's number to break ties.
type Due = (u64, u64);

/// Limits the total cost of the work in progress.
pub struct FairQueue {
    limit: AtomicUsize,
    /// Replaces a lower limit while there is no waiter.
    burst: AtomicUsize,
    /// The cost of all permits, except those of the reserve.
    used: AtomicUsize,
    /// Set before a new waiter reads `used`, and read after `used` is lowered, so that one of the
    /// two serves the waiter.
    has_waiters: AtomicBool,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// Only connections with waiters.
    backlogs: BTreeMap<Sender, Backlog>,
    /// The keys of `backlogs`, in the order of service.
    order: BTreeMap<Due, Sender>,
    /// When the last waiter that was served was due.
    virtual_time: u64,
    next_number: u64,
    waiters: usize,
    reserve_used: usize,
}

#[derive(Default)]
struct Backlog {
    due: Due,
    /// By number.
    waiters: BTreeMap<u64, Waiter>,
}

struct Waiter {
    cost: usize,
    grant: oneshot::Sender<Permit>,
}

/// A part of the limit, which is returned when this is dropped.
pub struct Permit {
    queue: Arc<FairQueue>,
    cost: usize,
    is_from_reserve: bool,
}

/// A place in the queue, which resolves to a permit. Dropping it leaves the queue.
pub struct Turn {
    queue: Arc<FairQueue>,
    connection: Sender,
    number: u64,
    granted: oneshot::Receiver<Permit>,
}

impl FairQueue {
    /// A queue without permits or waiters.
    #[must_use]
    pub fn new(limit: usize) -> Arc<Self> {
        Self::with_burst(limit, 0)
    }

    /// A queue in which nothing waits until `burst` is in use. `limit` applies to a backlog.
    #[must_use]
    pub fn with_burst(limit: usize, burst: usize) -> Arc<Self> {
        Arc::new(Self {
            limit: AtomicUsize::new(limit),
            burst: AtomicUsize::new(burst),
            used: AtomicUsize::new(0),
            has_waiters: AtomicBool::new(false),
            state: Mutex::default(),
        })
    }

    /// The current limit, without the reserve.
    #[must_use]
    pub fn limit(&self) -> usize {
        self.limit.load(SeqCst)
    }

    /// The cost of the permits, without those of the reserve.
    #[must_use]
    pub fn used(&self) -> usize {
        self.used.load(SeqCst)
    }

    /// Changes the limit. Existing permits stay valid.
    pub fn set_limit(self: &Arc<Self>, limit: usize) {
        self.limit.store(limit, SeqCst);
        self.serve(self.state());
    }

    /// Changes the amount below which no backlog begins.
    pub fn set_burst(&self, burst: usize) {
        self.burst.store(burst, SeqCst);
    }

    /// The waiters of all connections.
    #[must_use]
    pub fn waiters(&self) -> usize {
        self.state().waiters
    }

    /// Whether a request of this connection waits.
    #[must_use]
    pub fn has_backlog(&self, connection: Option<ConnectionId>) -> bool {
        self.state().backlogs.contains_key(&connection)
    }

    /// A permit, unless the request has to wait.
    #[must_use]
    pub fn try_acquire(
        self: &Arc<Self>,
        connection: Option<ConnectionId>,
        cost: usize,
    ) -> Option<Permit> {
        if !self.has_waiters.load(SeqCst)
            && self.take(cost, self.limit().max(self.burst.load(SeqCst)))
        {
            return Some(Permit { queue: Arc::clone(self), cost, is_from_reserve: false });
        }
        let mut state = self.state();
        let reserve_used = state.reserve_used.saturating_add(cost);
        if reserve_used > self.limit() / RESERVE_DIVISOR || state.backlogs.contains_key(&connection)
        {
            return None;
        }
        state.reserve_used = reserve_used;
        Some(Permit { queue: Arc::clone(self), cost, is_from_reserve: true })
    }

    /// Joins the queue, after [`try_acquire`](Self::try_acquire) has failed.
    #[must_use]
    pub fn enqueue(self: &Arc<Self>, connection: Option<ConnectionId>, cost: usize) -> Turn {
        let (grant, granted) = oneshot::channel();
        let mut state = self.state();
        let number = state.next_number;
        state.next_number += 1;
        state.waiters += 1;
        let backlog = state.backlogs.entry(connection).or_default();
        backlog.waiters.insert(number, Waiter { cost, grant });
        if backlog.waiters.len() == 1 {
            state.schedule(connection);
        }
        self.has_waiters.store(true, SeqCst);
        self.serve(state);
        Turn { queue: Arc::clone(self), connection, number, granted }
    }

    fn take(&self, cost: usize, limit: usize) -> bool {
        let add = |used: usize| used.checked_add(cost).filter(|sum| used == 0 || *sum <= limit);
        self.used.fetch_update(SeqCst, SeqCst, add).is_ok()
    }

    /// Grants permits to the waiters that are due, as far as there is room.
    fn serve(self: &Arc<Self>, mut state: MutexGuard<'_, State>) {
        let mut served = Vec::new();
        while let Some((&(time, number), &connection)) = state.order.first_key_value()
            && self.take(state.backlogs[&connection].waiters[&number].cost, self.limit())
        {
            state.virtual_time = time;
            served.extend(state.remove(connection, number));
        }
        self.has_waiters.store(state.waiters > 0, SeqCst);
        // A permit whose waiter has just left is dropped here, which takes the lock.
        drop(state);
        for Waiter { cost, grant } in served {
            let _ = grant.send(Permit { queue: Arc::clone(self), cost, is_from_reserve: false });
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    /// Puts a connection's first waiter in the order, or forgets a connection without waiters.
    fn schedule(&mut self, connection: Sender) {
        let Some(backlog) = self.backlogs.get_mut(&connection) else { return };
        if let Some((number, first)) = backlog.waiters.first_key_value() {
            backlog.due = (self.virtual_time.saturating_add(first.cost as u64), *number);
            self.order.insert(backlog.due, connection);
        } else {
            self.backlogs.remove(&connection);
        }
    }

    fn remove(&mut self, connection: Sender, number: u64) -> Option<Waiter> {
        let backlog = self.backlogs.get_mut(&connection)?;
        let waiter = backlog.waiters.remove(&number)?;
        self.waiters -= 1;
        if backlog.due.1 == number {
            self.order.remove(&backlog.due);
            self.schedule(connection);
        }
        Some(waiter)
    }
}

impl Permit {
    /// Whether it let a connection without a backlog pass those with one.
    #[must_use]
    pub const fn is_from_reserve(&self) -> bool {
        self.is_from_reserve
    }

    /// Returns all but `cost`.
    pub fn shrink_to(&mut self, cost: usize) {
        let returned = self.cost.saturating_sub(cost);
        self.cost -= returned;
        if self.is_from_reserve {
            self.queue.state().reserve_used -= returned;
            return;
        }
        self.queue.used.fetch_sub(returned, SeqCst);
        if self.queue.has_waiters.load(SeqCst) {
            self.queue.serve(self.queue.state());
        }
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.shrink_to(0);
    }
}

impl Future for Turn {
    type Output = Permit;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Permit> {
        let granted = ready!(Pin::new(&mut self.granted).poll(context));
        Poll::Ready(granted.expect("a waiter is removed only to be served, or by its turn"))
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        if !self.granted.is_terminated() {
            let mut state = self.queue.state();
            state.remove(self.connection, self.number);
            self.queue.serve(state);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    fn connections<const N: usize>() -> [Sender; N] {
        [(); N].map(|()| Some(ConnectionId::unique()))
    }

    /// The names of the turns in the order of their permits, each of which is returned at once.
    fn order_of_service(mut turns: Vec<(char, Turn)>) -> String {
        let mut order = String::new();
        while let Some(next) = turns.iter_mut().position(|(_, turn)| turn.now_or_never().is_some())
        {
            order.push(turns.remove(next).0);
        }
        order
    }

    #[test]
    fn connections_get_equal_shares_of_the_cost() {
        let (queue, [large, small, late]) = (FairQueue::new(1), connections());
        let full = queue.try_acquire(None, 1);
        let mut turns = Vec::new();
        for (name, connection, cost, count) in
            [('L', large, 30, 3), ('s', small, 10, 9), ('!', late, 1, 1)]
        {
            turns.extend((0..count).map(|_| (name, queue.enqueue(connection, cost))));
        }
        drop(full);
        assert_eq!(order_of_service(turns), "!ssLsssLsssLs");
        assert_eq!((queue.waiters(), queue.used.load(SeqCst)), (0, 0));
    }

    #[test]
    fn reserve_serves_only_connections_without_a_backlog() {
        let (queue, [heavy, light]) = (FairQueue::new(80), connections());
        let _full = queue.try_acquire(heavy, 80).unwrap();
        let _waiting = queue.enqueue(heavy, 20);
        assert!(queue.try_acquire(heavy, 1).is_none());
        let reserve = queue.try_acquire(light, 10).unwrap();
        assert!(queue.try_acquire(light, 1).is_none());
        drop(reserve);
        assert!(queue.try_acquire(light, 10).is_some());
    }

    #[test]
    fn waiter_that_leaves_blocks_no_other() {
        let (queue, [first, second]) = (FairQueue::new(10), connections());
        let mut held = queue.try_acquire(first, 10).unwrap();
        let (large, mut small) = (queue.enqueue(first, 8), queue.enqueue(first, 2));
        held.shrink_to(8);
        assert!((&mut small).now_or_never().is_none());
        drop(large);
        let mut next = queue.enqueue(second, 2);
        assert!((&mut next).now_or_never().is_none());
        // It has been served, and never takes its permit.
        drop(small);
        assert!(next.now_or_never().is_some());
        assert!(!queue.has_backlog(first));
    }

    #[test]
    fn backlog_is_served_at_the_limit_and_not_at_the_burst() {
        let queue = FairQueue::with_burst(2, 4);
        let mut held: Vec<_> = std::iter::from_fn(|| queue.try_acquire(None, 1)).collect();
        assert_eq!(held.len(), 4);
        let mut turn = queue.enqueue(None, 1);
        held.truncate(2);
        assert!((&mut turn).now_or_never().is_none());
        held.pop();
        assert!(turn.now_or_never().is_some());
    }

    #[test]
    fn higher_limit_serves_waiters() {
        let queue = FairQueue::new(1);
        let _held = queue.try_acquire(None, 5).unwrap();
        let mut turn = queue.enqueue(None, 5);
        assert!((&mut turn).now_or_never().is_none());
        queue.set_limit(10);
        assert!(turn.now_or_never().is_some());
    }
}
