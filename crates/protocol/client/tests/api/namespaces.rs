//! A namespace hides its prefix, and no request reaches a key outside it.

use std::path::Path;
use std::sync::Arc;

use client::messages::CompareResult::Equal;
use client::{
    Compare, Delete, EtcdError, Get, Keys, Observer, OpResponse, Put, Session, Txn, Watch,
};
use proto::etcdserverpb::WatchCreateRequest;

use crate::support::{assert_fails, events, pairs, read, start, write};

harness::on_both_servers!(async keys_and_transactions, async watches_leases_and_locks);

/// The neighbours of the namespace `n/`, including the prefix itself.
const OUTSIDE: &str = "a=out n=out n/=out n0=out z=out";

async fn keys_and_transactions(program: &Path) {
    let (_cluster, root) = start(program, 1, &[]).await;
    let client = root.with_namespace("n/");
    write(&root, OUTSIDE).await;
    write(&client, "a=1 b=2 sub/c=3").await;
    assert_eq!(read(root.get("n/a")).await, "n/a=1");
    assert_eq!(read(client.get("a")).await, "a=1");
    assert_eq!(read(client.get(Keys::all())).await, "a=1 b=2 sub/c=3");
    assert_eq!(read(client.get(Keys::from_key("b"))).await, "b=2 sub/c=3");
    assert_eq!(read(client.get(Keys::range("a", "b"))).await, "a=1");
    assert_eq!(read(client.get(Keys::prefix("sub/"))).await, "sub/c=3");
    assert_eq!(read(client.get(Keys::prefix(b"\xff"))).await, "");
    assert_eq!(read(client.with_namespace("sub/").get(Keys::all())).await, "c=3");
    assert_eq!(pairs(&client.put("a", "4").prev_kv().await.unwrap().prev_kv), "a=1");
    assert_fails(client.get("").await, EtcdError::EmptyKey);
    assert_fails(client.put("", "").await, EtcdError::EmptyKey);
    assert_fails(client.delete("").await, EtcdError::EmptyKey);
    assert_fails(client.txn().then(Put::new("", "")).await, EtcdError::EmptyKey);

    let nested = Txn::new().when(Compare::exists("z")).otherwise(Delete::new("b").prev_kv());
    let txn = client.txn().when(Compare::value("a", Equal, "4"));
    let txn = txn.when(Compare::missing(Keys::from_key("t"))).then(Put::new("a", "5").prev_kv());
    let responses = txn.then(nested).then(Get::new(Keys::all())).await.unwrap().responses;
    assert_eq!(pairs(&responses[0].as_put().unwrap().prev_kv), "a=4");
    let deleted = responses[1].as_txn().unwrap().responses[0].as_delete().unwrap();
    assert_eq!(pairs(&deleted.prev_kvs), "b=2");
    assert_eq!(pairs(&responses[2].as_get().unwrap().kvs), "a=5 sub/c=3");

    let deleted = client.delete(Keys::all()).prev_kv().await.unwrap();
    assert_eq!(pairs(&deleted.prev_kvs), "a=5 sub/c=3");
    assert_eq!(read(root.get(Keys::all())).await, OUTSIDE);

    // The end of a prefix that ends in 0xff is shorter than the prefix, or unbounded.
    for prefix in [&b"m\xff"[..], b"\xff"] {
        let edge = root.with_namespace(prefix);
        write(&edge, "k=1").await;
        assert_eq!(read(edge.get(Keys::all())).await, "k=1");
    }
}

async fn watches_leases_and_locks(program: &Path) {
    let (_cluster, root) = start(program, 1, &[]).await;
    let client = Arc::new(root.with_namespace("n/"));
    let mut all = client.watch(Keys::all()).prev_kv().await.unwrap();
    let mut one = client.watch("a").await.unwrap();
    write(&root, OUTSIDE).await;
    write(&client, "b=0 a=1 a=2").await;
    assert_eq!(events(&mut all, 3).await, "+b=0 +a=1 +a=2(a=1)");
    assert_eq!(events(&mut one, 2).await, "+a=1 +a=2");
    let no_key =
        WatchCreateRequest { range_end: "\0".into(), start_revision: 1, ..Default::default() };
    let first = Watch::new(client.clone(), no_key).next().await.unwrap().unwrap();
    assert_eq!(pairs(&first.events[0].kv), "b=0");

    let lease = client.lease_grant(600).await.unwrap().id;
    for key in ["a", "n/", "n/leased"] {
        root.put(key, "").lease(lease).await.unwrap();
    }
    assert_eq!(client.lease_keys(lease).await.unwrap().keys, ["leased"]);
    assert_eq!(root.lease_keys(lease).await.unwrap().keys.len(), 3);

    let session = Session::new(client.clone(), 600).await.unwrap();
    let lock = session.lock("lock").await.unwrap();
    let id = session.lease();
    assert_eq!(lock.key(), &format!("lock/{id}"));
    assert_eq!(read(root.get(Keys::prefix("n/lock"))).await, format!("n/lock/{id}="));
    lock.unlock().await.unwrap();
    assert_eq!(read(root.get(Keys::prefix("n/lock"))).await, "");
    let _leadership = session.campaign("vote", "me").await.unwrap();
    let leader = Observer::new(client.clone(), b"vote").next().await.unwrap();
    assert_eq!(pairs(&leader.kvs), format!("vote/{id}=me"));
    assert_eq!(read(root.get(Keys::prefix("vote"))).await, "");
}
