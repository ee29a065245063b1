//! Every service through the proxy.

use std::path::Path;

use client::grpc::etcdserverpb::kv_client::KvClient;
use client::grpc::etcdserverpb::lease_client::LeaseClient;
use client::grpc::etcdserverpb::maintenance_client::MaintenanceClient;
use client::grpc::v3electionpb::election_client::ElectionClient;
use client::grpc::v3lockpb::lock_client::LockClient;
use client::messages::PermissionType;
use client::{Compare, EtcdError, Get, Keys, Put, StreamExt};
use futures_util::future::join_all;
use harness::poll::until_async;
use proto::etcdserverpb as pb;
use proto::v3electionpb::{CampaignRequest, LeaderRequest, ProclaimRequest, ResignRequest};
use proto::v3lockpb::{LockRequest, UnlockRequest};

use crate::process::{Proxy, member_metric};
use crate::support::{assert_fails, events, pairs, read, start, write};

scenarios!(
    keys_leases_and_locks_stay_in_the_namespace,
    administration_is_forwarded,
    large_messages_are_streamed_or_refused,
    keep_alives_of_one_lease_share_renewals,
    inspection_is_forwarded_and_space_stays_in_the_namespace,
);
go_scenarios!(keys_leases_and_locks_stay_in_the_namespace, administration_is_forwarded);

async fn keys_leases_and_locks_stay_in_the_namespace(program: &Path) {
    let (cluster, direct) = start(program, 1, &[]).await;
    let proxy = Proxy::start(&cluster.endpoints(), &["--namespace=ns/"]).await;
    let client = proxy.client().await;
    let mut watch = client.watch(Keys::all()).prev_kv().await.unwrap();
    let lease = client.lease_grant(600).await.unwrap().id;
    direct.put("outside", "0").lease(lease).await.unwrap();
    write(&client, "a=1").await;
    assert_eq!(pairs(&client.put("a", "2").prev_kv().await.unwrap().prev_kv), "a=1");
    let txn = client.txn().when(Compare::missing("outside")).then(Put::new("b", "3").lease(lease));
    assert!(txn.then(Get::new("a")).await.unwrap().succeeded);
    assert_eq!(read(client.get(Keys::all())).await, "a=2 b=3");
    assert_eq!(read(direct.get(Keys::all())).await, "ns/a=2 ns/b=3 outside=0");
    assert_eq!(client.lease_keys(lease).await.unwrap().keys, ["b"]);
    assert_eq!(client.lease_keep_alive_once(lease).await.unwrap().ttl, 600);
    assert_eq!(client.lease_list().await.unwrap().leases[0].id, lease);
    assert_eq!(pairs(&client.delete(Keys::all()).prev_kv().await.unwrap().prev_kvs), "a=2 b=3");
    assert_eq!(events(&mut watch, 5).await, "+a=1 +a=2(a=1) +b=3 -a=(a=2) -b=(b=3)");
    assert_fails(client.put("", "").await, EtcdError::EmptyKey);

    let mut locks = LockClient::new(proxy.channel().await);
    let key = locks.lock(LockRequest { name: "l".into(), lease }).await.unwrap().into_inner().key;
    assert_eq!(direct.get(Keys::prefix("ns/l/")).await.unwrap().count, 1);
    let (other, mut waiter) = (client.lease_grant(600).await.unwrap().id, locks.clone());
    let queued_then_unlocked = async {
        events(&mut watch, 2).await;
        locks.unlock(UnlockRequest { key }).await.unwrap();
    };
    let next = waiter.lock(LockRequest { name: "l".into(), lease: other });
    tokio::join!(next, queued_then_unlocked).0.unwrap();

    let mut elections = ElectionClient::new(proxy.channel().await);
    let campaign = CampaignRequest { name: "e".into(), lease, value: "1".into() };
    let leader = elections.campaign(campaign).await.unwrap().into_inner().leader;
    let name = LeaderRequest { name: "e".into() };
    let mut observed = elections.observe(name.clone()).await.unwrap().into_inner();
    assert_eq!(observed.message().await.unwrap().unwrap().kv.unwrap().value, "1");
    elections
        .proclaim(ProclaimRequest { leader: leader.clone(), value: "2".into() })
        .await
        .unwrap();
    assert_eq!(observed.message().await.unwrap().unwrap().kv.unwrap().value, "2");
    elections.resign(ResignRequest { leader }).await.unwrap();
    assert_eq!(elections.leader(name).await.unwrap_err().message(), "election: no leader");
    client.lease_revoke(lease).await.unwrap();
    assert_eq!(read(direct.get("outside")).await, "");
}

async fn administration_is_forwarded(program: &Path) {
    let (cluster, direct) = start(program, 1, &[]).await;
    let flags = ["--advertise-client-url=", "--experimental-enable-grpc-logging"];
    let proxy = Proxy::start(&cluster.endpoints(), &flags).await;
    let (client, endpoint) = (proxy.client().await, proxy.endpoint());
    let members = client.member_list().await.unwrap().members;
    assert_eq!(members, direct.member_list().await.unwrap().members);
    let peer = harness::Port::take().unwrap();
    assert_fails(client.member_update(1, [peer.url()]).await, EtcdError::MemberNotFound);
    assert_fails(client.member_promote(1).await, EtcdError::MemberNotFound);
    assert_fails(client.member_remove(1).await, EtcdError::MemberNotFound);
    assert_fails(client.member_add(["no url"]).await, EtcdError::MemberBadUrls);

    client.put("k", "hidden-value").await.unwrap();
    client.compact(2).await.unwrap();
    assert_fails(client.get("k").revision(1).await, EtcdError::Compacted);
    assert_eq!(client.status(&endpoint).await.unwrap().leader, members[0].id);
    assert_eq!(client.hash_kv(&endpoint, 0).await.unwrap().compact_revision, 2);
    MaintenanceClient::new(proxy.channel().await).hash(pb::HashRequest {}).await.unwrap();
    client.defragment(&endpoint).await.unwrap();
    client.move_leader(members[0].id).await.unwrap();
    assert!(client.alarm_list().await.unwrap().alarms.is_empty());
    assert_fails(client.downgrade_validate("x").await, EtcdError::WrongDowngradeVersionFormat);
    let chunks = client.snapshot(&endpoint).await.unwrap().map(|chunk| chunk.unwrap().blob.len());
    assert_eq!(chunks.fold(0, |sum, bytes| sum + bytes).await % 512, 32, "pages and a SHA-256");

    client.user_add("u", "hidden-password").await.unwrap();
    client.user_change_password("u", "hidden-password").await.unwrap();
    client.role_add("r").await.unwrap();
    client.role_grant_permission("r", "k", PermissionType::Read).await.unwrap();
    client.user_grant_role("u", "r").await.unwrap();
    assert_eq!(client.user_get("u").await.unwrap().roles, ["r"]);
    assert_eq!(client.role_get("r").await.unwrap().perm.len(), 1);
    client.role_revoke_permission("r", "k").await.unwrap();
    client.user_revoke_role("u", "r").await.unwrap();
    client.role_delete("r").await.unwrap();
    client.user_delete("u").await.unwrap();
    assert!(client.user_list().await.unwrap().users.is_empty());
    assert!(client.role_list().await.unwrap().roles.is_empty());
    client.auth_disable().await.unwrap();
    assert!(!client.auth_status().await.unwrap().enabled);
    until_async("the calls are logged", async || proxy.log().contains("UserAdd")).await;
    let log = proxy.log();
    assert!(log.contains(r#""grpc.method":"UserAdd""#) && !log.contains("hidden"), "{log}");
}

async fn large_messages_are_streamed_or_refused(program: &Path) {
    let (cluster, direct) = start(program, 1, &[]).await;
    let flags = ["--max-send-bytes=100", "--max-recv-bytes=1000", "--namespace=ns/"];
    let proxy = Proxy::start(&cluster.endpoints(), &flags).await;
    let client = proxy.client().await;
    let error = client.put("k", [0; 100]).await.unwrap_err().to_string();
    assert!(error.contains("ResourceExhausted desc = trying to send message larger"), "{error}");
    direct.put("ns/large", [0; 1000]).await.unwrap();
    let error = client.get("large").await.unwrap_err().to_string();
    assert!(error.contains("ResourceExhausted"), "{error}");

    write(&client, "a=1").await;
    let request = pb::RangeRequest { key: "a".into(), ..Default::default() };
    let stream = KvClient::new(proxy.channel().await).range_stream(request).await.unwrap();
    let first = stream.into_inner().message().await.unwrap().unwrap();
    assert_eq!(pairs(&first.range_response.unwrap().kvs), "a=1");
}

async fn keep_alives_of_one_lease_share_renewals(program: &Path) {
    const CLIENTS: u64 = 100;
    let (cluster, direct) = start(program, 1, &[]).await;
    let proxy = Proxy::start(&cluster.endpoints(), &[]).await;
    let (id, channel) = (direct.lease_grant(600).await.unwrap().id, proxy.channel().await);
    let renew = async || {
        let request = tokio_stream::once(pb::LeaseKeepAliveRequest { id });
        let responses = LeaseClient::new(channel.clone()).lease_keep_alive(request).await.unwrap();
        responses.into_inner().message().await.unwrap().unwrap().ttl
    };
    let started = std::time::Instant::now();
    assert!(join_all((0..CLIENTS).map(|_| renew())).await.iter().all(|ttl| *ttl == 600));
    // Renewals are 20 ms apart, so requests that trickle in share fewer of them.
    let limit = (CLIENTS / 2).max(started.elapsed().as_millis() as u64 / 20 + 2);
    let received = r#"grpc_server_msg_received_total{grpc_method="LeaseKeepAlive""#;
    let renewals = member_metric(&cluster, received)[0];
    assert!((1..limit).contains(&renewals), "{renewals}");
    direct.lease_revoke(id).await.unwrap();
    assert_eq!(renew().await, 0);
}

async fn inspection_is_forwarded_and_space_stays_in_the_namespace(program: &Path) {
    let (cluster, direct) = start(program, 1, &[]).await;
    let proxy = Proxy::start(&cluster.endpoints(), &["--namespace=ns/"]).await;
    let (client, endpoint) = (proxy.client().await, proxy.endpoint());
    write(&direct, "ns/a/1=1 outside/1=1").await;
    assert_eq!(client.report(&endpoint).await.unwrap().keys, 2);
    assert!(client.activity(&endpoint, Default::default()).await.unwrap().header.is_some());
    let space = client.space(&endpoint, Default::default()).await.unwrap();
    let usages = space.total.iter().chain(&space.prefixes);
    let usages: Vec<_> = usages.map(|usage| (&usage.prefix[..], usage.keys)).collect();
    assert_eq!(usages, [(&b""[..], 1), (b"a/", 1)]);
}
