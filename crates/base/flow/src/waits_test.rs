//! Each event that ends a wait must wake a waiter that is already asleep.

use std::cell::Cell;
use std::future::poll_fn;
use std::sync::Arc;

use activity::Activity;
use env::Monotonic;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};

use crate::{
    Account, Admission, Allotment, Capacity, Condition, ConnectionId, Controller, Demand,
    MemoryPlan, Pool, RequestBudget, WATCH_LAG_MIN, WINDOW_BYTES,
};

/// Requires that `future` waits, and that `event` wakes and finishes it.
#[track_caller]
fn assert_wakes(future: impl Future, event: impl FnOnce()) {
    // This set polls a future again only if its waker was called.
    let mut waiter = FuturesUnordered::from_iter([future]);
    assert!(waiter.next().now_or_never().is_none(), "it does not wait");

    event();
    assert!(waiter.next().now_or_never().is_some(), "it is still asleep");
}

#[test]
fn pool_wakes_a_waiter_whenever_room_appears() {
    let pool = Pool::new(Capacity::of(10));
    let mut held = pool.try_acquire(None, 10).unwrap();
    assert_wakes(pool.acquire(None, 2), || held.shrink_to(8));

    let ahead = pool.enqueue(None, 5);
    assert_wakes(pool.acquire(None, 2), || drop(ahead));

    assert_wakes(pool.acquire(None, 4), || pool.resize(Capacity::of(12)));
    assert_wakes(pool.acquire(None, 12), || drop(held));
}

#[test]
fn permit_that_was_granted_and_never_taken_wakes_the_next_waiter() {
    let pool = Pool::new(Capacity::of(1));
    let held = pool.try_acquire(None, 1);
    let granted = pool.enqueue(None, 1);
    drop(held);

    assert_wakes(pool.acquire(None, 1), || drop(granted));
}

#[test]
fn connection_at_its_own_limit_is_woken_by_its_own_permit() {
    let connection = Some(ConnectionId::unique());
    let limited = Capacity { per_connection: 1, ..Capacity::of(9) };
    let only_own = Capacity { own: 1, ..Capacity::of(0) };
    for capacity in [limited, only_own] {
        let pool = Pool::new(capacity);
        let held = pool.try_acquire(connection, 1).unwrap();
        assert_wakes(pool.acquire(connection, 1), || drop(held));
    }
}

#[test]
fn proposal_that_waits_for_lagging_watches_is_woken_by_them_or_by_the_timer() {
    let whole = Demand { bytes: WINDOW_BYTES, has_priority: false };
    let now = Monotonic::default() + WATCH_LAG_MIN;
    let events: [fn(&Controller, Monotonic); 2] =
        [|controller, _| controller.on_watches_caught_up(), Controller::on_timer];

    for event in events {
        let controller = Controller::new(&MemoryPlan::new(0), WINDOW_BYTES);
        controller.on_watches_busy(Monotonic::default());
        let Admission::Admitted(permit) = controller.admit(now, None, whole, 0) else {
            panic!("the window is empty")
        };
        let due = controller.release(now, whole, permit).unwrap();

        let Admission::Queued(turn) = controller.admit(now, None, whole, 0) else {
            panic!("the window is held")
        };
        assert_wakes(turn, || event(&controller, due));
    }
}

#[test]
fn upload_that_waits_for_memory_is_woken_when_another_returns_its_reservation() {
    const BYTES: usize = 3 << 20;
    let activity = Arc::new(Activity::new(Arc::new(env::RealClock::new())));
    // Every timer expires at once.
    let budget = RequestBudget::new(&MemoryPlan::new(0), activity, |_| Box::pin(async {}));
    let account = Arc::new(Account::new(&budget, ConnectionId::unique(), "client".into()));
    let allotment = || Allotment::new(Some(Arc::clone(&account)), false);
    let events: [fn(&mut Allotment); 3] = [
        Allotment::release,
        |holder| holder.settle(1).unwrap(),
        |holder| {
            holder.watch_service(&mut std::task::Context::from_waker(std::task::Waker::noop()))
        },
    ];

    for event in events {
        let mut holder = allotment();
        poll_fn(|context| holder.poll_reserve(BYTES, context)).now_or_never().unwrap();

        let mut waiter = allotment();
        assert_wakes(poll_fn(|context| waiter.poll_reserve(BYTES, context)), || event(&mut holder));
    }
}

#[test]
fn condition_wakes_its_waiter() {
    let condition = Condition::default();
    let state = Cell::new(None);

    assert_wakes(condition.until(|| state.get()), || {
        state.set(Some(()));
        assert!(condition.notify());
    });
}

#[test]
fn cancelled_waiter_of_a_condition_wakes_the_next_in_turn() {
    let condition = Condition::default();
    let mut first = Box::pin(condition.in_turn(None, 1, || None::<()>));
    assert!(first.as_mut().now_or_never().is_none());

    assert_wakes(condition.in_turn(None, 1, || Some(())), || drop(first));
}
