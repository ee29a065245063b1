//! Endpoints that change, and members that have no leader.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use client::{Client, Config, Error, EtcdError, Mutex, Session, StreamExt};
use harness::poll::until_async;

use crate::support::{assert_fails, connect, events, options, start};

on_both_servers!(clients_move_to_new_endpoints, required_leader_fails_calls_and_watches);

async fn clients_move_to_new_endpoints(program: &Path) {
    let (mut cluster, writer) = start(program, 3, &[]).await;
    let all = cluster.endpoints();
    let first = || all[..1].to_vec();
    let following = connect(first()).auto_sync(Duration::from_millis(100)).await.unwrap();
    until_async("three endpoints", async || following.current_endpoints().len() == 3).await;
    following.set_endpoints(first()).await.unwrap();
    until_async("another sync", async || following.current_endpoints().len() == 3).await;

    let balanced = connect(first()).await.unwrap();
    let config = Config { endpoints: first(), options: options(), user: None };
    let sticky = Client::new(config).await.unwrap();
    let mut watch = balanced.watch("k").await.unwrap();
    cluster.member(0).kill().unwrap();
    for client in [&balanced, &sticky] {
        assert!(matches!(client.set_endpoints([""; 0]).await, Err(Error::NoEndpoints)));
        assert!(matches!(client.set_endpoints(["a b"]).await, Err(Error::Endpoint { .. })));
        assert_eq!(client.current_endpoints(), first());

        // A call that waits for the stopped member moves too.
        let mut waiting = Box::pin(client.wait_connected());
        assert!(tokio::time::timeout(Duration::from_millis(100), &mut waiting).await.is_err());
        client.set_endpoints(&all[1..]).await.unwrap();
        waiting.await.unwrap();
        assert_eq!(client.current_endpoints(), &all[1..]);
        assert_eq!(client.endpoints(), first());
    }
    following.get("k").await.unwrap();
    until_async("a write", async || writer.put("k", "1").await.is_ok()).await;
    assert!(events(&mut watch, 1).await.starts_with("+k=1"));
}

async fn required_leader_fails_calls_and_watches(program: &Path) {
    let flags = ["--heartbeat-interval=50", "--election-timeout=500"];
    let (mut cluster, _) = start(program, 2, &flags).await;
    let plain = connect(cluster.endpoints()[..1].to_vec()).await.unwrap();
    let strict = plain.with_require_leader();
    until_async("a read", async || strict.get("k").await.is_ok()).await;
    let mut watch = until_async("a watch", async || strict.watch("k").await.ok()).await;
    let shared = Arc::new(strict.clone());
    let session =
        until_async("a session", async || Session::new(Arc::clone(&shared), 600).await.ok()).await;

    cluster.member(1).kill().unwrap();
    assert_fails(watch.try_next().await, EtcdError::NoLeader);
    let read = until_async("no leader", async || strict.get("k").serializable().await.err()).await;
    assert_eq!(read.known(), Some(EtcdError::NoLeader), "{read}");
    assert_fails(strict.put("k", "").await, EtcdError::NoLeader);
    assert_fails(strict.watch("k").await, EtcdError::NoLeader);
    plain.get("k").serializable().await.unwrap();

    // A lock waits, because it could not leave the queue without a leader.
    let lock = Box::pin(Mutex::lock(&session, b"lock"));
    if let Ok(result) = tokio::time::timeout(Duration::from_millis(200), lock).await {
        assert_ne!(result.unwrap_err().known(), Some(EtcdError::NoLeader));
    }
}
