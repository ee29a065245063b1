//! A keepalive does not report a lease as alive for longer than the server keeps it.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use client::{KeepAlive, LeaseId};
use harness::poll::{DEADLINE, until_async};
use tokio::io::copy;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::support::start;
use crate::waits::sticky;

on_both_servers!(slow_response_does_not_extend_the_deadline, canceled_calls_send_one_renewal);

const TTL: i64 = 12;

/// Accepts any number of connections, since a client on a busy machine may give up its first one.
async fn slow_link(listener: TcpListener, target: String) {
    let mut connections = JoinSet::new();
    loop {
        connections.spawn(forward(listener.accept().await.unwrap().0, target.clone()));
    }
}

/// Forwards a connection, and delays its first responses.
async fn forward(client: TcpStream, target: String) {
    let (mut from_client, mut to_client) = client.into_split();
    let (mut from_server, mut to_server) = TcpStream::connect(target).await.unwrap().into_split();
    let responses = async {
        sleep(Duration::from_secs(2)).await;
        copy(&mut from_server, &mut to_client).await
    };
    let _ = tokio::join!(copy(&mut from_client, &mut to_server), responses);
}

async fn slow_response_does_not_extend_the_deadline(program: &Path) {
    let (cluster, direct) = start(program, 1, &[]).await;
    let port = harness::Port::take().unwrap();
    let listener = TcpListener::bind(("127.0.0.1", port.number())).await.unwrap();
    let link = tokio::spawn(slow_link(listener, cluster.endpoints().remove(0)));
    let client = Arc::new(sticky(vec![port.url()]).await);
    let lease = LeaseId(direct.lease_grant(TTL).await.unwrap().id);
    let mut renewals = KeepAlive::new(client, lease).with_initial_ttl(DEADLINE);
    renewals.next().await.unwrap().unwrap();
    link.abort();
    let is_expired = async || direct.lease_list().await.unwrap().leases.is_empty();
    tokio::select! {
        biased;
        renewal = renewals.next() => assert_eq!(renewal.unwrap(), None),
        () = until_async("the expiry", is_expired) => panic!("the lease expired unnoticed"),
    }
}

async fn canceled_calls_send_one_renewal(program: &Path) {
    let (mut cluster, client) = start(program, 1, &[]).await;
    let lease = LeaseId(client.lease_grant(TTL).await.unwrap().id);
    let mut renewals = KeepAlive::new(Arc::new(client.clone()), lease).with_initial_ttl(DEADLINE);
    renewals.next().await.unwrap().unwrap();
    cluster.member(0).pause().unwrap();
    // The next renewal becomes due during these calls.
    for _ in 0..25 {
        let _ = timeout(Duration::from_millis(200), renewals.next()).await;
    }
    cluster.member(0).resume().unwrap();
    // On a busy machine, the lease may have expired already.
    let _ = client.lease_keep_alive_once(lease).await;
    let _ = client.lease_revoke(lease).await;
    // Only the renewal that was in flight may still be reported.
    renewals.next().await.unwrap();
    assert_eq!(renewals.next().await.unwrap(), None);
}
