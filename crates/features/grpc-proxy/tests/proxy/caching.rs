//! The cache of serializable ranges, ordering and leasing.

use std::path::Path;

use client::grpc::etcdserverpb::kv_client::KvClient;
use client::{Client, EtcdError, Keys, Put};
use harness::poll::until_async;
use proto::etcdserverpb::RangeRequest;

use crate::identities::{enable_auth, with_token};
use crate::process::Proxy;
use crate::support::{assert_fails, read, start, write};

scenarios!(
    writes_through_the_proxy_invalidate_and_others_show_in_time,
    compaction_through_the_proxy_reaches_a_cached_read,
    ordering_never_returns_an_older_revision,
    ordering_covers_streams_writes_cached_reads_and_leased_keys,
    leased_keys_are_revoked_by_writers_and_read_without_members,
    enabling_auth_ends_the_leasing_session,
    enabling_auth_at_a_member_ends_the_leasing_session,
);
go_scenarios!(leased_keys_are_revoked_by_writers_and_read_without_members);

/// Repeats a serializable read until it comes from the cache, and returns the pairs.
pub async fn cached(proxy: &Proxy, client: &Client, keys: impl Into<Keys> + Clone) -> String {
    let hits = proxy.metric("cache_hits");
    until_async("a cache hit", async || {
        read(client.get(keys.clone()).serializable()).await;
        let pairs = read(client.get(keys.clone()).serializable()).await;
        (proxy.metric("cache_hits") > hits).then_some(pairs)
    })
    .await
}

async fn writes_through_the_proxy_invalidate_and_others_show_in_time(program: &Path) {
    let (cluster, direct) = start(program, 1, &[]).await;
    let proxy = Proxy::start(&cluster.endpoints(), &[]).await;
    let client = proxy.client().await;
    let expect = async |pairs: &str| {
        assert_eq!(read(client.get(Keys::all()).serializable()).await, pairs);
        assert_eq!(cached(&proxy, &client, Keys::all()).await, pairs);
    };
    expect("").await;
    write(&client, "a=1").await;
    expect("a=1").await;
    let lease = client.lease_grant(600).await.unwrap().id;
    client.txn().then(Put::new("b", "2").lease(lease)).await.unwrap();
    expect("a=1 b=2").await;
    client.lease_revoke(lease).await.unwrap();
    expect("a=1").await;
    client.delete("a").await.unwrap();
    expect("").await;
    assert_eq!(proxy.metric("cache_keys"), 1);

    write(&direct, "c=3").await;
    assert_eq!(read(client.get(Keys::all())).await, "c=3");
    until_async("the cached range expires", async || {
        read(client.get(Keys::all()).serializable()).await == "c=3"
    })
    .await;
}

async fn compaction_through_the_proxy_reaches_a_cached_read(program: &Path) {
    let (cluster, direct) = start(program, 1, &[]).await;
    let proxy = Proxy::start(&cluster.endpoints(), &[]).await;
    let client = proxy.client().await;
    write(&direct, "k=2 k=3").await;
    let past = || client.get("k").revision(2).serializable();
    assert_eq!(read(past()).await, "k=2");

    client.compact(3).await.unwrap();
    assert_fails(past().await, EtcdError::Compacted);
}

/// Two separate clusters stand in for a member that is up to date and one that lags.
async fn ordering_never_returns_an_older_revision(program: &Path) {
    let ((mut current, direct), (lagging, _)) =
        (start(program, 1, &[]).await, start(program, 1, &[]).await);
    write(&direct, "k=1").await;
    let endpoints = [current.endpoints(), lagging.endpoints()].concat();
    let proxy = Proxy::start(&endpoints, &["--experimental-serializable-ordering"]).await;
    let client = proxy.client().await;
    // Each read has another key, so that none comes from the cache.
    let mut keys = (0..).map(|number: u32| number.to_string());
    let mut revision = async || {
        let response = client.get(keys.next().unwrap()).serializable().await;
        response.map(|response| response.header.unwrap().revision)
    };
    until_async("the current member responds", async || revision().await.unwrap() == 2).await;
    for _ in 0..10 {
        assert_eq!(revision().await.unwrap(), 2);
    }
    current.member(0).kill().unwrap();
    let error = revision().await.unwrap_err().to_string();
    assert!(error.contains("no cluster members have a revision higher"), "{error}");
}

/// Waits until the proxy of `client` owns `k`, with the leasing prefix `owners/`.
async fn lease_key(client: &Client, direct: &Client) {
    until_async("the key is owned", async || {
        client.get("k").await.unwrap();
        direct.get("owners/k").await.unwrap().count == 1
    })
    .await;
}

async fn ordering_covers_streams_writes_cached_reads_and_leased_keys(program: &Path) {
    let (cluster, direct) = start(program, 1, &[]).await;
    let flags = ["--experimental-serializable-ordering", "--experimental-leasing-prefix=owners/"];
    let proxy = Proxy::start(&cluster.endpoints(), &flags).await;
    let client = proxy.client().await;
    lease_key(&client, &direct).await;
    let assert_reads_have = async |revision| {
        let from_cache = client.get(Keys::prefix("c")).serializable().await.unwrap();
        let leased = client.get("k").await.unwrap();
        assert_eq!([from_cache, leased].map(|it| it.header.unwrap().revision), [revision; 2]);
    };
    assert_reads_have(2).await;

    write(&client, "other=3").await;
    assert_reads_have(3).await;

    write(&direct, "other=4").await;
    let request = RangeRequest { key: "other".into(), ..RangeRequest::default() };
    let stream = KvClient::new(proxy.channel().await).range_stream(request).await.unwrap();
    let chunk = stream.into_inner().message().await.unwrap().unwrap().range_response.unwrap();
    assert_reads_have(chunk.header.unwrap().revision).await;
}

async fn leased_keys_are_revoked_by_writers_and_read_without_members(program: &Path) {
    let (mut cluster, direct) = start(program, 1, &[]).await;
    let flags = ["--experimental-leasing-prefix=owners/", "--namespace=ns/"];
    let one = Proxy::start(&cluster.endpoints(), &flags).await;
    let other = Proxy::start(&cluster.endpoints(), &flags).await;
    let (owner, writer) = (one.client().await, other.client().await);
    let acquire = async |key: &str| {
        until_async("the key is owned", async || {
            owner.get(key).await.unwrap();
            direct.get(format!("ns/owners/{key}")).await.unwrap().count == 1
        })
        .await;
    };
    write(&writer, "a=1 b=1 c=1 d=1 e=1").await;
    for key in ["a", "b", "c", "d", "e"] {
        acquire(key).await;
    }
    assert_eq!(writer.put("a", "2").prev_kv().await.unwrap().prev_kv.unwrap().value, "1");
    assert_eq!(writer.delete(Keys::range("b", "d")).await.unwrap().deleted, 2);
    assert!(owner.txn().then(Put::new("d", "2")).await.unwrap().succeeded);
    for (key, pairs) in [("a", "a=2"), ("b", ""), ("c", ""), ("d", "d=2")] {
        assert_eq!(read(owner.get(key)).await, pairs);
    }
    cluster.member(0).kill().unwrap();
    assert_eq!(read(owner.get("e")).await, "e=1");
}

async fn enabling_auth_ends_the_leasing_session(program: &Path) {
    let (cluster, direct) = start(program, 1, &[]).await;
    let flags = ["--experimental-leasing-prefix=owners/"];
    let proxy = Proxy::start(&cluster.endpoints(), &flags).await;
    let anonymous = proxy.client().await;
    direct.user_add("root", "secret").await.unwrap();
    direct.user_grant_role("root", "root").await.unwrap();
    lease_key(&anonymous, &direct).await;

    anonymous.auth_enable().await.unwrap();
    assert_fails(anonymous.get("k").await, EtcdError::UserEmpty);
    until_async("the session ends", async || proxy.log().contains("no leasing session")).await;
}

async fn enabling_auth_at_a_member_ends_the_leasing_session(program: &Path) {
    let (cluster, direct) = start(program, 1, &[]).await;
    let flags = ["--experimental-leasing-prefix=owners/"];
    let proxy = Proxy::start(&cluster.endpoints(), &flags).await;
    let anonymous = proxy.client().await;
    lease_key(&anonymous, &direct).await;

    // A caller with a token always reaches a member, so it sees a write that bypasses the proxy.
    write(&direct, "k=1").await;
    assert_eq!(read(with_token(&proxy, "ignored").await.get("k")).await, "k=1");

    enable_auth(&cluster, &direct).await;
    let error = until_async("the key is released", async || anonymous.get("k").await.err()).await;
    assert_eq!(error.known(), Some(EtcdError::UserEmpty));
    until_async("the session ends", async || proxy.log().contains("no leasing session")).await;
}
