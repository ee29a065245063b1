//! The monitor wakes the callers that already wait. The tests tick it themselves.

use std::future::{pending, ready};
use std::pin::pin;
use std::task::{Context, Poll, Wake, Waker};

use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};
use tokio::task::yield_now;

use super::*;
use crate::liveness::Monitored;

const SILENT_SECONDS: u64 = 100;

/// Polls a future, and records its wake-up.
#[derive(Default)]
struct Waiter(AtomicBool);

impl Wake for Waiter {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl Waiter {
    fn poll<F: Future>(self: &Arc<Self>, future: Pin<&mut F>) -> Poll<F::Output> {
        future.poll(&mut Context::from_waker(&Waker::from(Arc::clone(self))))
    }

    fn was_woken(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

/// A monitor, a member that responds to no probe, and one that responds at once.
fn cluster() -> (Monitor, Arc<Member>, Arc<Member>) {
    let monitor = Monitor::start(Schedule { silent_seconds: SILENT_SECONDS, probes_unused: false });
    let stalled = monitor.add("stalled".to_owned(), Box::new(|| Box::pin(pending())));
    let prompt = monitor.add("prompt".to_owned(), Box::new(|| Box::pin(ready(true))));
    (monitor, stalled, prompt)
}

#[tokio::test]
async fn hung_member_wakes_its_blocked_reader_and_writer() {
    let (monitor, stalled, _prompt) = cluster();
    let (socket, _silent_peer) = duplex(1);
    let mut quiet = Monitored::new(socket, Arc::clone(&stalled));
    let (socket, _full_peer) = duplex(1);
    let mut full = Monitored::new(socket, Arc::clone(&stalled));

    let [reader, writer] = [(); 2].map(|()| Arc::new(Waiter::default()));
    let mut read = pin!(quiet.read_u8());
    let mut write = pin!(full.write_all(b"more than fits"));
    assert!(reader.poll(read.as_mut()).is_pending());
    assert!(writer.poll(write.as_mut()).is_pending());

    for _ in 0..2 * SILENT_SECONDS * TICKS_PER_SECOND {
        monitor.tick();
        yield_now().await;
    }

    assert!(reader.was_woken() && writer.was_woken());
    assert_eq!(read.await.unwrap_err().kind(), std::io::ErrorKind::TimedOut);
    assert_eq!(write.await.unwrap_err().kind(), std::io::ErrorKind::TimedOut);
}

#[tokio::test]
async fn finished_probe_wakes_a_confirmation() {
    let (monitor, _stalled, prompt) = cluster();
    for _ in 0..SILENT_SECONDS * TICKS_PER_SECOND {
        monitor.tick();
    }
    let caller = Arc::new(Waiter::default());
    let mut confirmation = pin!(prompt.confirm());
    assert!(caller.poll(confirmation.as_mut()).is_pending());

    let mut tries = 0..1000;
    while monitor.lock().detector.is_silent(prompt.state.id) {
        tries.next().expect("the probe runs");
        yield_now().await;
    }

    assert!(caller.was_woken());
    assert_eq!(caller.poll(confirmation), Poll::Ready(true));
}

/// Ticks for a little over a second, and lets the probes run.
async fn pass_a_second(monitor: &Monitor) {
    for _ in 0..=TICKS_PER_SECOND {
        monitor.tick();
        yield_now().await;
    }
}

#[tokio::test]
async fn member_is_avoided_only_while_a_call_is_followed_by_no_input() {
    let (monitor, stalled, _prompt) = cluster();
    let (socket, mut peer) = duplex(2);
    let mut connection = Monitored::new(socket, Arc::clone(&stalled));
    peer.write_all(b"ab").await.unwrap();

    stalled.record_call();
    connection.read_u8().await.unwrap();
    pass_a_second(&monitor).await;
    assert!(!stalled.is_avoided());

    stalled.record_call();
    pass_a_second(&monitor).await;
    assert!(stalled.is_avoided() && !stalled.is_hung());
    assert_eq!(Arc::new(Waiter::default()).poll(pin!(stalled.confirm())), Poll::Ready(false));

    connection.read_u8().await.unwrap();
    assert!(!stalled.is_avoided());
}

#[tokio::test]
async fn call_is_repeated_once_its_member_is_avoided_and_outlasts_a_failed_repeat() {
    let (monitor, stalled, _prompt) = cluster();
    let caller = Arc::new(Waiter::default());
    let mut repeated = pin!(stalled.hedge(pending(), ready(Ok::<_, ()>("repeat"))));
    assert!(caller.poll(repeated.as_mut()).is_pending());

    stalled.record_call();
    pass_a_second(&monitor).await;
    assert!(caller.was_woken());
    assert_eq!(caller.poll(repeated), Poll::Ready(Ok("repeat")));

    let late = async {
        yield_now().await;
        Ok("late")
    };
    assert_eq!(stalled.hedge(late, ready(Err(()))).await, Ok("late"));
}
