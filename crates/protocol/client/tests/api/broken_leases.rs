//! Renewals, sessions and registrations whose calls are slow or refused.

use std::sync::Arc;
use std::time::Duration;

use client::{EtcdError, KeepAlive, LeaseId, Session};
use harness::poll::DEADLINE;
use proto::etcdserverpb::{
    LeaseGrantResponse, LeaseKeepAliveRequest, PutResponse, RangeResponse, ResponseHeader,
    WatchResponse,
};
use proto::mvccpb::KeyValue;
use tokio::time::sleep;

use crate::scripted::{Call, LONG_TTL, ScriptedServer, renewed};
use crate::waits::{pending_until, soon};

const LEASE: LeaseId = LeaseId(7);

fn granted(ttl: i64) -> LeaseGrantResponse {
    LeaseGrantResponse { id: LEASE.0, ttl, ..LeaseGrantResponse::default() }
}

/// Returns a keepalive whose first renewal has reached the server, and that call.
async fn first_renewal() -> (ScriptedServer, KeepAlive, Call) {
    let (mut server, client) = ScriptedServer::start().await;
    let mut renewals = KeepAlive::new(Arc::new(client), LEASE).with_initial_ttl(DEADLINE);
    let mut call = pending_until(renewals.next(), server.accept("LeaseKeepAlive")).await;
    call.receive::<LeaseKeepAliveRequest>().await.unwrap();
    (server, renewals, call)
}

#[tokio::test]
async fn response_that_took_longer_than_its_ttl_is_no_renewal() {
    let (_server, mut renewals, mut call) = first_renewal().await;
    // The delay is the input of this test.
    sleep(Duration::from_secs(1)).await;
    call.send(&renewed(1));

    pending_until(renewals.next(), call.receive::<LeaseKeepAliveRequest>()).await.unwrap();
    call.send(&renewed(0));

    for _ in 0..2 {
        assert_eq!(soon(renewals.next()).await.unwrap(), None);
        assert!(!renewals.has_timed_out());
    }
}

#[tokio::test]
async fn renewal_replaces_an_expired_token() {
    let (mut server, mut renewals, mut call) = first_renewal().await;
    call.fail(EtcdError::InvalidAuthToken);

    let mut call = pending_until(renewals.next(), server.accept("LeaseKeepAlive")).await;
    assert_eq!(call.metadata("token"), "2");
    call.send(&renewed(LONG_TTL));
    assert_eq!(soon(renewals.next()).await.unwrap(), Some(renewed(LONG_TTL)));
}

#[tokio::test]
async fn session_waits_for_a_renewal_after_a_slow_grant() {
    const TTL: i64 = 6;
    let (mut server, client) = ScriptedServer::start().await;
    let mut session = Box::pin(Session::new(Arc::new(client), TTL));
    let grant = pending_until(&mut session, server.accept("LeaseGrant")).await;
    // The delay is the input of this test.
    sleep(Duration::from_secs(TTL.unsigned_abs()) / 3).await;
    grant.respond(&granted(TTL));

    let mut renewal = pending_until(&mut session, server.accept("LeaseKeepAlive")).await;
    renewal.send(&renewed(0));
    soon(soon(session).await.unwrap().lost()).await;
}

#[tokio::test]
async fn registration_outlasts_canceled_watches_and_a_refused_write() {
    let header = Some(ResponseHeader { revision: 2, ..ResponseHeader::default() });
    let written = PutResponse { header, prev_kv: None };
    let missing = RangeResponse { header, ..RangeResponse::default() };
    let kv = KeyValue { create_revision: 2, ..KeyValue::default() };
    let found = RangeResponse { kvs: vec![kv], ..missing.clone() };
    let (mut server, client) = ScriptedServer::start().await;
    let script = async {
        server.accept("LeaseGrant").await.respond(&granted(LONG_TTL));
        server.accept("Put").await.respond(&written);
    };
    let (registration, ()) = tokio::join!(soon(client.register("k", "v", LONG_TTL)), script);
    let mut registration = registration.unwrap();

    // A canceled watch is no deletion, but may hide one.
    for compact_revision in [3, 0] {
        server.accept("Range").await.respond(&found);
        let canceled = WatchResponse { canceled: true, compact_revision, ..Default::default() };
        server.accept("Watch").await.respond(&canceled);
    }
    pending_until(registration.changed(), server.accept("Range")).await.respond(&missing);

    server.accept("Put").await.fail(EtcdError::NoSpace);
    let put = server.accept("Put").await;
    assert_eq!(soon(registration.changed()).await.unwrap_err().known(), Some(EtcdError::NoSpace));
    put.respond(&written);
    assert_eq!(soon(registration.changed()).await.unwrap(), LEASE);
}
