//! Writers that are faster than the watch hub.

use std::path::Path;
use std::sync::Arc;
use std::task::{Context, Wake, Waker};

use futures_util::FutureExt as _;
use node::stepped::Worker;
use node::{Node, WatchStream};
use simenv::{SimClock, SimDisk};
use types::KeyRange;
use watch::Create;

use crate::support::stepped::SteppedMember;
use crate::support::{options, put, put_request};
use crate::watches::from_now;

const WRITERS: usize = 8;
const VALUE_BYTES: usize = 1000;
/// The rounds in a simulated second.
const SECOND: usize = 100;

/// A member with constant writes. Each batch of them overflows a stream, and a lagging watcher gets
/// one event in each round.
async fn busy_member() -> SteppedMember {
    let mut options = options(Path::new("/data"));
    options.limits.window_bytes = 6 * flow::ENTRY_BYTES;
    options.limits.watch.stream_bytes = 3 * VALUE_BYTES;
    options.limits.watch.stream_bytes_min = 1;
    options.limits.watch.read_bytes = 1;
    let member = SteppedMember::start_on(SimDisk::new(), &options).await;
    for _ in 0..WRITERS {
        let node = member.node();
        let value = "v".repeat(VALUE_BYTES);
        tokio::spawn(async move { while put(&node, "k", &value).await.is_ok() {} });
    }
    member
}

async fn watch(member: &SteppedMember, start_revision: i64) -> WatchStream {
    let (requests, stream) = member.node().open_watch();
    requests.create(Create { start_revision, ..from_now() }).await;
    stream
}

/// Runs for a second, in which `streams` are read at once. Returns the number of writes.
async fn run_second(member: &mut SteppedMember, streams: &mut [WatchStream]) -> i64 {
    let before = member.node().view().read.revision();
    for _ in 0..SECOND {
        member.work(&Worker::ALL).await;
        for stream in &mut *streams {
            while stream.next().now_or_never().flatten().is_some() {}
        }
    }
    member.node().view().read.revision() - before
}

fn lag(member: &SteppedMember) -> i64 {
    let metrics = member.metrics();
    let value = metrics.lines().find_map(|line| line.strip_prefix("oxetcd_watch_lag_revisions "));
    value.unwrap().parse().unwrap()
}

#[tokio::test]
async fn writes_slow_down_for_a_watcher_that_reads_at_once() {
    let mut member = busy_member().await;
    assert!(run_second(&mut member, &mut []).await > 150);
    let mut streams = [watch(&member, 0).await];
    for _ in 0..4 {
        let writes = run_second(&mut member, &mut streams).await;
        assert!(writes > 50, "{writes} writes");
        assert!(lag(&member) < 50, "{} revisions", lag(&member));
    }
}

#[tokio::test]
async fn stalled_watchers_that_start_in_turn_hardly_slow_writes() {
    let mut member = busy_member().await;
    let alone = run_second(&mut member, &mut []).await;
    let before = member.node().view().read.revision();
    let mut stalled = Vec::new();
    for _ in 0..40 {
        stalled.push(watch(&member, 0).await);
        for _ in 0..SECOND / 10 {
            member.work(&Worker::ALL).await;
        }
    }
    let writes = member.node().view().read.revision() - before;
    assert!(writes > 3 * alone, "{writes} writes in 4 s, and {alone} a second alone");
}

#[tokio::test]
async fn new_fast_watcher_keeps_up_beside_stalled_watchers() {
    let mut member = busy_member().await;
    let mut stalled = Vec::new();
    let mut fast = None;
    let mut received = 0;
    for number in 0..40 {
        stalled.push(watch(&member, 0).await);
        // The earlier ones have spent the shared credit by now.
        if number == 10 {
            fast = Some(watch(&member, 0).await);
        }
        for _ in 0..SECOND / 10 {
            member.work(&Worker::ALL).await;
            let Some(fast) = &mut fast else { continue };
            while let Some(response) = fast.next().now_or_never().flatten() {
                received = response.header.unwrap().revision;
            }
            let lag = member.node().view().read.revision() - received;
            assert!(lag < 50, "{lag} revisions beside {number} stalled watchers");
        }
    }
}

#[tokio::test]
async fn replay_slows_no_write() {
    let mut member = busy_member().await;
    let alone = run_second(&mut member, &mut []).await;
    let mut streams = [watch(&member, 2).await];
    assert!(run_second(&mut member, &mut streams).await >= alone);
    assert!(lag(&member) > alone);
}

#[tokio::test]
async fn lag_is_reported_while_the_hub_hangs_and_ends_with_the_watcher() {
    let mut member = SteppedMember::start().await;
    let stream = watch(&member, 0).await;
    member.settle().await;
    assert_eq!(lag(&member), 0);

    let _write = member.propose(put_request("k", "v"));
    member.run(12, &[Worker::Raft, Worker::Log, Worker::Apply]).await;
    assert_eq!(lag(&member), 1);
    assert_eq!(member.node().inspection().self_check().await.watch_lag_revisions, 1);

    drop(stream);
    member.apply(put_request("k", "v")).await.unwrap();
    assert_eq!(lag(&member), 0);
}

/// A waker that makes the hub's current step long, and queues work for the next.
struct LongStep {
    clock: SimClock,
    node: Node,
}

impl Wake for LongStep {
    fn wake(self: Arc<Self>) {
        self.clock.advance(flow::WATCH_LAG_MIN);
        drop(self.node.open_watch());
    }
}

/// The number of writes in the 300 ms between a long step of the hub and its next step.
async fn writes_after_long_step(member: &mut SteppedMember) -> i64 {
    let (requests, mut stream) = member.node().open_watch();
    let waker = Waker::from(Arc::new(LongStep { clock: member.clock(), node: member.node() }));
    assert!(stream.poll_next(&Context::from_waker(&waker)).is_pending());
    requests.refuse("any response wakes the reader".to_owned()).await;
    member.step(Worker::Watch);

    let before = member.node().view().read.revision();
    let others: Vec<_> = Worker::ALL.into_iter().filter(|it| *it != Worker::Watch).collect();
    member.run(30, &others).await;
    member.node().view().read.revision() - before
}

#[tokio::test]
async fn writes_stay_slowed_after_a_long_step_until_the_hub_has_done_its_queued_work() {
    let mut member = busy_member().await;
    let (requests, _stream) = member.node().open_watch();
    requests.create(Create { range: KeyRange::Key("quiet".into()), ..from_now() }).await;
    member.settle().await;

    let writes = writes_after_long_step(&mut member).await;
    assert!(writes <= 2 * WRITERS as i64, "{writes} writes");
    assert!(run_second(&mut member, &mut []).await > 150);
}

#[tokio::test]
async fn long_step_of_a_hub_without_watchers_slows_no_write() {
    let mut member = busy_member().await;
    member.settle().await;
    let writes = writes_after_long_step(&mut member).await;
    assert!(writes > 40, "{writes} writes");
}
