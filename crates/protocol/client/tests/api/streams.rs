//! Watches and leases.

use std::path::Path;

use client::{EtcdError, Keys, StreamExt};
use futures_util::future::join_all;
use harness::poll::until_async;

use crate::scripted::{Call, ScriptedServer};
use crate::support::{assert_fails, connect, events, read, start, write};
use crate::waits::{pending_until, session, soon, sticky};

harness::on_both_servers!(
    async watches,
    async unread_watches_block_no_other_call,
    async streams_may_exceed_the_limit_of_a_connection,
    async quiet_watch_survives_a_compaction_and_an_election,
    async leases
);

async fn watches(program: &Path) {
    let flags = ["--experimental-watch-progress-notify-interval=200ms"];
    let (_cluster, client) = start(program, 1, &flags).await;
    write(&client, "a/0=before").await;
    let keys = || Keys::prefix("a/");
    let mut all = client.watch(keys()).prev_kv().await.unwrap();
    let mut puts = client.watch(keys()).no_delete().await.unwrap();
    let mut deletes = client.watch(keys()).no_put().await.unwrap();
    write(&client, "a/1=1 b=0").await;
    client.delete("a/1").await.unwrap();
    write(&client, "a/0=2").await;
    assert_eq!(events(&mut all, 3).await, "+a/1=1 -a/1=(a/1=1) +a/0=2(a/0=before)");
    assert_eq!(events(&mut puts, 2).await, "+a/1=1 +a/0=2");
    assert_eq!(events(&mut deletes, 1).await, "-a/1=");
    let mut replay = client.watch("a/0").start_revision(2).await.unwrap();
    assert_eq!(events(&mut replay, 2).await, "+a/0=before +a/0=2");

    write(&client, "b=1").await;
    all.request_progress();
    let mut idle = client.watch("idle").progress_notify().await.unwrap();
    for watch in [&mut all, &mut idle] {
        let progress = watch.next().await.unwrap().unwrap();
        assert_eq!((progress.events.len(), progress.header.unwrap().revision), (0, 7));
    }

    client.compact_physical(5).await.unwrap();
    let mut compacted = client.watch(keys()).start_revision(2).await.unwrap();
    let error = compacted.next().await.unwrap().unwrap_err();
    assert_eq!((error.known(), error.compact_revision()), (Some(EtcdError::Compacted), Some(5)));
    assert!(compacted.next().await.is_none());
    assert!(compacted.next().await.is_none());

    let error = client.watch(Keys::range("b", "a")).await.unwrap_err();
    assert!(error.to_string().ends_with("mvcc: watcher range is empty"), "{error}");
    assert_eq!(error.compact_revision(), None);
}

/// Each watch fills its stream's window of 2 MiB. The read is larger than gRPC's default limit.
async fn unread_watches_block_no_other_call(program: &Path) {
    let (cluster, client) = start(program, 1, &[]).await;
    let sticky = sticky(cluster.endpoints()).await;
    let mut watches = Vec::new();
    for _ in 0..5 {
        watches.push(client.watch(Keys::all()).await.unwrap());
        watches.push(sticky.watch(Keys::all()).await.unwrap());
    }
    for key in 1..=5 {
        client.put([key], vec![0; 1 << 20]).await.unwrap();
    }
    assert_eq!(client.get(Keys::all()).await.unwrap().kvs.len(), 5);
    assert_eq!(soon(sticky.get(Keys::all())).await.unwrap().kvs.len(), 5);
}

async fn streams_may_exceed_the_limit_of_a_connection(program: &Path) {
    let (cluster, balanced) = start(program, 1, &["--max-concurrent-streams=16"]).await;
    for client in [balanced, sticky(cluster.endpoints()).await] {
        client.get("k").await.unwrap();
        let watches = join_all((0..40).map(|_| soon(client.watch("k")))).await;
        let _sessions = join_all((0..17).map(|_| soon(session(&client)))).await;
        soon(client.put("k", "1")).await.unwrap();
        for watch in watches {
            assert_eq!(events(&mut watch.unwrap(), 1).await, "+k=1");
        }
    }
}

async fn quiet_watch_survives_a_compaction_and_an_election(program: &Path) {
    let (mut cluster, _) = start(program, 2, &["--election-timeout=2000"]).await;
    let client = connect(cluster.endpoints()[..1].to_vec()).await.unwrap();
    let mut quiet = client.watch("k").await.unwrap();
    let event = tokio::spawn(async move { events(&mut quiet, 1).await });
    let mut strict = client.with_require_leader().watch("k").await.unwrap();
    write(&client, "a=2 a=3 a=4").await;
    client.compact_physical(4).await.unwrap();
    cluster.member(1).kill().unwrap();
    assert_fails(strict.try_next().await, EtcdError::NoLeader);
    cluster.member(1).spawn().unwrap();
    until_async("a write", async || client.put("k", "1").await.is_ok()).await;
    assert!(event.await.unwrap().starts_with("+k=1"));
}

async fn leases(program: &Path) {
    let (_cluster, client) = start(program, 1, &[]).await;
    let granted = client.lease_grant(600).await.unwrap();
    let lease = granted.id;
    assert_eq!(granted.ttl, 600);
    client.put("k", "v").lease(lease).await.unwrap();
    let remaining = client.lease_time_to_live(lease).await.unwrap();
    assert!((1..=600).contains(&remaining.ttl) && remaining.keys.is_empty(), "{remaining:?}");
    assert_eq!(client.lease_keys(lease).await.unwrap().keys, ["k"]);
    assert_eq!(client.lease_list().await.unwrap().leases[0].id, lease);
    assert_eq!(client.lease_keep_alive_once(lease).await.unwrap().ttl, 600);

    client.lease_revoke(lease).await.unwrap();
    assert_eq!(read(client.get("k")).await, "");
    assert_eq!(client.lease_time_to_live(lease).await.unwrap().ttl, -1);
    assert_fails(client.lease_keep_alive_once(lease).await, EtcdError::LeaseNotFound);
    assert_fails(client.lease_revoke(lease).await, EtcdError::LeaseNotFound);

    let short = client.lease_grant(15).await.unwrap().id;
    let mut renewals = client.lease_keep_alive(short);
    for _ in 0..2 {
        let renewal = renewals.next().await.unwrap().unwrap();
        assert_eq!((renewal.id, renewal.ttl), (short, 15));
    }
    client.lease_revoke(short).await.unwrap();
    assert!(renewals.next().await.is_none());
}

/// With a connection for each watch, a program would run out of file descriptors.
#[tokio::test]
async fn watches_share_one_extra_connection() {
    const WATCHES: usize = 10;
    let (mut server, client) = ScriptedServer::start().await;
    let watches = join_all((0..WATCHES).map(|_| soon(client.watch("k"))));
    let count_connections = async {
        let mut calls: Vec<Call> = Vec::new();
        let mut connections = 0;
        for _ in 0..WATCHES {
            let call = server.accept("Watch").await;
            if !calls.iter().any(|earlier| earlier.shares_connection_with(&call)) {
                connections += 1;
            }
            calls.push(call);
        }
        connections
    };

    assert_eq!(pending_until(watches, count_connections).await, 2);
}
