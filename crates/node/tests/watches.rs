//! Watches of a member whose turns are taken by the test: what waits for the hub, and in which order.
#![allow(clippy::unwrap_used)]

mod support;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use env::RealClock;
use node::by_hand::{ByHand, Part};
use node::{Limits, Node, Options, WatchLimits, WatchStream, World};
use proto::mvccpb::Event;
use proto::raw::WatchResponse;
use simenv::SimDisk;
use support::wire::Wire;
use support::{options, put, soon};
use types::KeyRange;
use watch::Create;

/// A member that does nothing but what it is told to.
struct Hand {
    member: ByHand,
    node: Node,
}

impl Hand {
    async fn start(limits: Limits) -> Self {
        let wire: Arc<Wire> = Arc::default();
        let network = wire.end("http://127.0.0.1:2380");
        let world = World::new(Arc::new(SimDisk::new()), Arc::new(RealClock::new()), network);
        let options = Options { limits, ..options(Path::new("/data")) };
        let registry = telemetry::Registry::new();
        let member = Box::pin(ByHand::start(&world, &registry, &options)).await.unwrap();
        let node = member.node();
        let mut hand = Self { member, node };
        while !hand.node.raft().is_leader {
            hand.work().await;
        }
        hand.watch();
        hand
    }

    /// Lets all parts work once, but for the hub.
    async fn work(&mut self) {
        for part in Part::ALL.into_iter().filter(|part| *part != Part::Watch) {
            if self.member.due(part).is_some_and(|due| due <= self.node.now()) {
                let written = self.member.turn(part);
                written.into_iter().for_each(|written| self.member.tell(written));
            }
        }
        tokio::task::yield_now().await;
    }

    /// Puts the key `k`; the hub does not hear of it yet. Gives the revision.
    async fn put(&mut self) -> i64 {
        let node = self.node.clone();
        let done = tokio::spawn(async move { put(&node, "k", "v").await.unwrap() });
        while !done.is_finished() {
            self.work().await;
        }
        done.await.unwrap()
    }

    /// Lets the hub do what it can.
    fn watch(&mut self) {
        self.member.turn(Part::Watch);
        while self.member.due(Part::Watch).is_some_and(|due| due <= self.node.now()) {
            self.member.turn(Part::Watch);
        }
    }

    /// The next response; the hub works before.
    async fn next(&mut self, stream: &mut WatchStream) -> WatchResponse {
        self.watch();
        soon("a response", stream.next()).await.expect("the stream goes on")
    }
}

/// The wish to hear of everything from now on.
fn from_now() -> Create {
    Create {
        watch_id: 1,
        range: KeyRange::All,
        start_revision: 0,
        filters: Vec::new(),
        prev_kv: false,
        progress_notify: false,
        fragment: false,
    }
}

/// The revisions of the events in a response.
fn revisions(response: &WatchResponse) -> Vec<i64> {
    let event = |event: &Bytes| proto::decode::<Event>(event.clone()).unwrap();
    response.events.iter().map(|bytes| event(bytes).kv.unwrap().mod_revision).collect()
}

/// Whether a message finds a place without anybody making one.
async fn finds_place(message: impl Future<Output = ()>) -> bool {
    tokio::time::timeout(Duration::ZERO, message).await.is_ok()
}

#[tokio::test]
async fn a_watch_from_now_on_does_not_hear_what_was_acknowledged_before() {
    let mut hand = Hand::start(Limits::default()).await;
    let (requests, mut stream) = hand.node.open_watch();
    // The hub is busy meanwhile.
    let before = hand.put().await;
    requests.create(from_now()).await;
    let after = hand.put().await;
    let created = hand.next(&mut stream).await;
    assert!(created.created);
    assert_eq!(created.header.unwrap().revision, before);
    assert_eq!(revisions(&hand.next(&mut stream).await), [after]);
}

#[tokio::test]
async fn who_floods_the_hub_has_to_wait_for_it() {
    let mut hand = Hand::start(Limits::default()).await;
    let (requests, mut stream) = hand.node.open_watch();
    requests.create(from_now()).await;
    assert!(hand.next(&mut stream).await.created);
    for _ in 0..3 {
        assert!(finds_place(requests.progress()).await);
        assert!(!finds_place(requests.progress()).await, "two progress requests wait");
        assert_eq!(hand.next(&mut stream).await.watch_id, -1);
    }
    let mut waiting = 0;
    while finds_place(requests.cancel(7)).await {
        waiting += 1;
        assert!(waiting < 10_000, "the queue has no end");
    }
    hand.watch();
    assert!(finds_place(requests.cancel(7)).await);
    // Whoever waits when the stream ends waits no longer.
    let waits = tokio::spawn(async move { requests.progress().await });
    tokio::task::yield_now().await;
    drop(stream);
    soon("the end", waits).await.unwrap();
}

#[tokio::test]
async fn a_stream_that_is_not_read_misses_none_of_many_small_events() {
    let usual = WatchLimits::default();
    // A hundredth of what there is usually.
    let (stream_bytes, stream_responses) = (usual.stream_bytes / 100, usual.stream_responses / 100);
    let watch = WatchLimits { stream_bytes, stream_bytes_min: 1, stream_responses, ..usual };
    let mut hand = Hand::start(Limits { watch, ..Limits::default() }).await;
    let (requests, mut stream) = hand.node.open_watch();
    requests.create(from_now()).await;
    assert!(hand.next(&mut stream).await.created);
    let mut expected = Vec::new();
    for _ in 0..stream_responses + 10 {
        expected.push(hand.put().await);
        hand.watch();
    }
    let mut heard = Vec::new();
    while heard.len() < expected.len() {
        heard.append(&mut revisions(&hand.next(&mut stream).await));
    }
    assert_eq!(heard, expected);
}
