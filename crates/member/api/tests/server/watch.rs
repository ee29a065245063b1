//! Tests of watch streams.

use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{self as pb, WatchCreateRequest, WatchRequest};
use proto::mvccpb::Event;
use proto::mvccpb::event::EventType;
use proto::raw::WatchResponse;
use service::{Caller, ConnectionId, Replies, Requests, Service};

use crate::fixture::{TestMember, anonymous};

struct WatchClient {
    requests: Requests<WatchRequest>,
    replies: Replies<WatchResponse>,
}

impl WatchClient {
    async fn open(member: &TestMember) -> Self {
        let (requests, replies) = member.watch(&anonymous()).await.unwrap();
        Self { requests, replies }
    }

    async fn send(&self, request: RequestUnion) {
        assert!(self.requests.send(WatchRequest { request_union: Some(request) }).await);
    }

    async fn create(&mut self, create: WatchCreateRequest) -> WatchResponse {
        self.send(RequestUnion::CreateRequest(create)).await;
        let response = self.next().await;
        assert!(response.created);
        response
    }

    async fn next(&mut self) -> WatchResponse {
        self.replies.next().await.unwrap().unwrap()
    }
}

fn on(key: &str, range_end: &str, start_revision: i64) -> WatchCreateRequest {
    let (key, range_end) = (key.to_owned().into(), range_end.to_owned().into());
    WatchCreateRequest { key, range_end, start_revision, ..WatchCreateRequest::default() }
}

fn events(response: &WatchResponse) -> Vec<Event> {
    response.events.iter().map(|event| proto::decode(event.clone()).unwrap()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn past_and_live_events_are_delivered_in_order() {
    let member = TestMember::start("watch").await;
    member.set("a", "1").await;
    member.set("b", "1").await;
    let mut client = WatchClient::open(&member).await;
    let created = client.create(WatchCreateRequest { prev_kv: true, ..on("", "\0", 2) }).await;
    let status = member.status(&anonymous(), pb::StatusRequest {}).await.unwrap();
    assert_eq!(created.header, status.header);
    assert_eq!((created.watch_id, created.canceled), (0, false));
    let history = events(&client.next().await);
    let keys: Vec<_> = history.iter().map(|event| event.kv.as_ref().unwrap().key.clone()).collect();
    assert_eq!(keys, ["a", "b"]);

    member.set("a", "2").await;
    let response = client.next().await;
    assert_eq!(response.header.unwrap().revision, 4);
    assert_eq!(response.header.unwrap().member_id, status.leader);
    let event = &events(&response)[0];
    assert_eq!(event.kv.as_ref().unwrap().value, "2");
    assert_eq!(event.prev_kv.as_ref().unwrap().value, "1");
    let delete = pb::DeleteRangeRequest { key: "b".into(), ..Default::default() };
    member.delete_range(&anonymous(), delete).await.unwrap();
    assert_eq!(events(&client.next().await)[0].r#type(), EventType::Delete);

    client.send(RequestUnion::ProgressRequest(pb::WatchProgressRequest {})).await;
    let progress = client.next().await;
    assert_eq!((progress.watch_id, progress.header.unwrap().revision), (-1, 5));
    client.send(RequestUnion::CancelRequest(pb::WatchCancelRequest { watch_id: 0 })).await;
    let canceled = client.next().await;
    assert!(canceled.canceled && canceled.watch_id == 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_watch_is_canceled_and_the_stream_stays_open() {
    let member = TestMember::start("refused-watch").await;
    for number in 0..5 {
        member.set("a", &number.to_string()).await;
    }
    member.compact_at(5).await.unwrap();
    let mut client = WatchClient::open(&member).await;
    let negative = client.create(on("a", "", -1)).await;
    assert_eq!((negative.watch_id, negative.canceled), (-1, true));
    let reason = "etcdserver: mvcc: required revision has been compacted";
    assert_eq!(negative.cancel_reason, reason);
    let empty = client.create(on("b", "a", 0)).await;
    assert_eq!((empty.watch_id, empty.canceled), (-1, true));
    assert_eq!(empty.cancel_reason, "mvcc: watcher range is empty");
    let compacted = client.create(on("a", "", 3)).await;
    assert!(!compacted.canceled);
    let compacted = client.next().await;
    assert!(compacted.canceled && compacted.compact_revision == 5);
    assert_eq!(compacted.header.unwrap().revision, 0);
    let named = WatchCreateRequest { watch_id: 9, ..on("a", "", 6) };
    assert_eq!(client.create(named.clone()).await.watch_id, 9);
    assert_eq!(events(&client.next().await).len(), 1);
    let twice = client.create(named).await;
    assert_eq!((twice.watch_id, twice.canceled), (-1, true));
    assert!(twice.cancel_reason.contains("duplicate watch ID"), "{}", twice.cancel_reason);
}

#[tokio::test(flavor = "multi_thread")]
async fn creates_beyond_the_pending_limit_all_succeed() {
    let member = TestMember::start("many-watches").await;
    let WatchClient { requests, mut replies } = WatchClient::open(&member).await;
    let creating = tokio::spawn(async move {
        for number in 0..5000 {
            let create = on(&format!("k{}", number % 7), "", 0);
            let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
            assert!(requests.send(request).await);
        }
        requests
    });
    for number in 0..5000 {
        assert_eq!(replies.next().await.unwrap().unwrap().watch_id, number);
    }
    let _requests = creating.await.unwrap();
    member.set("k3", "").await;
    let expected = (0..5000).filter(|number| number % 7 == 3).count();
    for _ in 0..expected {
        let response = replies.next().await.unwrap().unwrap();
        assert_eq!((response.watch_id % 7, response.events.len()), (3, 1));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_reader_misses_nothing() {
    let member = TestMember::start("slow").await;
    let mut client = WatchClient::open(&member).await;
    client.create(on("a", "", 0)).await;
    let value = "v".repeat(100_000);
    for _ in 0..150 {
        member.set("a", &value).await;
    }
    let mut next = 2;
    while next < 152 {
        for event in events(&client.next().await) {
            assert_eq!(event.kv.unwrap().mod_revision, next);
            next += 1;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn responses_with_large_previous_values_stay_within_a_mebibyte() {
    let member = TestMember::start("large-prev-kv").await;
    let value = "v".repeat(100_000);
    for number in 0..100 {
        member.set(&format!("k{number}"), &value).await;
    }
    let create = WatchCreateRequest { prev_kv: true, ..on("k", "l", 102) };
    let mut synced = WatchClient::open(&member).await;
    synced.create(create.clone()).await;
    for number in 0..100 {
        let key = format!("k{number}").into();
        let delete = pb::DeleteRangeRequest { key, ..Default::default() };
        member.delete_range(&anonymous(), delete).await.unwrap();
    }
    let mut lagging = WatchClient::open(&member).await;
    lagging.create(create).await;
    for mut client in [synced, lagging] {
        let mut next = 102;
        while next < 202 {
            let response = client.next().await;
            let bytes: usize = response.events.iter().map(bytes::Bytes::len).sum();
            assert!(bytes <= 1 << 20, "{bytes} bytes of events");
            for event in events(&response) {
                assert_eq!(event.kv.unwrap().mod_revision, next);
                assert_eq!(event.prev_kv.unwrap().value, value);
                next += 1;
            }
            assert_eq!(response.header.unwrap().revision, next - 1);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn stream_closes_when_the_caller_leaves_or_the_member_stops() {
    let member = TestMember::start("ends").await;
    let WatchClient { requests, replies } = WatchClient::open(&member).await;
    drop(replies);
    requests.closed().await;
    let mut client = WatchClient::open(&member).await;
    client.create(on("a", "", 0)).await;
    drop(member);
    let end = client.replies.next().await.unwrap();
    assert_eq!(end.unwrap_err().message, "etcdserver: server stopped");
    assert!(client.replies.next().await.is_none());
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_linearizable_read_of_the_missing_key_on_its_connection_notifies_a_watcher() {
    let member = TestMember::start("probes").await;
    let [own, other] =
        [(); 2].map(|()| Caller { connection: Some(ConnectionId::unique()), ..anonymous() });
    let (requests, replies) = member.watch(&own).await.unwrap();
    let mut client = WatchClient { requests, replies };
    for create in [on("nodes/", "nodes0", 0), on("pods/", "pods0", 0)] {
        client.create(WatchCreateRequest { progress_notify: true, ..create }).await;
    }
    member.set("nodes", "exists").await;
    let probe = pb::RangeRequest { key: "pods".into(), ..Default::default() };
    for (caller, request) in [
        (&other, probe.clone()),
        (&own, pb::RangeRequest { serializable: true, ..probe.clone() }),
        (&own, pb::RangeRequest { range_end: "podt".into(), ..probe.clone() }),
        (&own, pb::RangeRequest { key: "nodes".into(), count_only: true, ..probe.clone() }),
    ] {
        member.range(caller, request).await.unwrap();
    }
    // By this response, the hub has begun the step that would serve those reads.
    client.create(on("pods/", "pods0", 0)).await;
    for (revision, limit) in [(3, 0), (4, 1)] {
        member.set("other", "").await;
        let read = member.range(&own, pb::RangeRequest { limit, ..probe.clone() }).await.unwrap();
        assert_eq!(read.header.unwrap().revision, revision);
        let progress = WatchResponse { header: read.header, watch_id: 1, ..Default::default() };
        assert_eq!(client.next().await, progress);
    }
}
