//! Members and maintenance.

use std::path::Path;

use client::grpc::etcdserverpb::maintenance_client::MaintenanceClient;
use client::messages::{AlarmMember, AlarmType};
use client::{Error, EtcdError, Keys, Safety, StreamExt};
use harness::Port;
use harness::poll::until_async;
use proto::etcdserverpb::AlarmRequest;
use proto::etcdserverpb::alarm_request::AlarmAction;

use crate::support::{assert_fails, connect, options, start, write};

harness::on_both_servers!(async members_and_learners, async database, async alarms_and_downgrades);

async fn members_and_learners(program: &Path) {
    let (mut cluster, first) = start(program, 1, &["--strict-reconfig-check=false"]).await;
    let position = cluster.add(program.to_owned()).unwrap();
    let added = first.member_add_learner([cluster.member(position).peer_url()]).await.unwrap();
    let learner = added.member.unwrap();
    assert!(learner.is_learner);
    cluster.member(position).spawn().unwrap();
    let endpoints = cluster.endpoints();
    let alone = connect(vec![endpoints[1].clone()]).await.unwrap();
    until_async("the learner serves", async || alone.get("k").serializable().await.is_ok()).await;
    assert_fails(alone.put("k", "").await, EtcdError::NotSupportedForLearner);

    // Requests that the learner rejects go to the voter.
    let client = connect(endpoints.iter().rev().cloned().collect()).await.unwrap();
    for _ in 0..10 {
        client.put("k", "").await.unwrap();
        drop(client.watch("k").await.unwrap());
    }
    assert_eq!(client.get("k").await.unwrap().kvs[0].version, 10);
    // So do those of a client that uses one member at a time, as etcdctl does.
    let config =
        client::Config { endpoints: client.endpoints().to_vec(), options: options(), user: None };
    config.connect().sticky().await.unwrap().put("k", "").await.unwrap();
    assert_eq!(client.get("k").await.unwrap().kvs[0].version, 11);

    until_async("the promotion", async || client.member_promote(learner.id).await.is_ok()).await;
    until_async("the new voter serves", async || alone.get("k").await.is_ok()).await;
    assert_fails(alone.move_leader(learner.id).await, EtcdError::NotLeader);
    client.move_leader(learner.id).await.unwrap();
    assert_eq!(client.status(&endpoints[0]).await.unwrap().leader, learner.id);

    let (old, new) = (Port::take().unwrap(), Port::take().unwrap());
    let third = alone.member_add([old.url()]).await.unwrap().member.unwrap();
    assert_eq!((third.is_learner, third.peer_urls), (false, vec![old.url()]));
    alone.member_update(third.id, [new.url()]).await.unwrap();
    let members = client.member_list().await.unwrap().members;
    assert_eq!(members.iter().find(|it| it.id == third.id).unwrap().peer_urls, [new.url()]);
    assert_eq!(alone.member_remove(third.id).await.unwrap().members.len(), 2);
}

async fn database(program: &Path) {
    let (cluster, client) = start(program, 1, &[]).await;
    let endpoint = &cluster.endpoints()[0];
    write(&client, "a=1 b=2").await;
    let hash = async |revision| client.hash_kv(endpoint, revision).await.unwrap().hash;
    assert_eq!(hash(0).await, hash(3).await);
    assert_ne!(hash(2).await, hash(3).await);

    let revision = client.put("large", vec![7; 500_000]).await.unwrap().header.unwrap().revision;
    client.compact_physical(revision).await.unwrap();
    let (mut chunks, mut file) = (client.snapshot(endpoint).await.unwrap(), Vec::new());
    while let Some(chunk) = chunks.try_next().await.unwrap() {
        file.extend_from_slice(&chunk.blob);
    }
    // bbolt's magic number, and whole pages followed by a hash.
    assert_eq!(file[16..20], 0xED0C_DAED_u32.to_le_bytes());
    assert!(file.len() > 500_000 && file.len() % 4096 == 32, "{}", file.len());

    let revision = client.delete(Keys::all()).await.unwrap().header.unwrap().revision;
    write(&client, "a=3").await;
    client.compact_physical(revision + 1).await.unwrap();
    assert!(client.status(endpoint).await.unwrap().db_size > 500_000);
    client.defragment(endpoint).await.unwrap();
    assert!(client.status(endpoint).await.unwrap().db_size < 500_000);

    let closed = Port::take().unwrap();
    assert!(matches!(client.status(&closed.url()).await, Err(Error::Connect { .. })));
}

async fn alarms_and_downgrades(program: &Path) {
    let (cluster, client) = start(program, 1, &[]).await;
    let status = client.status(&cluster.endpoints()[0]).await.unwrap();
    let (member_id, alarm) = (status.leader, AlarmType::Nospace.into());
    let request = AlarmRequest { action: AlarmAction::Activate.into(), member_id, alarm };
    let raise = |channel| async move { MaintenanceClient::new(channel).alarm(request).await };
    client.call(Safety::Write, raise).await.unwrap();
    assert_eq!(client.alarm_list().await.unwrap().alarms, [AlarmMember { member_id, alarm }]);
    assert_fails(client.put("k", "").await, EtcdError::NoSpace);
    client.alarm_disarm(member_id, AlarmType::Nospace).await.unwrap();
    assert_eq!(client.alarm_list().await.unwrap().alarms, []);
    client.put("k", "").await.unwrap();

    let minor: u32 = status.version.split('.').nth(1).unwrap().parse().unwrap();
    let target = format!("3.{}", minor - 1);
    // The cluster's version is decided shortly after the first election.
    until_async("a cluster version", async || client.downgrade_validate(&target).await.is_ok())
        .await;
    assert_fails(client.downgrade_validate("3.0").await, EtcdError::InvalidDowngradeTargetVersion);
    if minor == 5 {
        // Go 3.5 never responds to a request that enables a downgrade.
        return assert_fails(client.downgrade_cancel().await, EtcdError::NoInflightDowngrade);
    }
    client.downgrade_enable(&target).await.unwrap();
    let is_enabled = async || {
        let status = client.status(&client.endpoints()[0]).await.unwrap();
        status.downgrade_info.is_some_and(|downgrade| downgrade.enabled)
    };
    assert!(is_enabled().await);
    client.downgrade_cancel().await.unwrap();
    assert!(!is_enabled().await);
}
