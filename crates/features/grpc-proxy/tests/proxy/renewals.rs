//! The upstream streams that keep-alives use.

use std::ops::Range;
use std::path::Path;
use std::time::{Duration, Instant};

use client::EtcdError;
use client::grpc::etcdserverpb::lease_client::LeaseClient;
use harness::poll::until_async;
use harness::{Cluster, Folder};
use proto::etcdserverpb::{LeaseGrantRequest, LeaseKeepAliveRequest};
use tokio_stream::wrappers::ReceiverStream;

use crate::identities::{enable_auth, token_of};
use crate::process::{Proxy, member_metric};
use crate::support::start;

scenarios!(
    renewals_without_a_token_reuse_one_stream,
    renewals_with_a_jwt_use_one_stream_for_each_client_stream,
    stream_of_a_token_serves_no_other_caller,
    renewals_continue_after_the_kept_stream_has_broken,
    renewals_leave_a_silent_member_before_it_is_hung,
);
go_scenarios!(
    renewals_without_a_token_reuse_one_stream,
    renewals_leave_a_silent_member_before_it_is_hung,
);

/// Renews leases on a new stream, and returns their TTLs or the error's text.
async fn renew(proxy: &Proxy, token: Option<&str>, ids: Range<i64>) -> Result<Vec<i64>, String> {
    let requests = tokio_stream::iter(ids.clone().map(|id| LeaseKeepAliveRequest { id }));
    let mut request = tonic::Request::new(requests);
    if let Some(token) = token {
        request.metadata_mut().insert("token", token.parse().unwrap());
    }

    let text = |status: tonic::Status| status.message().to_owned();
    let mut leases = LeaseClient::new(proxy.channel().await);
    let mut responses = leases.lease_keep_alive(request).await.map_err(text)?.into_inner();
    let mut ttls = Vec::new();
    for id in ids {
        let response = responses.message().await.map_err(text)?.unwrap();
        assert_eq!(response.id, id);
        ttls.push(response.ttl);
    }
    Ok(ttls)
}

async fn grant(proxy: &Proxy, id: i64) {
    let request = LeaseGrantRequest { id, ttl: 600 };
    LeaseClient::new(proxy.channel().await).lease_grant(request).await.unwrap();
}

fn streams(cluster: &Cluster) -> u64 {
    member_metric(cluster, r#"grpc_server_started_total{grpc_method="LeaseKeepAlive""#)[0]
}

async fn renewals_without_a_token_reuse_one_stream(program: &Path) {
    let (cluster, _) = start(program, 1, &[]).await;
    let proxy = Proxy::start(&cluster.endpoints(), &[]).await;
    grant(&proxy, 2).await;
    assert_eq!(renew(&proxy, None, 1..4).await, Ok(vec![0, 600, 0]));

    // On a busy machine, a batch can be slow enough for its leases to be renewed one by one.
    let mut first = 4;
    until_async("renewals that open no stream", async || {
        let before = streams(&cluster);
        for count in [50, 1, 1] {
            renew(&proxy, None, first..first + count).await.unwrap();
            first += count;
        }
        streams(&cluster) == before
    })
    .await;
}

async fn renewals_with_a_jwt_use_one_stream_for_each_client_stream(program: &Path) {
    let folder = Folder::new("jwt").unwrap();
    let secret = folder.path().join("secret");
    std::fs::write(&secret, [7; 32]).unwrap();
    let flag = format!("--auth-token=jwt,sign-method=HS256,priv-key={},ttl=1h", secret.display());
    let (cluster, direct) = start(program, 1, &[&flag]).await;
    enable_auth(&cluster, &direct).await;
    let proxy = Proxy::start(&cluster.endpoints(), &[]).await;
    let token = token_of(&proxy, "ann").await;

    for client_streams in 1..=2 {
        renew(&proxy, Some(&token), 1..1500).await.unwrap();
        assert_eq!(streams(&cluster), client_streams);
    }
}

async fn stream_of_a_token_serves_no_other_caller(program: &Path) {
    let (cluster, direct) = start(program, 1, &[]).await;
    let proxy = Proxy::start(&cluster.endpoints(), &[]).await;
    grant(&proxy, 1).await;
    direct.put("k", "leased").lease(1).await.unwrap();
    enable_auth(&cluster, &direct).await;

    let root = token_of(&proxy, "root").await;
    let bob = token_of(&proxy, "bob").await;
    assert_eq!(renew(&proxy, Some(&root), 1..2).await, Ok(vec![600]));
    let refusal = renew(&proxy, Some(&bob), 1..2).await.unwrap_err();
    assert_eq!(refusal, EtcdError::PermissionDenied.text());
    assert_eq!(renew(&proxy, None, 1..2).await.unwrap_err(), EtcdError::UserEmpty.text());
}

async fn renewals_continue_after_the_kept_stream_has_broken(program: &Path) {
    let (mut cluster, _) = start(program, 1, &[]).await;
    let proxy = Proxy::start(&cluster.endpoints(), &[]).await;
    grant(&proxy, 1).await;
    assert_eq!(renew(&proxy, None, 1..3).await, Ok(vec![600, 0]));

    cluster.member(0).kill().unwrap();
    cluster.member(0).start().unwrap();
    let client = proxy.client().await;
    until_async("the proxy reconnects", async || client.get("k").await).await;
    assert_eq!(renew(&proxy, None, 1..3).await, Ok(vec![600, 0]));
}

/// Renews a lease on one client stream, pauses the member that has responded, and renews again.
/// Returns whether that finished well before the member could be hung, or a renewal time out.
async fn renews_beside_paused_member(clusters: &mut [(Cluster, u64); 2], token: &str) -> bool {
    let endpoints = clusters.each_ref().map(|(cluster, _)| cluster.endpoints().remove(0));
    let proxy = Proxy::start(&endpoints, &[]).await;
    let client = proxy.client().await;
    let member_id = async || client.get("k").await.unwrap().header.unwrap().member_id;
    until_async("both members serve", async || member_id().await != member_id().await).await;

    let (requests, receiver) = tokio::sync::mpsc::channel(2);
    let send = || requests.try_send(LeaseKeepAliveRequest { id: 1 }).unwrap();
    let mut request = tonic::Request::new(ReceiverStream::new(receiver));
    request.metadata_mut().insert("token", token.parse().unwrap());
    send();
    let mut leases = LeaseClient::new(proxy.channel().await);
    let mut responses = leases.lease_keep_alive(request).await.unwrap().into_inner();
    let mut responder = async || Some(responses.message().await.ok()??.header?.member_id);
    let paused = responder().await.unwrap();
    let (cluster, _) = clusters.iter_mut().find(|(_, id)| *id == paused).unwrap();

    cluster.member(0).pause().unwrap();
    let paused_at = Instant::now();
    // With a simple token, one renewal opens a stream and the other is a call of its own.
    send();
    send();
    let responders = [responder().await, responder().await];
    let is_early = paused_at.elapsed() < Duration::from_secs(8);
    cluster.member(0).resume().unwrap();
    is_early && responders.iter().all(|id| id.is_some_and(|id| id != paused))
}

async fn renewals_leave_a_silent_member_before_it_is_hung(program: &Path) {
    // Each member is a cluster of its own, so that no pause causes an election.
    let sole_member = async || {
        let (cluster, client) = start(program, 1, &[]).await;
        (cluster, client.get("k").await.unwrap().header.unwrap().member_id)
    };
    let mut clusters = [sole_member().await, sole_member().await];

    // Members without auth ignore a token, but its form decides which streams the proxy keeps.
    for token in ["j.w.t", "simple.1"] {
        until_async(token, async || renews_beside_paused_member(&mut clusters, token).await).await;
    }
}
