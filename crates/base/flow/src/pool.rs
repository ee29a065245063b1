//! A weighted semaphore whose waiters are served fairly between connections.
//!
//! The order is that of self-clocked fair queueing: a connection's first waiter is due at the
//! virtual time plus its cost. So connections with a backlog get equal shares of the cost, a cheap
//! request of another connection goes before them, and an expensive one is never starved.
//!
//! When the queue is longer than its callers wait, that order serves only callers that are about to
//! leave. A pool of slow work avoids this with [`Capacity::newest_turns`].
//!
//! Invariants: a cost above a limit is admitted alone; without `newest_turns`, a connection's
//! waiters keep their order; a connection without permits or waiters takes no memory.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, ready};

use tokio::sync::oneshot;
use types::locked;

/// Identifies a client connection. Its address does not: the clients of a unix socket share one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ConnectionId(pub u64);

impl ConnectionId {
    /// An ID that this process has not used before.
    #[must_use]
    pub fn unique() -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        Self(NEXT.fetch_add(1, Ordering::Relaxed))
    }
}

/// Callers without a connection share one queue.
type Sender = Option<ConnectionId>;
/// A virtual time, and a waiter's number to break ties.
type Due = (u64, u64);

/// The limits of a pool, in the unit of its costs.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Capacity {
    /// What all connections share.
    pub shared: usize,
    /// Replaces a lower `shared` while no request waits for it.
    pub burst: usize,
    /// A further amount for connections that have no waiter, so that they pass a backlog at once.
    pub reserve: usize,
    /// The most that one connection takes of `shared` and `reserve` together.
    pub per_connection: usize,
    /// What each connection has besides, so that none depends on another's slow client.
    pub own: usize,
    /// While the oldest waiters give up, this many of the newest are served after each fair turn.
    /// They have the most time left, and the fair turns keep a patient waiter from starving.
    pub newest_turns: usize,
}

impl Capacity {
    /// Only a shared amount, all of which one connection may take.
    #[must_use]
    pub const fn of(shared: usize) -> Self {
        Self { shared, burst: 0, reserve: 0, per_connection: usize::MAX, own: 0, newest_turns: 0 }
    }
}

/// Limits the total cost of the work in progress.
pub struct Pool(Mutex<State>);

/// The part of the [`Capacity`] that a permit is from.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Part {
    Shared,
    Reserve,
    Own,
}

/// The cost of permits, indexed by [`Part`].
type Used = [usize; 3];

#[derive(Default)]
struct State {
    capacity: Capacity,
    used: Used,
    users: BTreeMap<Sender, User>,
    /// The connections whose first waiter lacks only shared room, in the order of service.
    order: BTreeMap<Due, Sender>,
    /// When the last waiter that was served was due.
    virtual_time: u64,
    next_number: u64,
    waiters: usize,
    /// Whether the first waiter in the fair order has given up since the last turn in that order.
    has_lost_waiter: bool,
    /// The turns that go to the newest waiters before the next one in the fair order.
    newest_turns_left: usize,
    /// Waiters that get their permits once the lock is released.
    served: Vec<(Sender, Part, Waiter)>,
}

#[derive(Default)]
struct User {
    used: Used,
    /// The connection's key in `State::order`, while it is there.
    due: Option<Due>,
    /// By number, which is the order of arrival.
    waiters: BTreeMap<u64, Waiter>,
}

struct Waiter {
    cost: usize,
    grant: oneshot::Sender<Permit>,
}

/// A part of a pool, which is returned when this is dropped.
pub struct Permit {
    pool: Arc<Pool>,
    connection: Sender,
    part: Part,
    cost: usize,
}

/// A place in the queue, which resolves to a permit. Dropping it leaves the queue.
pub struct Turn {
    pool: Arc<Pool>,
    connection: Sender,
    number: u64,
    granted: oneshot::Receiver<Permit>,
}

impl Pool {
    pub(crate) fn new(capacity: Capacity) -> Arc<Self> {
        Arc::new(Self(Mutex::new(State { capacity, ..State::default() })))
    }

    pub(crate) fn used(&self) -> usize {
        locked(&self.0).used.iter().sum()
    }

    pub(crate) fn is_empty(&self) -> bool {
        locked(&self.0).users.is_empty()
    }

    /// Changes what connections share. Existing permits stay valid.
    pub(crate) fn resize(self: &Arc<Self>, capacity: Capacity) {
        self.change(None, |state| state.capacity = capacity);
    }

    /// The waiters of all connections.
    #[must_use]
    pub fn waiters(&self) -> usize {
        locked(&self.0).waiters
    }

    /// Whether a request of this connection waits.
    #[must_use]
    pub fn has_backlog(&self, connection: Sender) -> bool {
        locked(&self.0).users.get(&connection).is_some_and(|user| !user.waiters.is_empty())
    }

    /// A permit, unless the request has to wait.
    #[must_use]
    pub fn try_acquire(self: &Arc<Self>, connection: Sender, cost: usize) -> Option<Permit> {
        let mut state = locked(&self.0);
        let part = state.free_part(connection, cost)?;
        state.charge(connection, part, cost);
        Some(Permit { pool: Arc::clone(self), connection, part, cost })
    }

    /// A permit for work that can be left out. It takes only free shared room, and is never admitted
    /// alone, so the total stays within that room however many connections there are.
    #[must_use]
    pub fn try_acquire_spare(self: &Arc<Self>, connection: Sender, cost: usize) -> Option<Permit> {
        let part = Part::Shared;
        let mut state = locked(&self.0);
        let Capacity { shared, per_connection, .. } = state.capacity;
        let taken = state.users.get(&connection).map_or(0, |user| user.used[part as usize]);
        let free = shared.saturating_sub(state.used[part as usize]);
        if state.waiters > 0 || cost > free.min(per_connection.saturating_sub(taken)) {
            return None;
        }

        state.charge(connection, part, cost);
        Some(Permit { pool: Arc::clone(self), connection, part, cost })
    }

    /// Joins the queue, after [`try_acquire`](Self::try_acquire) has failed.
    #[must_use]
    pub fn enqueue(self: &Arc<Self>, connection: Sender, cost: usize) -> Turn {
        let (grant, granted) = oneshot::channel();
        let mut number = 0;
        self.change(connection, |state| {
            number = state.next_number;
            state.next_number += 1;
            state.waiters += 1;
            let user = state.users.entry(connection).or_default();
            user.waiters.insert(number, Waiter { cost, grant });
        });
        Turn { pool: Arc::clone(self), connection, number, granted }
    }

    /// Waits for a permit.
    pub async fn acquire(self: &Arc<Self>, connection: Sender, cost: usize) -> Permit {
        match self.try_acquire(connection, cost) {
            Some(permit) => permit,
            None => self.enqueue(connection, cost).await,
        }
    }

    /// Changes a connection's state, and then serves the waiters for which there is room.
    fn change(self: &Arc<Self>, connection: Sender, change: impl FnOnce(&mut State)) {
        let mut state = locked(&self.0);
        change(&mut state);
        state.schedule(connection);

        // The next waiter blocks the others until it fits, so that cheap requests cannot starve an
        // expensive one.
        while let Some((next, number)) = state.next_waiter()
            && let cost = state.users[&next].waiters[&number].cost
            && fits(state.used[Part::Shared as usize], cost, state.capacity.shared)
        {
            state.count_turn();
            state.serve(next, number, Part::Shared);
            state.schedule(next);
        }

        if state.waiters == 0 {
            state.has_lost_waiter = false;
            state.newest_turns_left = 0;
        }

        let served = std::mem::take(&mut state.served);
        // A permit whose waiter has just left is dropped here, which takes the lock.
        drop(state);
        for (connection, part, Waiter { cost, grant }) in served {
            let _ = grant.send(Permit { pool: Arc::clone(self), connection, part, cost });
        }
    }
}

/// Whether `cost` may be added to `used`. A cost above a limit other than 0 fits if nothing is
/// used.
const fn fits(used: usize, cost: usize, limit: usize) -> bool {
    limit > 0 && (used == 0 || used.saturating_add(cost) <= limit)
}

/// The part in which a connection's permits leave it room: its own, or else the shared one.
const fn allowed(capacity: &Capacity, connection: Sender, used: Used, cost: usize) -> Option<Part> {
    let [shared, reserve, own] = used;
    if fits(own, cost, capacity.own) {
        Some(Part::Own)
    } else if connection.is_none() || fits(shared + reserve, cost, capacity.per_connection) {
        Some(Part::Shared)
    } else {
        None
    }
}

impl State {
    /// The part that has room for a new request now.
    fn free_part(&self, connection: Sender, cost: usize) -> Option<Part> {
        let used = match self.users.get(&connection) {
            Some(user) if !user.waiters.is_empty() => return None,
            user => user.map_or([0; 3], |user| user.used),
        };

        let [shared, reserve, _] = self.used;
        let capacity = &self.capacity;
        let part = allowed(capacity, connection, used, cost)?;
        let limit = capacity.shared.max(capacity.burst);
        // A new request must not take shared room ahead of the waiters in `order`.
        if part == Part::Own || (self.order.is_empty() && fits(shared, cost, limit)) {
            return Some(part);
        }
        (reserve.saturating_add(cost) <= capacity.reserve).then_some(Part::Reserve)
    }

    /// The connection and the number of the waiter that gets the next shared permit.
    fn next_waiter(&self) -> Option<(Sender, u64)> {
        if self.newest_turns_left == 0 {
            let (&(_, number), &connection) = self.order.first_key_value()?;
            return Some((connection, number));
        }

        // Connections are ranked by their oldest waiter, so that a flood does not take these turns.
        let (_, &connection) = self.order.iter().max_by_key(|((_, number), _)| *number)?;
        let (&number, _) = self.users[&connection].waiters.last_key_value()?;
        Some((connection, number))
    }

    /// Records that the [next waiter](Self::next_waiter) is about to be served.
    fn count_turn(&mut self) {
        if self.newest_turns_left > 0 {
            self.newest_turns_left -= 1;
            return;
        }

        if let Some((&(time, _), _)) = self.order.first_key_value() {
            self.virtual_time = time;
        }
        if self.has_lost_waiter {
            self.has_lost_waiter = false;
            self.newest_turns_left = self.capacity.newest_turns;
        }
    }

    fn charge(&mut self, connection: Sender, part: Part, cost: usize) {
        self.used[part as usize] += cost;
        self.users.entry(connection).or_default().used[part as usize] += cost;
    }

    /// Serves a connection's waiters from its own part, and enters its first remaining waiter in
    /// `order`. Forgets a connection that has neither permits nor waiters.
    fn schedule(&mut self, connection: Sender) {
        while let Some(user) = self.users.get_mut(&connection) {
            let Some((&number, first)) = user.waiters.first_key_value() else {
                if user.used == [0; 3] {
                    self.users.remove(&connection);
                }
                return;
            };

            match allowed(&self.capacity, connection, user.used, first.cost) {
                Some(Part::Own) => self.serve(connection, number, Part::Own),
                Some(_) if user.due.is_none() => {
                    let due = (self.virtual_time.saturating_add(first.cost as u64), number);
                    user.due = Some(due);
                    self.order.insert(due, connection);
                    return;
                }
                _ => return,
            }
        }
    }

    fn serve(&mut self, connection: Sender, number: u64, part: Part) {
        let waiter = self.remove(connection, number).expect("a served waiter is queued");
        self.charge(connection, part, waiter.cost);
        self.served.push((connection, part, waiter));
    }

    fn remove(&mut self, connection: Sender, number: u64) -> Option<Waiter> {
        let user = self.users.get_mut(&connection)?;
        if let Some(due) = user.due.take_if(|due| due.1 == number) {
            self.order.remove(&due);
        }
        let waiter = user.waiters.remove(&number)?;
        self.waiters -= 1;
        Some(waiter)
    }
}

impl Permit {
    pub(crate) const fn cost(&self) -> usize {
        self.cost
    }

    pub(crate) fn is_from_reserve(&self) -> bool {
        self.part == Part::Reserve
    }

    /// Returns all but `cost` to the pool.
    pub(crate) fn shrink_to(&mut self, cost: usize) {
        let returned = self.cost.saturating_sub(cost);
        let part = self.part as usize;
        self.cost -= returned;
        self.pool.change(self.connection, |state| {
            state.used[part] -= returned;
            state.users.entry(self.connection).or_default().used[part] -= returned;
        });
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
            self.pool.change(self.connection, |state| {
                // Only the waiter whose turn was next shows that the queue is too long. Otherwise
                // one impatient caller, always the newest, would take most turns.
                let next = state.order.first_key_value().map(|((_, number), _)| *number);
                state.has_lost_waiter |= next == Some(self.number);
                state.remove(self.connection, self.number);
            });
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
    fn spare_permits_stay_within_the_shared_room() {
        let pool = Pool::new(Capacity { per_connection: 6, own: 10, ..Capacity::of(10) });
        let [first, second] = connections();
        assert!(pool.try_acquire_spare(first, 7).is_none());

        let _held = pool.try_acquire_spare(first, 6).unwrap();
        assert!(pool.try_acquire_spare(first, 1).is_none());
        assert!(pool.try_acquire_spare(second, 5).is_none());
        assert!(pool.try_acquire_spare(second, 4).is_some());
    }

    #[test]
    fn connections_get_equal_shares_of_the_cost() {
        let pool = Pool::new(Capacity::of(1));
        let [large, small, late] = connections();
        let full = pool.try_acquire(None, 1);
        let mut turns = Vec::new();
        for (name, connection, cost, count) in
            [('L', large, 30, 3), ('s', small, 10, 9), ('!', late, 1, 1)]
        {
            turns.extend((0..count).map(|_| (name, pool.enqueue(connection, cost))));
        }
        drop(full);
        assert_eq!(order_of_service(turns), "!ssLsssLsssLs");
        assert_eq!((pool.waiters(), pool.used(), pool.is_empty()), (0, 0, true));
    }

    /// The callers that are served in time, of 120 that each retry after a timeout of 10 services.
    fn served_in_a_storm(newest_turns: usize, connections: &[Sender]) -> usize {
        const CALLERS: usize = 120;
        const SERVICE_TICKS: usize = 12;
        const TIMEOUT_TICKS: usize = 10 * SERVICE_TICKS;

        let pool = Pool::new(Capacity { newest_turns, ..Capacity::of(1) });
        let mut turns: Vec<Option<Turn>> = (0..CALLERS).map(|_| None).collect();
        let mut is_served = [false; CALLERS];
        let mut running: Option<(usize, Permit)> = None;
        for now in 0..CALLERS * SERVICE_TICKS * 5 / 4 {
            if running.as_ref().is_some_and(|(until, _)| *until == now) {
                running = None;
            }
            let retrying = now % TIMEOUT_TICKS;
            if !is_served[retrying] {
                turns[retrying] = Some(pool.enqueue(connections[retrying % connections.len()], 1));
            }
            for (caller, turn) in turns.iter_mut().enumerate() {
                if let Some(permit) = turn.as_mut().and_then(FutureExt::now_or_never) {
                    let waited = (now - caller) % TIMEOUT_TICKS;
                    is_served[caller] = waited + SERVICE_TICKS < TIMEOUT_TICKS;
                    running = Some((now + SERVICE_TICKS, permit));
                    *turn = None;
                }
            }
        }
        is_served.iter().filter(|is_served| **is_served).count()
    }

    #[test]
    fn callers_that_time_out_and_retry_are_served_one_after_the_other() {
        let direct: [Sender; 120] = connections();
        let proxy: [Sender; 1] = connections();
        for connections in [&direct[..], &proxy[..]] {
            assert!(served_in_a_storm(0, connections) < 30);
            assert_eq!(served_in_a_storm(15, connections), 120);
        }
    }

    #[test]
    fn fair_order_returns_once_no_waiter_gives_up() {
        let pool = Pool::new(Capacity { newest_turns: 2, ..Capacity::of(1) });
        let full = pool.try_acquire(None, 1);
        let enqueue = |name| (name, pool.enqueue(Some(ConnectionId::unique()), 1));
        let oldest = pool.enqueue(None, 1);
        let turns = "abcdefg".chars().map(enqueue).collect();
        drop(oldest);
        drop(full);
        assert_eq!(order_of_service(turns), "agfbcde");
    }

    #[test]
    fn impatient_newcomer_does_not_change_the_order() {
        let pool = Pool::new(Capacity { newest_turns: 2, ..Capacity::of(1) });
        let full = pool.try_acquire(None, 1);
        let enqueue = |name| (name, pool.enqueue(Some(ConnectionId::unique()), 1));
        let turns = "abcdefg".chars().map(enqueue).collect();
        drop(pool.enqueue(None, 1));
        drop(full);
        assert_eq!(order_of_service(turns), "abcdefg");
    }

    #[test]
    fn flood_does_not_take_the_turns_of_the_newest() {
        let pool = Pool::new(Capacity { newest_turns: 2, ..Capacity::of(1) });
        let [heavy, light] = connections();
        let full = pool.try_acquire(None, 1);
        let enqueue = |name| (name, pool.enqueue(if name == 'l' { light } else { heavy }, 1));
        let oldest = pool.enqueue(None, 1);
        let turns = "HHHlHH".chars().map(enqueue).collect();
        drop(oldest);
        drop(full);
        assert_eq!(order_of_service(turns), "HlHHHH");
    }

    #[test]
    fn reserve_serves_only_connections_without_a_backlog() {
        let pool = Pool::new(Capacity { reserve: 10, ..Capacity::of(80) });
        let [heavy, light] = connections();
        let _full = pool.try_acquire(heavy, 80).unwrap();
        let _waiting = pool.enqueue(heavy, 20);
        assert!(pool.try_acquire(heavy, 1).is_none());
        let reserve = pool.try_acquire(light, 10).unwrap();
        assert!(pool.try_acquire(light, 1).is_none());
        drop(reserve);
        assert!(pool.try_acquire(light, 10).is_some());
    }

    #[test]
    fn waiter_that_leaves_blocks_no_other() {
        let pool = Pool::new(Capacity::of(10));
        let [first, second] = connections();
        let mut held = pool.try_acquire(first, 10).unwrap();
        let large = pool.enqueue(first, 8);
        let mut small = pool.enqueue(first, 2);
        held.shrink_to(8);
        assert!((&mut small).now_or_never().is_none());
        drop(large);
        let mut next = pool.enqueue(second, 2);
        assert!((&mut next).now_or_never().is_none());
        // It has been served, and never takes its permit.
        drop(small);
        assert!(next.now_or_never().is_some());
        assert!(!pool.has_backlog(first));
    }

    #[test]
    fn backlog_is_served_at_the_limit_and_not_at_the_burst() {
        let pool = Pool::new(Capacity { burst: 4, ..Capacity::of(2) });
        let mut held: Vec<_> = std::iter::from_fn(|| pool.try_acquire(None, 1)).collect();
        assert_eq!(held.len(), 4);
        let mut turn = pool.enqueue(None, 1);
        held.truncate(2);
        assert!((&mut turn).now_or_never().is_none());
        held.pop();
        assert!(turn.now_or_never().is_some());
    }

    #[test]
    fn connection_at_its_limit_blocks_no_other() {
        let pool = Pool::new(Capacity { per_connection: 2, ..Capacity::of(4) });
        let [heavy, light] = connections();
        let held = pool.try_acquire(heavy, 2);
        let mut turn = pool.enqueue(heavy, 1);
        assert!(pool.try_acquire(light, 2).is_some());
        assert!((&mut turn).now_or_never().is_none());
        drop(held);
        assert!(turn.now_or_never().is_some());
    }

    #[test]
    fn own_part_serves_a_connection_while_the_shared_part_is_held() {
        let pool = Pool::new(Capacity { own: 2, ..Capacity::of(4) });
        let [stalled, other] = connections();
        let held = [2, 4].map(|cost| pool.try_acquire(stalled, cost).unwrap());
        let first = pool.try_acquire(other, 1).unwrap();
        let mut turn = pool.enqueue(other, 6);
        assert!((&mut turn).now_or_never().is_none());
        drop(first);
        assert!(turn.now_or_never().is_some());
        drop(held);
        assert!(pool.is_empty());
    }

    #[test]
    fn higher_limit_serves_waiters() {
        let pool = Pool::new(Capacity::of(1));
        let _held = pool.try_acquire(None, 5).unwrap();
        let mut turn = pool.enqueue(None, 5);
        assert!((&mut turn).now_or_never().is_none());
        pool.resize(Capacity::of(10));
        assert!(turn.now_or_never().is_some());
    }
}
