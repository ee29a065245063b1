//! Endpoints that change, and members that have no leader.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use client::grpc::etcdserverpb::kv_client::KvClient;
use client::{Config, Error, EtcdError, Session, StreamExt};
use harness::poll::until_async;
use proto::etcdserverpb::PutRequest;

use crate::support::{assert_fails, cluster, connect, events, options, read, start};

harness::on_both_servers!(
    async clients_move_to_new_endpoints,
    async required_leader_fails_calls_and_watches,
    async auto_sync_stays_with_its_cluster_while_that_responds,
    async auto_sync_recognizes_a_cluster_that_rejects_its_token,
    async auto_sync_fails_no_write_after_a_restart
);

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
    let sticky = config.connect().sticky().await.unwrap();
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
    let lock = Box::pin(session.lock("lock"));
    if let Ok(result) = tokio::time::timeout(Duration::from_millis(200), lock).await {
        assert_ne!(result.unwrap_err().known(), Some(EtcdError::NoLeader));
    }
}

async fn auto_sync_stays_with_its_cluster_while_that_responds(program: &Path) {
    let (mut own, _) = start(program, 3, &[]).await;
    let client = connect(own.endpoints()).auto_sync(Duration::from_millis(200)).await.unwrap();
    until_async("a sync", async || client.current_endpoints() != own.endpoints()).await;
    let header = async || client.get("k").await.unwrap().header.unwrap();
    let mut members = std::collections::BTreeSet::new();
    until_async("three members serve", async || {
        members.insert(header().await.member_id);
        members.len() == 3
    })
    .await;
    let own_id = header().await.cluster_id;

    own.member(0).kill().unwrap();
    let mut other = cluster(program, 1, &[]);
    other.member(0).address.client = own.member(0).address.client;
    other.start().unwrap();
    for _ in 0..20 {
        let put = until_async("a write", async || client.put("k", "own").await).await;
        assert_eq!(put.header.unwrap().cluster_id, own_id);
        client.sync_endpoints().await.unwrap();
    }
    assert_eq!(client.current_endpoints().len(), 3);
    assert_eq!(read(connect(other.endpoints()).await.unwrap().get("k")).await, "");

    // This is how a restored cluster looks.
    own.member(1).kill().unwrap();
    own.member(2).kill().unwrap();
    assert_ne!(header().await.cluster_id, own_id);
    until_async("its member list", async || client.current_endpoints().len() == 1).await;
}

async fn auto_sync_recognizes_a_cluster_that_rejects_its_token(program: &Path) {
    let mut clusters = Vec::new();
    for password in ["own", "other"] {
        let (cluster, admin) = start(program, 1, &[]).await;
        admin.user_add("root", password).await.unwrap();
        admin.user_grant_role("root", "root").await.unwrap();
        admin.auth_enable().await.unwrap();
        clusters.push(cluster);
    }
    let hourly = connect(clusters[0].endpoints()).auto_sync(Duration::from_secs(3600));
    let client = hourly.user("root", "own").await.unwrap();
    until_async("a sync", async || client.current_endpoints() != client.endpoints()).await;
    client.set_endpoints(clusters.iter().flat_map(|it| it.endpoints())).await.unwrap();
    for _ in 0..20 {
        client.put("k", "").await.unwrap();
        // The other cluster would reject the password.
        client.authenticate().await.unwrap();
    }
}

async fn auto_sync_fails_no_write_after_a_restart(program: &Path) {
    let (mut cluster, _) = start(program, 1, &[]).await;
    let client = connect(cluster.endpoints()).auto_sync(Duration::from_secs(3600)).await.unwrap();
    until_async("a sync", async || client.current_endpoints() != client.endpoints()).await;
    let mut kept = KvClient::new(client.channel().await.unwrap());
    cluster.member(0).kill().unwrap();
    cluster.start().unwrap();
    // Meanwhile the runtime notices the closed connections, so no write is sent on them.
    client.status(&client.endpoints()[0]).await.unwrap();
    client.put("k", "").await.unwrap();
    kept.put(PutRequest { key: "k".into(), ..PutRequest::default() }).await.unwrap();
}

#[tokio::test]
async fn auto_sync_refuses_client_urls_that_lead_to_another_cluster() {
    let program = harness::oxetcd().unwrap().join("etcd");
    let (other, _) = start(&program, 1, &[]).await;
    let flag = format!("--advertise-client-urls=http://{}", other.endpoints()[0]);
    let (own, direct) = start(&program, 1, &[&flag]).await;
    let client = connect(own.endpoints()).auto_sync(Duration::from_secs(3600)).await.unwrap();

    let error = client.sync_endpoints().await.unwrap_err().to_string();

    assert!(error.contains("lead to another cluster"), "{error}");
    client.put("k", "own").await.unwrap();
    assert_eq!(read(direct.get("k")).await, "k=own");
}
