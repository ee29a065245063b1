//! Reads, writes, transactions and compaction.

use std::ops::Bound;
use std::path::Path;

use client::messages::CompareResult::{Equal, Greater, Less, NotEqual};
use client::messages::{SortOrder, SortTarget};
use client::{Compare, Delete, EtcdError, Get, Keys, OpResponse, Put, Txn};

use crate::support::{assert_fails, pairs, read, start, write};

harness::on_both_servers!(async reads_and_compaction, async writes, async transactions);

async fn reads_and_compaction(program: &Path) {
    let (_cluster, client) = start(program, 1, &[]).await;
    // Revisions 2 to 6.
    write(&client, "a=0 b/1=3 b/2=2 c=1 a=4").await;
    assert_eq!(read(client.get("a")).await, "a=4");
    assert_eq!(read(client.get(String::from("b"))).await, "");
    assert_eq!(read(client.get(Keys::prefix("b/"))).await, "b/1=3 b/2=2");
    assert_eq!(read(client.get(Keys::range("", "b/2"))).await, "a=4 b/1=3");
    assert_eq!(read(client.get(Keys::from_key("b/2"))).await, "b/2=2 c=1");
    assert_eq!(read(client.get(Keys::prefix(""))).await, "a=4 b/1=3 b/2=2 c=1");
    assert_eq!(read(client.get(Keys::range("a", ""))).await, "");
    assert_eq!(read(client.get(Keys::range("", ""))).await, "");
    assert_fails(client.get("").await, EtcdError::EmptyKey);

    let all = || client.get(Keys::all());
    let page = all().limit(1).await.unwrap();
    assert_eq!((pairs(&page.kvs).as_str(), page.more, page.count), ("a=4", true, 4));
    let counted = all().count_only().await.unwrap();
    assert_eq!((counted.kvs.len(), counted.count), (0, 4));
    assert_eq!(read(all().revision(3)).await, "a=0 b/1=3");
    assert_eq!(read(all().keys_only().serializable()).await, "a= b/1= b/2= c=");
    assert_eq!(read(all().sort(SortTarget::Mod, SortOrder::Descend).limit(2)).await, "a=4 c=1");
    assert_eq!(read(all().modified_in(5..)).await, "a=4 c=1");
    assert_eq!(read(all().modified_in(3..5)).await, "b/1=3 b/2=2");
    assert_eq!(read(all().modified_in((Bound::Excluded(5), Bound::Unbounded))).await, "a=4");
    assert_eq!(read(all().created_in(..=3)).await, "a=4 b/1=3");
    assert_eq!(read(all().created_in(..1)).await, "");

    client.compact(3).await.unwrap();
    assert_fails(all().revision(2).await, EtcdError::Compacted);
    client.compact_physical(5).await.unwrap();
    assert_fails(all().revision(4).await, EtcdError::Compacted);
    assert_fails(client.compact(7).await, EtcdError::FutureRev);
}

async fn writes(program: &Path) {
    let (_cluster, client) = start(program, 1, &[]).await;
    let lease = client.lease_grant(600).await.unwrap().id;
    let first = client.put(b"k\xff", [0, 1]).lease(lease).await.unwrap();
    assert_eq!(first.header.unwrap().revision, 2);
    let second = client.put(b"k\xff", "v").ignore_lease().prev_kv().await.unwrap();
    assert_eq!(pairs(&second.prev_kv), r"k\xff=\x00\x01");
    assert_eq!(client.get(b"k\xff").await.unwrap().kvs[0].lease, lease);
    // A request does not borrow its client, so it can be spawned.
    tokio::spawn(client.put(b"k\xff", "").ignore_value().into_future()).await.unwrap().unwrap();
    let kv = client.get(b"k\xff").await.unwrap().kvs.remove(0);
    assert_eq!((&kv.value[..], kv.lease, kv.version), (&b"v"[..], 0, 3));

    write(&client, "a=1 b=2 c=3").await;
    assert_eq!(client.delete("missing").await.unwrap().deleted, 0);
    let deleted = client.delete(Keys::range("a", "c")).prev_kv().await.unwrap();
    assert_eq!((deleted.deleted, pairs(&deleted.prev_kvs).as_str()), (2, "a=1 b=2"));
    assert_eq!(read(client.get(Keys::all())).await, r"c=3 k\xff=v");
}

async fn transactions(program: &Path) {
    let (_cluster, client) = start(program, 1, &[]).await;
    let lease = client.lease_grant(600).await.unwrap().id;
    write(&client, "other=0 k=1").await;
    client.put("k", "2").lease(lease).await.unwrap();
    for (holds, fails) in [
        (Compare::exists("k"), Compare::exists("x")),
        (Compare::missing(Keys::prefix("x")), Compare::missing(Keys::prefix("ot"))),
        (Compare::value("k", Greater, "1"), Compare::value("x", NotEqual, "1")),
        (Compare::version("k", Equal, 2), Compare::version(Keys::all(), Equal, 2)),
        (Compare::create_revision("k", Equal, 3), Compare::create_revision("k", Less, 3)),
        (Compare::mod_revision("k", Equal, 4), Compare::mod_revision("k", NotEqual, 4)),
        (Compare::lease("k", Equal, lease), Compare::lease("other", Equal, lease)),
    ] {
        let txn = client.txn().when(holds.clone());
        assert!(txn.clone().await.unwrap().succeeded, "{holds:?}");
        assert!(!txn.when(fails.clone()).await.unwrap().succeeded, "{fails:?}");
    }

    let nested = Txn::new().when(Compare::exists("x")).otherwise(Put::new("nested", "1"));
    let txn = client.txn().then(Put::new("k", "3").prev_kv()).then(Get::new("k"));
    let txn = txn.then(Delete::new("other")).then(nested).otherwise(Put::new("never", ""));
    let responses = txn.await.unwrap().responses;
    assert_eq!(pairs(&responses[0].as_put().unwrap().prev_kv), "k=2");
    assert_eq!(pairs(&responses[1].as_get().unwrap().kvs), "k=3");
    assert_eq!(responses[2].as_delete().unwrap().deleted, 1);
    assert!(!responses[3].as_txn().unwrap().succeeded);
    assert!(responses[0].as_get().is_none());
    assert_eq!(read(client.get(Keys::all())).await, "k=3 nested=1");
}
