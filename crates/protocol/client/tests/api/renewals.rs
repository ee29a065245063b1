//! A keepalive does not report a lease as alive for longer than the server keeps it, and does not
//! give it up earlier.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use client::messages::PermissionType;
use client::{Client, EtcdError, KeepAlive, Keys, LeaseId, Session};
use harness::Cluster;
use harness::poll::{DEADLINE, until_async};
use tokio::io::copy;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::auth::enable;
use crate::support::{assert_fails, connect, start};
use crate::waits::{session, soon, sticky};

harness::on_both_servers!(
    async slow_response_does_not_extend_the_deadline,
    async canceled_calls_send_one_renewal,
);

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

/// Returns a cluster, root's client, and that of a user with access to `app/`. The server is oxetcd,
/// because Go 3.5.16 checks no permission for a renewal.
async fn with_limited_user() -> (Cluster, Client, Arc<Client>) {
    let (cluster, anonymous) = start(&harness::oxetcd().unwrap().join("etcd"), 1, &[]).await;
    anonymous.user_add("ann", "secret").await.unwrap();
    anonymous.role_add("app").await.unwrap();
    anonymous.user_grant_role("ann", "app").await.unwrap();
    grant_permission(&anonymous).await;
    enable(&anonymous).await;
    let root = connect(cluster.endpoints()).user("root", "secret").await.unwrap();
    let ann = connect(cluster.endpoints()).user("ann", "secret").await.unwrap();
    (cluster, root, Arc::new(ann))
}

async fn grant_permission(root: &Client) {
    let keys = Keys::prefix("app/");
    root.role_grant_permission("app", keys, PermissionType::Readwrite).await.unwrap();
}

#[tokio::test]
async fn lock_outlasts_a_role_edit_across_a_renewal() {
    const TTL: i64 = 18;
    let (_cluster, root, ann) = with_limited_user().await;
    let session = Session::new(ann, TTL).await.unwrap();
    let guard = session.lock("app/lock").await.unwrap();
    let remaining = async || root.lease_time_to_live(session.lease()).await.unwrap().ttl;

    let edit = async {
        root.role_revoke_permission("app", Keys::prefix("app/")).await.unwrap();
        until_async("a renewal is overdue", async || remaining().await < TTL * 2 / 3 - 1).await;
        grant_permission(&root).await;
        until_async("the lease is renewed", async || remaining().await >= TTL * 2 / 3).await;
    };
    tokio::select! {
        biased;
        () = guard.lost() => panic!("the lock was given up"),
        () = Box::pin(edit) => {}
    }
    guard.unlock().await.unwrap();
}

#[tokio::test]
async fn lasting_refusal_is_returned_at_the_deadline_or_for_the_first_renewal() {
    const TTL: u64 = 6;
    let (_cluster, root, ann) = with_limited_user().await;
    let lease = LeaseId(ann.lease_grant(TTL.cast_signed()).await.unwrap().id);
    ann.put("app/key", "").lease(lease).await.unwrap();
    let began = tokio::time::Instant::now();
    let mut renewals = KeepAlive::new(Arc::clone(&ann), lease).with_initial_ttl(DEADLINE);
    renewals.next().await.unwrap().unwrap();

    root.role_revoke_permission("app", Keys::prefix("app/")).await.unwrap();
    let mut newcomer = KeepAlive::new(ann, lease).with_initial_ttl(DEADLINE);
    assert_fails(newcomer.next().await, EtcdError::PermissionDenied);
    assert_fails(renewals.next().await, EtcdError::PermissionDenied);
    assert!(began.elapsed() >= Duration::from_secs(TTL), "the lease was given up early");
}

#[tokio::test]
async fn lock_that_is_dropped_during_a_role_edit_is_released_afterwards() {
    let (cluster, root, ann) = with_limited_user().await;
    let session = session(&ann).await;
    let guard = session.lock("app/lock").await.unwrap();
    root.role_revoke_permission("app", Keys::prefix("app/")).await.unwrap();

    drop(guard);
    let counts_refusal = |line: &str| {
        line.contains("PermissionDenied") && line.contains("Txn") && !line.ends_with(" 0")
    };
    until_async("the deletion is refused", async || {
        let metrics = soon(client::fetch_metrics(&cluster.endpoints()[0], None)).await.unwrap();
        String::from_utf8_lossy(&metrics).lines().any(counts_refusal)
    })
    .await;
    grant_permission(&root).await;

    until_async("the key is deleted", async || root.get(Keys::all()).await.unwrap().count == 0)
        .await;
}
