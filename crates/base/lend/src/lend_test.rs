//! The test plays the runtime's task, so that it chooses the order of the polls.

use std::future::poll_fn;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Barrier, Mutex};
use std::task::{Context, Poll, Wake, Waker};

use types::locked;

use crate::{
    CONNECTIONS_MAX, Lendable, POLL_BYTES_MAX, has_left, is_borrowed, poll_leave, poll_spend, scope,
};

#[derive(Default)]
struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, SeqCst);
    }
}

/// An idle connection.
struct Played {
    future: Lendable,
    runtime: Arc<Woken>,
    /// The waker that the connection's polls get.
    waker: Waker,
    borrowed_polls: Arc<AtomicUsize>,
}

impl Played {
    /// `on_borrow` runs in each borrowed poll.
    fn new(on_borrow: impl Fn(&Context<'_>) -> Poll<io::Result<()>> + Send + 'static) -> Self {
        let waker = Arc::new(Mutex::new(Waker::noop().clone()));
        let borrowed_polls = Arc::new(AtomicUsize::new(0));
        let (last_waker, polls) = (Arc::clone(&waker), Arc::clone(&borrowed_polls));
        let future = Lendable::new(Box::pin(poll_fn(move |context| {
            locked(&last_waker).clone_from(context.waker());
            if !is_borrowed() {
                return Poll::Pending;
            }
            polls.fetch_add(1, SeqCst);
            on_borrow(context)
        })));

        let mut played =
            Self { future, runtime: Arc::default(), waker: Waker::noop().clone(), borrowed_polls };
        assert!(played.poll().is_pending());
        played.waker = locked(&waker).clone();
        played
    }

    fn idle() -> Self {
        Self::new(|_| Poll::Pending)
    }

    /// The runtime's poll.
    fn poll(&mut self) -> Poll<io::Result<()>> {
        self.runtime.0.store(false, SeqCst);
        let waker = Waker::from(Arc::clone(&self.runtime));
        Pin::new(&mut self.future).poll(&mut Context::from_waker(&waker))
    }

    /// The number of borrowed polls, and whether the runtime has been woken since its last poll.
    fn outcome(&self) -> (usize, bool) {
        (self.borrowed_polls.load(SeqCst), self.runtime.0.load(SeqCst))
    }
}

#[tokio::test]
async fn turn_polls_once_after_its_wake_ups_instead_of_waking_the_runtime() {
    let played = Played::idle();
    scope(|| {
        played.waker.wake_by_ref();
        scope(|| played.waker.wake_by_ref());
        assert_eq!(played.outcome(), (0, false));
    });
    assert_eq!(played.outcome(), (1, false));

    played.waker.wake_by_ref();
    assert_eq!(played.outcome(), (1, true));
}

#[tokio::test]
async fn too_many_connections_are_all_left_to_the_runtime() {
    for (count, expected) in [(CONNECTIONS_MAX + 2, (0, true)), (CONNECTIONS_MAX, (1, false))] {
        let all = Vec::from_iter((0..count).map(|_| Played::idle()));
        scope(|| all.iter().for_each(|played| played.waker.wake_by_ref()));
        assert!(all.iter().all(|played| played.outcome() == expected), "{count}");
    }
}

#[tokio::test]
async fn borrowed_poll_borrows_no_further_connection() {
    let other = Played::idle();
    let waker = other.waker.clone();
    let played = Played::new(move |_| {
        scope(|| waker.wake_by_ref());
        Poll::Pending
    });
    scope(|| played.waker.wake_by_ref());
    assert_eq!([played.outcome(), other.outcome()], [(1, false), (0, true)]);
}

#[tokio::test]
async fn work_beyond_the_budget_is_left_to_the_runtime() {
    let played = Played::new(|context| {
        assert!(poll_spend(context, POLL_BYTES_MAX / 2).is_ready() && !has_left());
        assert!(poll_spend(context, POLL_BYTES_MAX / 2).is_pending() && has_left());
        assert!(poll_spend(context, 0).is_pending());
        Poll::Ready(Ok(()))
    });
    let leaving = Played::new(|context| poll_leave(context).map(Ok));

    for (mut played, is_finished) in [(played, true), (leaving, false)] {
        scope(|| played.waker.wake_by_ref());
        assert_eq!(played.outcome(), (1, true));
        assert_eq!(played.poll().is_ready(), is_finished);
    }
    assert!(poll_leave(&Context::from_waker(Waker::noop())).is_ready());
}

#[tokio::test]
async fn result_and_panic_of_a_borrowed_poll_reach_the_runtime() {
    let mut failing = Played::new(|_| Poll::Ready(Err(io::ErrorKind::BrokenPipe.into())));
    let mut panicking = Played::new(|_| panic!("a fault in the connection"));
    scope(|| {
        failing.waker.wake_by_ref();
        panicking.waker.wake_by_ref();
    });

    assert_eq!([failing.outcome(), panicking.outcome()], [(1, true); 2]);
    assert!(matches!(failing.poll(), Poll::Ready(Err(_))));
    assert!(catch_unwind(AssertUnwindSafe(|| panicking.poll())).is_err());
    assert!(!is_borrowed());
}

#[tokio::test]
async fn turn_that_panics_leaves_its_connections_to_the_runtime() {
    let played = Played::idle();
    let panicking = || {
        played.waker.wake_by_ref();
        panic!("a fault in the step");
    };
    assert!(catch_unwind(AssertUnwindSafe(|| scope(panicking))).is_err());
    assert_eq!(played.outcome(), (0, true));
}

/// Runs `meanwhile` while another thread is in the middle of a borrowed poll.
fn during_a_loan(meanwhile: impl FnOnce(&mut Played)) -> Played {
    let barrier = Arc::new(Barrier::new(2));
    let delay = Arc::clone(&barrier);
    let mut played = Played::new(move |_| {
        delay.wait();
        delay.wait();
        Poll::Pending
    });

    let waker = played.waker.clone();
    let borrower = std::thread::spawn(move || scope(|| waker.wake()));
    barrier.wait();
    meanwhile(&mut played);
    barrier.wait();
    borrower.join().unwrap();
    played
}

#[tokio::test]
async fn runtime_that_finds_the_connection_borrowed_is_woken_afterwards() {
    let played = during_a_loan(|played| {
        assert!(played.poll().is_pending());
        assert_eq!(played.outcome(), (1, false));
    });
    assert_eq!(played.outcome(), (1, true));
}

#[tokio::test]
async fn second_borrower_leaves_the_connection_to_the_runtime() {
    let played = during_a_loan(|played| scope(|| played.waker.wake_by_ref()));
    assert_eq!(played.outcome(), (1, true));
}

#[tokio::test]
async fn drop_closes_the_connection_although_a_waker_remains() {
    let socket = Arc::new(());
    let held = Arc::clone(&socket);
    let Played { future, waker, borrowed_polls, .. } = Played::new(move |_| {
        let _held = &held;
        Poll::Pending
    });

    drop(future);
    assert_eq!(Arc::strong_count(&socket), 1);
    scope(|| waker.wake());
    assert_eq!(borrowed_polls.load(SeqCst), 0);
}

#[cfg(debug_assertions)]
#[tokio::test]
async fn file_io_fails_only_in_a_borrowed_poll() {
    use env::{Disk, RealDisk};

    let read = || RealDisk.metadata(std::path::Path::new(".")).map(drop);
    let (resume, resumed) = tokio::sync::oneshot::channel();
    let mut connection = Lendable::new(Box::pin(async move {
        read()?;
        resumed.await.unwrap();
        read()
    }));
    assert!(Pin::new(&mut connection).poll(&mut Context::from_waker(Waker::noop())).is_pending());

    scope(|| resume.send(()).unwrap());
    let panic = tokio::spawn(connection).await.unwrap_err().into_panic();
    assert!(panic.downcast_ref::<String>().unwrap().contains("waits for file I/O"));
    read().unwrap();
}
