//! Ends the waits on the transport's queues while their waiters are asleep.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use proto::raftpb::Message;
use types::MemberId;

use crate::address::PeerUrl;
use crate::client_pool::{Origin, Pool};
use crate::connect::{Connecting, Connector};
use crate::exits::Exits;
use crate::inbound::{Credits, Event, Inbox, Refused, SnapshotOutcome};
use crate::queue::Queue;

const PEER: MemberId = MemberId(7);

#[derive(Default)]
struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Polls `wait` until it sleeps, calls `event`, and returns the result of the wait.
#[track_caller]
fn woken_by<F: Future>(wait: F, event: impl FnOnce()) -> F::Output {
    let woken = Arc::new(Woken::default());
    let waker = Waker::from(Arc::clone(&woken));
    let mut context = Context::from_waker(&waker);
    let mut wait = pin!(wait);
    assert!(wait.as_mut().poll(&mut context).is_pending());

    event();
    assert!(woken.0.load(Ordering::Relaxed), "the event does not wake the waiter");
    let Poll::Ready(output) = wait.poll(&mut context) else { panic!("the wait goes on") };
    output
}

#[test]
fn sleeping_sender_is_woken_by_a_message_and_by_both_kinds_of_close() {
    let queue = Queue::new(1);
    assert!(woken_by(queue.pop(), || _ = queue.push(Message::default())).is_some());
    assert!(woken_by(queue.pop(), || queue.finish()).is_none());

    let queue = Queue::new(1);
    assert!(woken_by(queue.pop(), || _ = queue.close()).is_none());
}

#[test]
fn sleeping_receiver_is_woken_by_a_message_each_report_and_the_stop() {
    let (inbox, mut inbound) = Inbox::new();
    let mut after = |event: &dyn Fn()| woken_by(inbound.next(), event);

    let push = || inbox.push(Message::default(), &Credits::new()).unwrap();
    assert_eq!(after(&push), Some(Event::Message(Message::default())));
    assert_eq!(after(&|| inbox.report_unreachable(PEER)), Some(Event::Unreachable(PEER)));
    assert_eq!(after(&|| inbox.report_removed(PEER)), Some(Event::RemovedBy(PEER)));

    let outcome = SnapshotOutcome::Failed;
    let status = Event::SnapshotStatus { to: PEER, outcome };
    assert_eq!(after(&|| inbox.report_snapshot(PEER, outcome)), Some(status));
    assert_eq!(after(&|| inbox.stop()), None);

    let exits = Exits::default();
    assert_eq!(woken_by(exits.next(), || exits.report(PEER)), PEER);
}

#[test]
fn sleeping_post_is_woken_when_the_receiver_takes_a_message_or_is_dropped() {
    let (inbox, mut inbound) = Inbox::new();
    let credits = Credits::new();
    while inbox.push(Message::default(), &credits).is_ok() {}
    let post = || inbox.push_when_possible(Event::Message(Message::default()), &credits);

    assert_eq!(woken_by(post(), || _ = inbound.try_next(true)), Ok(()));
    assert_eq!(woken_by(post(), || drop(inbound)), Err(Refused::Stopped));
}

/// Every dial hangs.
struct Silent;

impl Connector for Silent {
    fn connect<'a>(&'a self, _: &'a PeerUrl) -> Connecting<'a> {
        Box::pin(std::future::pending())
    }
}

#[tokio::test]
async fn sleeping_request_is_woken_by_a_freed_connection_while_its_dial_hangs() {
    let url: PeerUrl = "http://m1:2380".parse().unwrap();
    let pool = Pool::new(Arc::new(Silent));
    let (io, _peer) = tokio::io::duplex(64);
    let freed = dial::http1::Connection::new(Box::new(io)).await.unwrap();

    let taken = woken_by(pool.take(&url, Duration::from_secs(60)), || pool.put(&url, freed));
    assert!(matches!(taken, Ok((_, Origin::Pooled))));
}
