//! Allotments of several connections on a budget of twice 16 MiB, with timers that the test
//! expires.

use std::future::poll_fn;
use std::sync::atomic::{AtomicU32, Ordering};
use std::task::Waker;

use activity::{Activity, Cause};

use super::*;
use crate::requests::CONNECTION_HELD_BYTES_MIN;
use crate::{Budget, ConnectionId, MemoryPlan, RequestBudget};

const MIB: usize = 1 << 20;
const MEMORY_BYTES: u64 = 256 << 20;

struct Remote(Arc<Account>);

impl Remote {
    fn allotment(&self) -> Allotment {
        Allotment::new(Some(Arc::clone(&self.0)), false)
    }
}

struct Fixture {
    budget: Arc<RequestBudget>,
    activity: Arc<Activity>,
    /// Each increment expires all timers.
    ticks: Arc<AtomicU32>,
}

fn context() -> Context<'static> {
    Context::from_waker(Waker::noop())
}

impl Fixture {
    fn new() -> Self {
        let activity = Arc::new(Activity::new(Arc::new(env::RealClock::new())));
        let ticks = Arc::new(AtomicU32::new(0));
        let clock = Arc::clone(&ticks);
        let plan = MemoryPlan::new(MEMORY_BYTES);
        let budget = RequestBudget::new(&plan, Arc::clone(&activity), move |_| {
            let start = clock.load(Ordering::Relaxed);
            let clock = Arc::clone(&clock);
            Box::pin(poll_fn(move |_| match clock.load(Ordering::Relaxed) > start {
                true => Poll::Ready(()),
                false => Poll::Pending,
            }))
        });
        Self { budget, activity, ticks }
    }

    fn connect(&self, address: &str) -> Remote {
        Remote(Arc::new(Account::new(&self.budget, ConnectionId::unique(), address.into())))
    }

    fn tick(&self) {
        self.ticks.fetch_add(1, Ordering::Relaxed);
    }

    /// Uploads on four connections that have reserved everything, and have received `bytes` each.
    fn reserve_all(&self, bytes: usize) -> Vec<Allotment> {
        let upload = |_| {
            let mut allotment = self.connect("uploader").allotment();
            assert!(allotment.poll_reserve(4 * MIB, &mut context()).is_ready());
            allotment.hold(bytes).unwrap();
            allotment.watch_upload(&mut context()).unwrap();
            allotment
        };
        (0..4).map(upload).collect()
    }
}

fn held(calls: &[Allotment]) -> usize {
    calls.iter().map(|allotment| allotment.held).sum()
}

/// Starts small calls until one is refused.
fn flood(remote: &Remote) -> Vec<Allotment> {
    let start = || {
        let mut allotment = remote.allotment();
        allotment.hold(MIB / 64).is_ok().then_some(allotment)
    };
    std::iter::from_fn(start).collect()
}

#[test]
fn only_the_connection_that_fills_the_budget_is_refused() {
    let fixture = Fixture::new();
    let heavy = fixture.connect("heavy");
    let light = fixture.connect("light");
    let calls = flood(&heavy);
    assert_eq!(held(&calls), Budget::HeldRequests.of(MEMORY_BYTES));
    light.allotment().hold(MIB).unwrap();
    Allotment::new(Some(Arc::clone(&heavy.0)), true).hold(CALL_BYTES).unwrap();
    let rows = fixture.activity.held_back();
    let rows: Vec<_> = rows.iter().map(|it| (&*it.client, it.cause, it.refused)).collect();
    assert_eq!(rows, [("heavy", Cause::Memory, 1)]);
    drop(calls);
    assert_eq!(held(&flood(&heavy)), Budget::HeldRequests.of(MEMORY_BYTES));
}

#[test]
fn many_connections_hold_a_bounded_total() {
    let fixture = Fixture::new();
    let limit = Budget::HeldRequests.of(MEMORY_BYTES);
    let mut calls = Vec::new();
    for connections in 1..=100 {
        let added = flood(&fixture.connect("heavy"));
        assert!(held(&added) >= CONNECTION_HELD_BYTES_MIN, "connection {connections} is starved");
        calls.extend(added);
        let bound = limit + limit / 2 + connections * CONNECTION_HELD_BYTES_MIN;
        assert!((limit..=bound).contains(&held(&calls)), "{} of {bound}", held(&calls));
    }
}

#[test]
fn one_connection_reserves_only_a_quarter() {
    let fixture = Fixture::new();
    let heavy = fixture.connect("heavy");
    let [mut first, mut second] = [(); 2].map(|()| heavy.allotment());
    assert!(first.poll_reserve(4 * MIB, &mut context()).is_ready());
    assert!(second.poll_reserve(MIB, &mut context()).is_pending());
    let mut other = fixture.connect("other").allotment();
    assert!(other.poll_reserve(4 * MIB, &mut context()).is_ready());
    first.settle(3 * MIB).unwrap();
    assert!(second.poll_reserve(MIB, &mut context()).is_ready());
}

#[test]
fn stalled_upload_loses_its_reservation_and_waits_when_it_continues() {
    let fixture = Fixture::new();
    let mut uploads = fixture.reserve_all(MIB);
    let (stalled, active) = uploads.split_first_mut().unwrap();
    let mut next = fixture.connect("next").allotment();
    assert!(next.poll_reserve(4 * MIB, &mut context()).is_pending(), "the budget is reserved");

    // An interval passes in which only the active uploads receive data.
    for upload in &mut *active {
        upload.hold(2 * MIB).unwrap();
    }
    fixture.tick();
    stalled.watch_upload(&mut context()).unwrap();
    for upload in active {
        upload.watch_upload(&mut context()).unwrap();
        assert!(upload.is_reserving());
    }
    assert!(!stalled.is_reserving());
    assert!(next.poll_reserve(4 * MIB, &mut context()).is_ready(), "a reservation is free");

    // The stalled upload continues.
    stalled.hold(MIB + 1).unwrap();
    assert!(stalled.poll_reserve(4 * MIB, &mut context()).is_pending(), "its reservation is taken");
}

#[test]
fn stalled_uploads_fail_only_while_memory_is_short() {
    let fixture = Fixture::new();
    let mut uploads = fixture.reserve_all(4 * MIB);
    for interval in 1..=2 * STALLED_INTERVALS {
        fixture.tick();
        let results = uploads.iter_mut().map(|allotment| allotment.watch_upload(&mut context()));
        let failed = results.filter(Result::is_err).count();
        assert_eq!(failed, usize::from(interval >= STALLED_INTERVALS), "{interval}");
    }
}

#[test]
fn call_that_is_served_for_long_loses_its_reservation() {
    let fixture = Fixture::new();
    let mut allotment = fixture.connect("locker").allotment();
    assert!(allotment.poll_reserve(MIB, &mut context()).is_ready());
    allotment.settle(MIB).unwrap();
    allotment.watch_service(&mut context());
    assert_eq!((allotment.is_reserving(), allotment.held), (true, 0));
    fixture.tick();
    allotment.watch_service(&mut context());
    assert_eq!((allotment.is_reserving(), allotment.held), (false, MIB));
}
