//! Watchers with long keys share a budget of memory. Ordinary watchers are never refused.

use client::grpc::v3lockpb::lock_client::LockClient;
use e2e::bad_input::streams::{Watches, cancel, create, on_key};
use e2e::{Member, dial_options, runtime, server_under_test};
use harness::poll;
use proto::etcdserverpb::{LeaseGrantRequest, WatchCreateRequest, WatchResponse};
use proto::v3lockpb::LockRequest;
use tonic::Code;

/// With 512 MiB, the budget is 8 MiB and a connection gets 2 MiB: two such keys.
const LONG_KEY_BYTES: usize = 1 << 20;
const REFUSAL: &str =
    "code = ResourceExhausted desc = etcdserver: too many watchers with keys above";

/// Opens a stream on a connection of its own.
async fn connect(member: &Member) -> Watches {
    Watches::open(&member.api().await).await
}

fn with_key_of(bytes: usize) -> WatchCreateRequest {
    on_key(&"k".repeat(bytes))
}

async fn watch(stream: &mut Watches, request: WatchCreateRequest) -> WatchResponse {
    assert!(stream.send(create(request)).await);
    stream.next().await.unwrap()
}

async fn assert_refused(stream: &mut Watches, request: WatchCreateRequest) {
    let response = watch(stream, request).await;
    assert!(response.created && response.canceled, "{response:?}");
    assert!(response.cancel_reason.contains(REFUSAL), "{response:?}");
}

#[test]
fn long_keys_are_limited_for_each_connection_and_in_total() {
    let flags = ["--max-memory-bytes=512MiB"];
    let member = Member::started("watch-keys", server_under_test(), &flags);
    runtime().block_on(async {
        // Each connection gets its share, although those before it have used theirs.
        let mut streams = Vec::new();
        for number in 0..4 {
            let mut stream = connect(&member).await;
            for letter in ["a", "b"] {
                let key = format!("{number}{}", letter.repeat(LONG_KEY_BYTES - 1));
                assert!(!watch(&mut stream, on_key(&key)).await.canceled);
            }
            assert_refused(&mut stream, with_key_of(LONG_KEY_BYTES)).await;
            streams.push(stream);
        }

        // The budget is used up, but the stream stays open for ordinary watchers.
        let mut late = connect(&member).await;
        assert_refused(&mut late, with_key_of(4097)).await;
        let range_end = "z".repeat(4097).into();
        assert_refused(&mut late, WatchCreateRequest { range_end, ..on_key("a") }).await;
        let ordinary = watch(&mut late, with_key_of(4096)).await;
        member.api().await.put(&with_key_of(4096).key, b"value").await.unwrap();
        let event = late.next().await.unwrap();
        assert_eq!((event.watch_id, event.events.len()), (ordinary.watch_id, 1));

        // The second caller of a lock watches the key of the first.
        let mut api = member.api().await;
        for id in [1, 2] {
            api.lease.lease_grant(LeaseGrantRequest { id, ttl: 3600 }).await.unwrap();
        }
        let lock = |lease| LockRequest { name: "n".repeat(5000).into(), lease };
        let channel = client::connect(&member.endpoint(), &dial_options()).await.unwrap();
        let mut locks = LockClient::new(channel);
        locks.lock(lock(1)).await.unwrap();
        assert_eq!(locks.lock(lock(2)).await.unwrap_err().code(), Code::ResourceExhausted);

        // A cancellation returns its part, and so does a closed stream.
        assert!(streams[0].responses_to(cancel(1)).await[0].canceled);
        assert!(!watch(&mut late, with_key_of(LONG_KEY_BYTES)).await.canceled);
        assert_refused(&mut late, with_key_of(LONG_KEY_BYTES)).await;
        drop(streams);
        poll::until_async("the closed streams have returned their parts", async || {
            !watch(&mut connect(&member).await, with_key_of(LONG_KEY_BYTES)).await.canceled
        })
        .await;
    });
}
