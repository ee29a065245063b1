//! Each event that ends a wait must wake a call that is already asleep.

use api::Server;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use harness::poll::{DEADLINE, until_async};
use proto::error::{Error as EtcdError, Status};
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{self as pb, WatchRequest};
use service::{Outage, Service};

use crate::every_rpc::{lose_quorum, start};
use crate::fixture::{TestMember, anonymous, range, settings};

/// The create requests that a stream may have pending.
const CREATES_MAX: usize = 1024;

/// Runs a future until it waits. The set polls it again only if its waker is called.
#[track_caller]
fn asleep<F: Future>(future: F) -> FuturesUnordered<impl Future<Output = F::Output>> {
    // Without its budget, tokio suspends a future only for a real wait.
    let mut waiter = FuturesUnordered::from_iter([tokio::task::unconstrained(future)]);
    assert!(waiter.next().now_or_never().is_none(), "it does not wait");
    waiter
}

async fn result<F: Future>(mut waiter: FuturesUnordered<F>) -> F::Output {
    tokio::time::timeout(DEADLINE, waiter.next()).await.expect("it is still asleep").unwrap()
}

async fn in_service(name: &str) -> TestMember {
    let member = TestMember::start(name).await;
    until_async("it is in service", async || member.outage().is_none()).await;
    member
}

/// A further API of the member, which can drain by itself.
fn new_server(member: &TestMember) -> Server {
    Server::new(member.node().clone(), settings())
}

async fn read_data(server: &Server) -> Result<(), Status> {
    let request = pb::RangeRequest { serializable: true, ..range("key", "") };
    server.range(&anonymous(), request).await.map(drop)
}

async fn operate(server: &Server) -> Result<(), Status> {
    server.auth_status(&anonymous(), pb::AuthStatusRequest {}).await.map(drop)
}

fn create() -> WatchRequest {
    let create = pb::WatchCreateRequest { key: "key".into(), ..Default::default() };
    WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) }
}

#[tokio::test(flavor = "multi_thread")]
async fn call_for_data_sleeps_until_the_last_reason_of_a_start_is_gone() {
    let member = in_service("wake-started").await;
    let outages = member.node().outages();

    for [first, last] in
        [[Outage::NotReady, Outage::Unconfirmed], [Outage::Unconfirmed, Outage::NotReady]]
    {
        outages.set(first, true);
        outages.set(last, true);
        let mut reading = asleep(read_data(&member));
        let operating = asleep(operate(&member));

        outages.set(first, false);
        assert_eq!(reading.next().now_or_never(), None);

        outages.set(last, false);
        assert_eq!(result(reading).await, Ok(()));
        assert_eq!(result(operating).await, Ok(()));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn outage_wakes_calls_and_streams_that_wait_during_or_after_a_start() {
    let member = in_service("wake-outage").await;
    let outages = member.node().outages();
    let caller = anonymous();
    let refusal = Status::from(Outage::Repairing);

    let aborted = asleep(member.stream_aborted(&caller));
    outages.set(Outage::Repairing, true);
    assert_eq!(result(aborted).await, refusal);
    outages.set(Outage::Repairing, false);

    outages.set(Outage::NotReady, true);
    let reading = asleep(read_data(&member));
    let aborted = asleep(member.stream_aborted(&caller));
    outages.set(Outage::Repairing, true);
    assert_eq!(result(reading).await, Err(refusal.clone()));
    assert_eq!(result(aborted).await, refusal);
}

#[tokio::test(flavor = "multi_thread")]
async fn drain_and_stop_wake_calls_and_streams() {
    let member = in_service("wake-stop").await;
    let caller = anonymous();
    let stopped = Status::from(EtcdError::Stopped);

    let server = new_server(&member);
    let aborted = asleep(server.stream_aborted(&caller));
    server.drain();
    assert_eq!(result(aborted).await, stopped);

    member.node().outages().set(Outage::NotReady, true);
    let events: [&dyn Fn(&Server); 2] = [&Server::drain, &|_| member.node().begin_stop()];
    for event in events {
        let server = new_server(&member);
        let reading = asleep(read_data(&server));
        let operating = asleep(operate(&server));
        let aborted = asleep(server.stream_aborted(&caller));

        event(&server);
        assert_eq!(result(reading).await, Err(stopped.clone()));
        assert_eq!(result(operating).await, Err(stopped.clone()));
        assert_eq!(result(aborted).await, stopped);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn outage_wakes_a_read_that_waits_for_its_read_index() {
    let member = start("wake-read").await;
    until_async("it is in service", async || member.outage().is_none()).await;
    lose_quorum(&member).await;
    let caller = anonymous();

    let reading = asleep(member.range(&caller, range("key", "")));
    member.node().outages().set(Outage::Repairing, true);
    assert_eq!(result(reading).await.err(), Some(Outage::Repairing.into()));
}

#[tokio::test(flavor = "multi_thread")]
async fn create_at_the_pending_limit_is_woken_by_a_read_response_or_by_the_close() {
    let member = in_service("wake-create").await;
    let (requests, mut replies) = member.watch(&anonymous()).await.unwrap();
    for _ in 0..CREATES_MAX {
        assert!(requests.send(create()).await);
    }

    let sending = asleep(requests.send(create()));
    replies.next().await.unwrap().unwrap();
    assert!(result(sending).await);

    let sending = asleep(requests.send(create()));
    let closed = asleep(requests.closed());
    drop(replies);
    assert!(!result(sending).await);
    result(closed).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn event_and_stop_wake_a_watch_stream() {
    let member = in_service("wake-watch").await;
    let (requests, mut replies) = member.watch(&anonymous()).await.unwrap();
    assert!(requests.send(create()).await);
    replies.next().await.unwrap().unwrap();

    let next = asleep(replies.next());
    member.set("key", "value").await;
    assert_eq!(result(next).await.unwrap().unwrap().events.len(), 1);

    let next = asleep(replies.next());
    let closed = asleep(requests.closed());
    drop(member);
    assert_eq!(result(next).await.unwrap().err(), Some(EtcdError::Stopped.into()));
    result(closed).await;
}
