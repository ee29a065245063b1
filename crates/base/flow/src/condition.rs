//! A wait for something that a pool cannot count, such as free disk space.
//!
//! Invariant: a waiter checks once at first, and then only after a notification.

use std::sync::Arc;
#[cfg(not(test))]
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering;

use tokio::sync::Notify;

use crate::pool::{Capacity, ConnectionId, Pool};
#[cfg(test)]
use crate::store_buffer_test::AtomicUsize;

/// A condition variable for requests. The caller bounds each wait with a deadline.
pub struct Condition {
    changed: Notify,
    waiters: AtomicUsize,
    /// Admits one request at a time.
    turns: Arc<Pool>,
}

/// Counts a waiter until it is dropped.
struct Waiting<'a>(&'a AtomicUsize);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}

impl Default for Condition {
    fn default() -> Self {
        let turns = Pool::new(Capacity::of(1));
        Self { changed: Notify::new(), waiters: AtomicUsize::new(0), turns }
    }
}

impl Condition {
    /// Makes the waiters check again, and returns whether there are any. Without a waiter, this
    /// takes no lock.
    pub fn notify(&self) -> bool {
        // This must be a read-modify-write. The CPU may run a plain load before the caller's change
        // is visible, and a new waiter would then miss both the change and the notification.
        let has_waiters = self.waiters.fetch_add(0, Ordering::SeqCst) > 0;
        if has_waiters {
            self.changed.notify_waiters();
        }
        has_waiters
    }

    /// Waits until `check` returns a value.
    pub async fn until<T>(&self, mut check: impl FnMut() -> Option<T>) -> T {
        self.waiters.fetch_add(1, Ordering::SeqCst);
        let _waiting = Waiting(&self.waiters);
        loop {
            // Created before the check, so that a notification during the check ends the sleep.
            let changed = self.changed.notified();
            if let Some(value) = check() {
                return value;
            }
            changed.await;
        }
    }

    /// Like [`until`](Self::until), for requests that compete. Only one of them checks at a time,
    /// and their connections get equal shares of the `cost`.
    pub async fn in_turn<T>(
        &self,
        connection: Option<ConnectionId>,
        cost: usize,
        check: impl FnMut() -> Option<T>,
    ) -> T {
        let _turn = self.turns.acquire(connection, cost.max(1)).await;
        self.until(check).await
    }
}

#[cfg(test)]
mod tests {
    use std::cell::{Cell, RefCell};
    use std::sync::atomic;

    use futures_util::FutureExt;
    use futures_util::future::join_all;

    use super::*;
    use crate::store_buffer_test as store_buffer;

    #[test]
    fn one_waiter_checks_for_each_event_and_a_small_request_passes_a_backlog() {
        let condition = Condition::default();
        let checks = &RefCell::new(vec![]);
        let has_room = &Cell::new(false);
        let mut all =
            Box::pin(join_all([(1, 100), (1, 100), (1, 100), (2, 1)].map(|(id, cost)| {
                condition.in_turn(Some(ConnectionId(id)), cost, move || {
                    checks.borrow_mut().push(id);
                    has_room.get().then_some(())
                })
            })));
        let mut finishes = || (0..4).any(|_| all.as_mut().now_or_never().is_some());
        assert!(!finishes());
        has_room.set(true);
        assert!(!finishes());
        assert_eq!(checks.take(), [1]);
        assert!(condition.notify() && finishes());
        assert_eq!(checks.take(), [1, 2, 1, 1]);
    }

    /// A waiter that arrives next gets no notification, so its first check must see the change.
    #[test]
    fn change_is_visible_once_a_notification_has_found_no_waiter() {
        let condition = Condition::default();
        store_buffer::store();
        assert_eq!(condition.waiters.load(Ordering::SeqCst), 0);
        assert!(!store_buffer::is_store_visible(), "a load can pass the store");

        assert!(!condition.notify());
        assert!(store_buffer::is_store_visible());
    }

    #[test]
    fn notification_between_a_check_and_its_sleep_is_not_lost() {
        let condition = Condition::default();
        let state = Cell::new(0);
        // The state changes directly after each of the first two checks has read it.
        let check = || {
            let seen = state.replace(state.get() + 1);
            assert!(condition.notify(), "the waiter is not counted yet");
            (seen == 2).then_some(())
        };

        assert_eq!(condition.until(check).now_or_never(), Some(()));
    }

    /// The same race on real threads, where only some runs meet it.
    #[test]
    fn waiter_that_has_missed_a_change_is_seen_by_its_notification() {
        const CHANGES: usize = 2_000_000;
        let condition = Condition::default();
        let state = atomic::AtomicUsize::new(0);
        let change = |value| {
            state.store(value, Ordering::Release);
            condition.notify()
        };
        // Keeps waiting until the notification of the first unseen change has returned.
        let check = || {
            let missed = state.load(Ordering::Acquire) + 1;
            while missed < CHANGES && state.load(Ordering::Acquire) <= missed {
                std::hint::spin_loop();
            }
            Some(missed)
        };

        std::thread::scope(|scope| {
            let notifier = scope.spawn(|| Vec::from_iter((0..=CHANGES).map(change)));
            let wait = || condition.until(check).now_or_never().filter(|it| *it < CHANGES);
            let missed: Vec<usize> = std::iter::from_fn(wait).collect();

            let had_waiter = notifier.join().unwrap();
            assert_eq!(missed.iter().filter(|value| !had_waiter[**value]).count(), 0);
        });
    }

    #[test]
    fn cancelled_waiter_gives_up_its_turn() {
        let condition = Condition::default();
        assert_eq!(condition.in_turn(None, 1, || None::<()>).now_or_never(), None);
        assert!(!condition.notify());
        assert_eq!(condition.in_turn(None, 1, || Some(7)).now_or_never(), Some(7));
    }
}
