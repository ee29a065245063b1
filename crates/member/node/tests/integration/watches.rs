//! Queueing and ordering of watch requests. The test steps the workers.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use env::RealClock;
use node::stepped::{SteppedNode, Worker};
use node::{Env, Limits, Node, Options, WatchLimits, WatchStream};
use proto::mvccpb::Event;
use proto::raw::WatchResponse;
use simenv::SimDisk;
use types::KeyRange;
use watch::Create;

use crate::support::wire::Wire;
use crate::support::{options, put, soon};

/// A member whose workers run only when the test steps them.
struct SteppedMember {
    member: Box<SteppedNode>,
    node: Node,
}

impl SteppedMember {
    async fn start(limits: Limits) -> Self {
        let wire: Arc<Wire> = Arc::default();
        let network = wire.endpoint("http://127.0.0.1:2380");
        let env = Env::new(Arc::new(SimDisk::new()), Arc::new(RealClock::new()), network);
        let options = Options { limits, ..options(Path::new("/data")) };
        let registry = telemetry::Registry::new();
        let member = Box::pin(SteppedNode::start(&env, &registry, &options)).await.unwrap();
        let node = member.node();
        let mut member = Self { member: Box::new(member), node };
        while !member.node.raft().is_leader {
            member.work().await;
        }
        member.watch();
        member
    }

    /// Steps every due worker once, except the watch hub.
    async fn work(&mut self) {
        for worker in Worker::ALL.into_iter().filter(|worker| *worker != Worker::Watch) {
            if self.member.due(worker).is_some_and(|due| due <= self.node.now()) {
                let io = self.member.step(worker);
                io.into_iter().for_each(|io| self.member.deliver(io));
            }
        }
        tokio::task::yield_now().await;
    }

    /// Puts the key `k` without running the hub. Returns the revision.
    async fn put(&mut self) -> i64 {
        let node = self.node.clone();
        let done = tokio::spawn(async move { put(&node, "k", "v").await.unwrap() });
        while !done.is_finished() {
            self.work().await;
        }
        done.await.unwrap()
    }

    /// Steps the hub until it is idle.
    fn watch(&mut self) {
        self.member.step(Worker::Watch);
        while self.member.due(Worker::Watch).is_some_and(|due| due <= self.node.now()) {
            self.member.step(Worker::Watch);
        }
    }

    /// Runs the hub, then returns the next response.
    async fn next(&mut self, stream: &mut WatchStream) -> WatchResponse {
        self.watch();
        soon("a response", stream.next()).await.expect("the stream goes on")
    }
}

/// A watch on all keys from the current revision.
pub fn from_now() -> Create {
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

/// Whether a request can be queued without waiting.
async fn is_queued_at_once(message: impl Future<Output = ()>) -> bool {
    tokio::time::timeout(Duration::ZERO, message).await.is_ok()
}

#[tokio::test]
async fn watch_from_the_current_revision_skips_acknowledged_writes() {
    let mut member = SteppedMember::start(Limits::default()).await;
    let (requests, mut stream) = member.node.open_watch();
    // The hub is busy meanwhile.
    let before = member.put().await;
    requests.create(from_now()).await;
    let after = member.put().await;
    let created = member.next(&mut stream).await;
    assert!(created.created);
    assert_eq!(created.header.unwrap().revision, before);
    assert_eq!(revisions(&member.next(&mut stream).await), [after]);
}

#[tokio::test]
async fn writes_do_not_wake_the_hub_until_a_stream_opens() {
    let mut member = SteppedMember::start(Limits::default()).await;
    // A commit does wake the hub, and may fall on any write.
    let revision = soon("a write that leaves the hub idle", async {
        loop {
            member.watch();
            let revision = member.put().await;
            if member.member.due(Worker::Watch).is_none_or(|due| due > member.node.now()) {
                break revision;
            }
        }
    })
    .await;
    let (requests, mut stream) = member.node.open_watch();
    requests.create(from_now()).await;
    assert_eq!(member.next(&mut stream).await.header.unwrap().revision, revision);
    let next = member.put().await;
    assert_eq!(revisions(&member.next(&mut stream).await), [next]);
}

#[tokio::test]
async fn flooding_the_hub_blocks_the_sender() {
    let mut member = SteppedMember::start(Limits::default()).await;
    let (requests, mut stream) = member.node.open_watch();
    requests.create(from_now()).await;
    assert!(member.next(&mut stream).await.created);
    for _ in 0..3 {
        assert!(is_queued_at_once(requests.progress()).await);
        assert!(!is_queued_at_once(requests.progress()).await, "two progress requests wait");
        assert_eq!(member.next(&mut stream).await.watch_id, -1);
    }
    let mut waiting = 0;
    while is_queued_at_once(requests.cancel(7)).await {
        waiting += 1;
        assert!(waiting < 10_000, "the queue is unbounded");
    }
    member.watch();
    assert!(is_queued_at_once(requests.cancel(7)).await);
    // Closing the stream wakes a blocked sender.
    let waits = tokio::spawn(async move { requests.progress().await });
    tokio::task::yield_now().await;
    drop(stream);
    soon("the end", waits).await.unwrap();
}

#[tokio::test]
async fn a_stream_that_is_not_read_misses_none_of_many_small_events() {
    let usual = Limits::default().watch;
    // A hundredth of the default limits.
    let (stream_bytes, stream_responses) = (usual.stream_bytes / 100, usual.stream_responses / 100);
    let watch = WatchLimits { stream_bytes, stream_bytes_min: 1, stream_responses, ..usual };
    let mut member = SteppedMember::start(Limits { watch, ..Limits::default() }).await;
    let (requests, mut stream) = member.node.open_watch();
    requests.create(from_now()).await;
    assert!(member.next(&mut stream).await.created);
    let mut expected = Vec::new();
    for _ in 0..stream_responses + 10 {
        expected.push(member.put().await);
        member.watch();
    }
    let mut received = Vec::new();
    while received.len() < expected.len() {
        received.append(&mut revisions(&member.next(&mut stream).await));
    }
    assert_eq!(received, expected);
}
