//! Coalesced watches.

use std::path::Path;
use std::time::Duration;

use client::grpc::etcdserverpb::watch_client::WatchClient;
use client::{Channel, EtcdError, StreamExt};
use futures_util::future::join_all;
use harness::poll::until_async;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{self as pb, WatchCreateRequest, WatchRequest, WatchResponse};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use crate::process::{Proxy, wait_for_watchers};
use crate::support::{assert_fails, events, start, write};

scenarios!(
    thousand_watchers_share_one_watch_and_survive_a_killed_member,
    stream_follows_the_watch_protocol,
    earlier_watcher_catches_up_and_merges,
    periodic_progress_reaches_only_watchers_that_want_it,
    watcher_that_the_member_has_no_memory_for_is_canceled_alone,
    #[ignore = "writes 32 MiB"]
    stalled_watcher_delays_nobody_and_loses_nothing,
    #[ignore = "writes 30 MB"]
    unread_watches_leave_the_member_and_resume_without_a_gap,
);
go_scenarios!(stream_follows_the_watch_protocol, earlier_watcher_catches_up_and_merges);

/// A watch stream that does not resume, so that it shows everything that the proxy does.
pub struct RawStream {
    requests: mpsc::Sender<WatchRequest>,
    pub responses: tonic::Streaming<WatchResponse>,
}

impl RawStream {
    pub async fn open(channel: Channel, requires_leader: bool) -> Self {
        let (requests, receiver) = mpsc::channel(16);
        let mut request = tonic::Request::new(ReceiverStream::new(receiver));
        request.metadata_mut().insert("hasleader", requires_leader.to_string().parse().unwrap());
        let mut client = WatchClient::new(channel).max_decoding_message_size(usize::MAX);
        Self { requests, responses: client.watch(request).await.unwrap().into_inner() }
    }

    async fn send(&self, request: RequestUnion) {
        self.requests.send(WatchRequest { request_union: Some(request) }).await.unwrap();
    }

    pub async fn next(&mut self) -> WatchResponse {
        self.responses.message().await.unwrap().unwrap()
    }

    pub async fn create(&mut self, request: WatchCreateRequest) -> WatchResponse {
        self.send(RequestUnion::CreateRequest(request)).await;
        let response = self.next().await;
        assert!(response.created, "{response:?}");
        response
    }
}

pub fn key(key: &'static str) -> WatchCreateRequest {
    WatchCreateRequest { key: key.into(), ..WatchCreateRequest::default() }
}

fn revisions(response: &WatchResponse) -> impl Iterator<Item = i64> {
    response.events.iter().map(|event| event.kv.as_ref().unwrap().mod_revision)
}

async fn thousand_watchers_share_one_watch_and_survive_a_killed_member(program: &Path) {
    const STREAMS: usize = 20;
    const WATCHERS_PER_STREAM: usize = 50;
    let (mut cluster, direct) = start(program, 3, &[]).await;
    let proxy = Proxy::start(&cluster.endpoints(), &[]).await;
    let channel = proxy.channel().await;
    let mut streams = join_all((0..STREAMS).map(async |_| {
        let mut stream = RawStream::open(channel.clone(), false).await;
        for _ in 0..WATCHERS_PER_STREAM {
            assert!(!stream.create(key("k")).await.canceled);
        }
        stream
    }))
    .await;
    wait_for_watchers(&cluster, 1).await;
    assert_eq!(proxy.metric("watchers_coalescing"), 999);

    // Only these writes change the revision, so the events are 2, 3, ... without a gap.
    let client = proxy.client().await;
    let writer = client.with_timeout(Duration::from_secs(2));
    for round in 0..10 {
        if round == 5 {
            let counts = wait_for_watchers(&cluster, 1).await;
            let serving = counts.iter().position(|count| *count == 1).unwrap();
            cluster.member(serving).kill().unwrap();
        }
        until_async("a put", async || writer.put("k", "").await.is_ok()).await;
    }
    let last = until_async("a read", async || direct.get("k").await).await.kvs[0].mod_revision;
    for stream in &mut streams {
        let mut next = [2; WATCHERS_PER_STREAM];
        while next.iter().any(|next| *next <= last) {
            let response = stream.next().await;
            let next = &mut next[usize::try_from(response.watch_id).unwrap()];
            for revision in revisions(&response) {
                assert_eq!(revision, *next);
                *next += 1;
            }
        }
    }
    wait_for_watchers(&cluster, 1).await;
    assert!(proxy.metric("events_coalescing") >= 999);
    drop(streams);
    wait_for_watchers(&cluster, 0).await;
    until_async("no coalesced watchers", async || proxy.metric("watchers_coalescing") == 0).await;
}

async fn unread_watches_leave_the_member_and_resume_without_a_gap(program: &Path) {
    const REVISIONS: std::ops::Range<i64> = 2..32;
    let (cluster, direct) = start(program, 1, &["--max-memory-bytes=256MiB"]).await;
    let proxy = Proxy::start(&cluster.endpoints(), &[]).await;
    // Distinct ranges, so that each has a watch on the member.
    let mut streams = join_all((0..12).map(async |number| {
        let mut stream = RawStream::open(proxy.channel().await, false).await;
        let range_end = format!("l{number}").into();
        stream.create(WatchCreateRequest { range_end, ..key("k") }).await;
        stream
    }))
    .await;
    wait_for_watchers(&cluster, 12).await;
    for _ in REVISIONS {
        direct.put("k", vec![0; 1_000_000]).await.unwrap();
    }
    wait_for_watchers(&cluster, 0).await;
    for revision in REVISIONS {
        assert_eq!(Vec::from_iter(revisions(&streams[0].next().await)), [revision]);
    }
}

async fn watcher_that_the_member_has_no_memory_for_is_canceled_alone(program: &Path) {
    let (cluster, direct) = start(program, 1, &["--max-memory-bytes=512MiB"]).await;
    let proxy = Proxy::start(&cluster.endpoints(), &[]).await;
    let mut stream = RawStream::open(proxy.channel().await, false).await;
    let ordinary = stream.create(key("a")).await.watch_id;
    // The proxy's connection gets 2 MiB for long keys, so only one of these fits.
    let long = |byte| WatchCreateRequest { key: vec![byte; 1_100_000].into(), ..key("") };
    stream.create(long(b'x')).await;
    wait_for_watchers(&cluster, 2).await;

    let refused = stream.create(long(b'y')).await.watch_id;
    let response = stream.next().await;
    assert_eq!((response.watch_id, response.canceled), (refused, true));
    assert!(response.cancel_reason.contains("keys above 4 KiB"), "{response:?}");
    write(&direct, "a=1").await;
    assert_eq!(stream.next().await.watch_id, ordinary);
}

async fn stream_follows_the_watch_protocol(program: &Path) {
    let (cluster, direct) = start(program, 1, &[]).await;
    let proxy = Proxy::start(&cluster.endpoints(), &[]).await;
    let mut stream = RawStream::open(proxy.channel().await, false).await;
    write(&direct, "a=1").await;
    let created = stream.create(WatchCreateRequest { watch_id: 1, ..key("a") }).await;
    assert_eq!((created.watch_id, created.header.unwrap().revision), (1, 2));
    assert_eq!(stream.create(key("b")).await.watch_id, 0);
    let no_put = vec![pb::watch_create_request::FilterType::Noput.into()];
    assert_eq!(stream.create(WatchCreateRequest { filters: no_put, ..key("a") }).await.watch_id, 2);
    for (request, reason) in [
        (WatchCreateRequest { watch_id: 1, ..key("a") }, "duplicate watch ID"),
        (WatchCreateRequest { range_end: "a".into(), ..key("b") }, "watcher range is empty"),
        (WatchCreateRequest { start_revision: -1, ..key("a") }, "has been compacted"),
    ] {
        let refusal = stream.create(request).await;
        assert!(refusal.canceled && refusal.cancel_reason.contains(reason), "{refusal:?}");
    }

    // Progress is reported while the store is idle, and after the events that it covers.
    let progress = RequestUnion::ProgressRequest(pb::WatchProgressRequest {});
    stream.send(progress.clone()).await;
    let response = stream.next().await;
    assert_eq!((response.watch_id, response.header.unwrap().revision), (-1, 2));
    write(&direct, "a=2 other=3").await;
    stream.send(progress).await;
    let response = stream.next().await;
    assert_eq!((response.watch_id, revisions(&response).collect()), (1, vec![3]));
    let response = stream.next().await;
    assert_eq!((response.watch_id, response.header.unwrap().revision), (-1, 4));

    stream.send(RequestUnion::CancelRequest(pb::WatchCancelRequest { watch_id: 1 })).await;
    let response = stream.next().await;
    assert!(response.canceled && response.watch_id == 1, "{response:?}");
    let future = stream.create(WatchCreateRequest { start_revision: 6, ..key("a") }).await;
    write(&direct, "a=5 a=6").await;
    let response = stream.next().await;
    assert_eq!((response.watch_id, revisions(&response).collect()), (future.watch_id, vec![6]));
}

async fn periodic_progress_reaches_only_watchers_that_want_it(program: &Path) {
    let (cluster, direct) = start(program, 1, &["--watch-progress-notify-interval=100ms"]).await;
    let proxy = Proxy::start(&cluster.endpoints(), &[]).await;
    let mut stream = RawStream::open(proxy.channel().await, false).await;
    stream.create(key("k")).await;
    let notified = stream.create(WatchCreateRequest { progress_notify: true, ..key("k") }).await;
    write(&direct, "other=2").await;
    until_async("progress at revision 2", async || {
        let response = stream.next().await;
        assert_eq!((response.watch_id, response.events.len()), (notified.watch_id, 0));
        response.header.unwrap().revision == 2
    })
    .await;
    wait_for_watchers(&cluster, 1).await;
}

async fn earlier_watcher_catches_up_and_merges(program: &Path) {
    let (cluster, direct) = start(program, 1, &[]).await;
    let proxy = Proxy::start(&cluster.endpoints(), &[]).await;
    let client = proxy.client().await;
    write(&direct, "k=2 k=3 k=4").await;
    direct.compact(3).await.unwrap();
    let mut current = client.watch("k").await.unwrap();
    let mut compacted = client.watch("k").start_revision(2).await.unwrap();
    let error = compacted.next().await.unwrap();
    assert_eq!(error.as_ref().unwrap_err().compact_revision(), Some(3));
    assert_fails(error, EtcdError::Compacted);
    let mut earlier = client.watch("k").start_revision(3).await.unwrap();
    assert_eq!(events(&mut earlier, 2).await, "+k=3 +k=4");
    write(&direct, "k=5").await;
    for watch in [&mut current, &mut earlier] {
        assert_eq!(events(watch, 1).await, "+k=5");
    }
    wait_for_watchers(&cluster, 1).await;
}

async fn stalled_watcher_delays_nobody_and_loses_nothing(program: &Path) {
    // More than the stalled stream's buffers and the feed's history hold together.
    const WRITES: i64 = 64;
    const VALUE_BYTES: usize = 512 << 10;
    let (cluster, direct) = start(program, 1, &[]).await;
    let proxy = Proxy::start(&cluster.endpoints(), &[]).await;
    let mut stalled = RawStream::open(proxy.channel().await, false).await;
    stalled.create(WatchCreateRequest { fragment: true, ..key("k") }).await;
    let mut prompt = proxy.client().await.watch("k").await.unwrap();
    for _ in 0..WRITES {
        direct.put("k", vec![0; VALUE_BYTES]).await.unwrap();
        assert_eq!(prompt.next().await.unwrap().unwrap().events.len(), 1);
    }
    let mut seen = Vec::new();
    while seen.last() < Some(&(WRITES + 1)) {
        let response = stalled.next().await;
        assert!(response.events.len() * VALUE_BYTES < 2 << 20, "a response is not fragmented");
        seen.extend(revisions(&response));
    }
    assert!(seen.into_iter().eq(2..=WRITES + 1));
    wait_for_watchers(&cluster, 1).await;
}
