//! Local copies, pages, registrations and updates.

use std::path::Path;

use client::Keys;
use client::messages::{KeyValue, SortOrder, SortTarget};
use futures_util::future::join_all;
use harness::poll::until_async;

use crate::support::{pairs, read, start, write};
use crate::waits::{pending_until, soon};

harness::on_both_servers!(
    async local_copy_lists_again,
    async pages_have_one_revision,
    async pages_keep_a_requested_revision_in_both_orders,
    async registration_returns,
    async updates_lose_no_write
);

async fn local_copy_lists_again(program: &Path) {
    let (mut cluster, root) = start(program, 1, &[]).await;
    let client = root.with_namespace("n/");
    write(&client, "a=1 b=2").await;
    let mut copy = client.local_copy(Keys::all()).await.unwrap();
    client.delete("a").await.unwrap();
    client.compact_physical(4).await.unwrap();
    assert_eq!((pairs(copy.kvs().values()), copy.revision()), ("a=1 b=2".to_owned(), 3));
    soon(copy.changed()).await.unwrap();
    assert_eq!((pairs(copy.kvs().values()), copy.revision()), ("b=2".to_owned(), 4));
    pending_until(copy.changed(), write(&root, "outside=1")).await;
    write(&client, "c=3").await;
    soon(copy.changed()).await.unwrap();
    assert_eq!((pairs(copy.kvs().values()), copy.revision()), ("b=2 c=3".to_owned(), 6));

    // The revision goes back, as after a restore.
    cluster.member(0).kill().unwrap();
    cluster.member(0).wipe().unwrap();
    cluster.start().unwrap();
    soon(copy.changed()).await.unwrap();
    assert_eq!((copy.kvs().len(), copy.revision()), (0, 1));
}

async fn pages_have_one_revision(program: &Path) {
    let (_cluster, root) = start(program, 1, &[]).await;
    let client = root.with_namespace("n/");
    for key in ["a", "b", "c"] {
        client.put(key, [0; 600]).await.unwrap();
    }
    let mut pages = client.with_response_limit(1000).get(Keys::all()).pages();
    for key in ["a", "b", "c"] {
        let kvs = pages.next().await.unwrap().unwrap().kvs;
        assert_eq!((kvs.len(), &kvs[0].key[..]), (1, key.as_bytes()));
        client.delete(Keys::all()).await.unwrap();
    }
    assert_eq!(pages.next().await.unwrap(), None);
}

async fn pages_keep_a_requested_revision_in_both_orders(program: &Path) {
    let (_cluster, client) = start(program, 1, &[]).await;
    for key in ["a", "b", "c"] {
        client.put(key, [0; 600]).await.unwrap();
    }
    let deleted_at = client.delete(Keys::all()).await.unwrap().header.unwrap().revision;

    for (order, expected) in [(SortOrder::Ascend, b"abc"), (SortOrder::Descend, b"cba")] {
        let get = client.with_response_limit(1000).get(Keys::all()).revision(deleted_at - 1);
        let mut pages = get.sort(SortTarget::Key, order).pages();
        let mut keys = Vec::new();
        while let Some(page) = pages.next().await.unwrap() {
            keys.extend(page.kvs.iter().map(|kv| kv.key[0]));
        }
        assert_eq!(keys, expected);
    }
}

async fn registration_returns(program: &Path) {
    let (_cluster, client) = start(program, 1, &[]).await;
    let mut registration = client.register("k", "v", 3600).await.unwrap();
    let lease = async || client.get("k").await.unwrap().kvs[0].lease;
    client.lease_revoke(lease().await).await.unwrap();
    let renewed = until_async("a new lease", async || soon(registration.changed()).await).await;
    assert_eq!(lease().await, renewed.0);
    client.delete("k").await.unwrap();
    until_async("the key", async || read(client.get("k")).await == "k=v").await;
    registration.close().await.unwrap();
    assert_eq!(read(client.get("k")).await, "");
    drop(client.register("k", "v", 3600).await.unwrap());
    until_async("the deletion", async || read(client.get("k")).await.is_empty()).await;
}

async fn updates_lose_no_write(program: &Path) {
    let (_cluster, client) = start(program, 1, &[]).await;
    let increment = |old: Option<&KeyValue>| Some([old.map_or(b'0', |kv| kv.value[0]) + 1]);
    join_all((0..8).map(|_| client.update("k", increment))).await;
    assert_eq!(client.update("k", |_| None::<&str>).await.unwrap(), None);
    let lease = client.lease_grant(600).await.unwrap().id;
    client.put("k", "").ignore_value().lease(lease).await.unwrap();
    assert_eq!(client.update("k", increment).await.unwrap(), Some(*b"9"));
    assert_eq!(client.get("k").await.unwrap().kvs[0].lease, lease);
}
