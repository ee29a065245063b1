//! Each event that ends a session or a lock wakes a caller that already waits for it.

use std::sync::Arc;

use client::{Error, EtcdError, LockGuard, Session};
use futures_util::FutureExt;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{
    LeaseGrantResponse, LeaseKeepAliveRequest, RangeResponse, ResponseHeader, TxnResponse,
    WatchRequest, WatchResponse,
};
use proto::mvccpb::{Event, KeyValue, event::EventType};

use crate::scripted::{Call, LONG_TTL, ScriptedServer, renewed};
use crate::waits::{asleep, pending_until, soon};

/// The create revision of the holder's key.
const CREATED: i64 = 5;

fn header(revision: i64) -> Option<ResponseHeader> {
    Some(ResponseHeader { revision, ..ResponseHeader::default() })
}

async fn session(ttl: i64) -> (ScriptedServer, Session) {
    let (mut server, client) = ScriptedServer::start().await;
    let grant = async {
        let granted = LeaseGrantResponse { id: 7, ttl, ..LeaseGrantResponse::default() };
        server.accept("LeaseGrant").await.respond(&granted);
    };
    let (session, ()) = tokio::join!(soon(Session::new(Arc::new(client), ttl)), grant);
    (server, session.unwrap())
}

async fn lock(server: &mut ScriptedServer, session: &Session) -> LockGuard {
    let free = TxnResponse { header: header(CREATED), succeeded: true, responses: Vec::new() };
    let script = async { server.accept("Txn").await.respond(&free) };
    tokio::join!(soon(session.lock("q")), script).0.unwrap()
}

/// The response to a read of the holder's key at revision 10.
fn found(create_revision: Option<i64>) -> RangeResponse {
    let kv = |create_revision| KeyValue { create_revision, ..KeyValue::default() };
    let kvs = Vec::from_iter(create_revision.map(kv));
    RangeResponse { header: header(10), kvs, ..RangeResponse::default() }
}

fn event(kind: EventType, mod_revision: i64) -> WatchResponse {
    let kv = Some(KeyValue { mod_revision, ..KeyValue::default() });
    let events = vec![Event { r#type: kind.into(), kv, prev_kv: None }];
    WatchResponse { header: header(mod_revision), events, ..WatchResponse::default() }
}

/// Lets the holder find its key, and returns its watch.
async fn watch(server: &mut ScriptedServer) -> Call {
    server.accept("Range").await.respond(&found(Some(CREATED)));
    let mut watch = server.accept("Watch").await;
    let request = watch.receive::<WatchRequest>().await.unwrap().request_union;
    let Some(RequestUnion::CreateRequest(create)) = request else { panic!("{request:?}") };
    assert_eq!((&create.key[..], create.start_revision), (&b"q/7"[..], 10));

    watch.send(&WatchResponse { header: header(10), created: true, ..WatchResponse::default() });
    watch
}

#[tokio::test]
async fn lock_is_lost_exactly_if_its_key_was_deleted() {
    // The changes of the key after the holder has read it, and its create revision after them.
    let put = (EventType::Put, 11);
    let histories = [
        (vec![], Some(CREATED)),
        (vec![put], Some(CREATED)),
        (vec![put, (EventType::Delete, 12)], None),
        (vec![(EventType::Delete, 11), (EventType::Put, 12)], Some(12)),
    ];
    for (events, created) in histories {
        for is_compacted in [false, true] {
            let (mut server, session) = session(LONG_TTL).await;
            let guard = lock(&mut server, &session).await;
            let mut lost = Box::pin(asleep(guard.lost()));
            let mut call = pending_until(&mut lost, watch(&mut server)).await;

            let is_held = created == Some(CREATED);
            if !is_compacted {
                events.iter().for_each(|(kind, revision)| call.send(&event(*kind, *revision)));
            }
            // The read after a compaction also shows that the holder has seen all events.
            if is_compacted || is_held {
                let compacted =
                    WatchResponse { canceled: true, compact_revision: 20, ..Default::default() };
                call.send(&compacted);
                pending_until(&mut lost, server.accept("Range")).await.respond(&found(created));
            }

            if is_held {
                pending_until(lost, server.accept("Watch")).await;
            } else {
                lost.await;
            }
        }
    }
}

#[tokio::test]
async fn failed_read_of_its_key_does_not_end_a_lock() {
    let (mut server, session) = session(LONG_TTL).await;
    let guard = lock(&mut server, &session).await;
    server.accept("Range").await.fail(EtcdError::PermissionDenied);

    pending_until(guard.lost(), server.accept("Range")).await;
}

#[tokio::test]
async fn close_wakes_a_holder() {
    let (mut server, session) = session(LONG_TTL).await;
    let guard = lock(&mut server, &session).await;
    // The ticket's monitor must be waiting too, or it would notice the loss when it starts.
    let _watch = watch(&mut server).await;
    let lost = asleep(guard.lost());

    assert!(Box::pin(session.close()).now_or_never().is_none());
    lost.await;
}

#[tokio::test]
async fn drop_of_the_session_and_its_guard_stops_the_renewals() {
    let (mut server, session) = session(LONG_TTL).await;
    let mut renewals = server.accept("LeaseKeepAlive").await;
    renewals.receive::<LeaseKeepAliveRequest>().await.unwrap();
    renewals.send(&renewed(LONG_TTL));
    // The client reads that response before the lock's, and then waits for the next renewal.
    let guard = lock(&mut server, &session).await;

    drop((session, guard));
    assert_eq!(renewals.receive::<LeaseKeepAliveRequest>().await, None);
}

#[tokio::test]
async fn renewal_of_a_missing_lease_wakes_the_holder_and_the_next_task() {
    let (mut server, session) = session(LONG_TTL).await;
    let mut renewal = server.accept("LeaseKeepAlive").await;
    let guard = lock(&mut server, &session).await;
    let session_lost = asleep(session.lost());
    let lock_lost = asleep(guard.lost());
    let next_task = asleep(session.lock("q"));

    renewal.send(&renewed(0));
    session_lost.await;
    lock_lost.await;
    assert!(matches!(next_task.await, Err(Error::SessionExpired)));
    assert!(!session.has_timed_out());
}

#[tokio::test]
async fn request_that_misses_the_lease_ends_the_session() {
    let (mut server, session) = session(LONG_TTL).await;
    let lost = asleep(session.lost());

    let script = async { server.accept("Txn").await.fail(EtcdError::LeaseNotFound) };
    let (locked, ()) = tokio::join!(soon(session.lock("q")), script);
    assert!(matches!(locked, Err(Error::SessionExpired)));
    lost.await;
}

#[tokio::test]
async fn session_times_out_without_a_renewal() {
    let (_server, session) = session(1).await;
    asleep(session.lost()).await;
    assert!(session.has_timed_out());
}
