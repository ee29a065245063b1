//! The guards of locks and elections.

use std::path::Path;
use std::time::Duration;

use client::Error;
use client::grpc::v3electionpb::election_client::ElectionClient;
use futures_util::future::join_all;
use proto::v3electionpb::CampaignRequest;

use crate::support::{read, start};
use crate::waits::{pending_until, queued, session, soon};

harness::on_both_servers!(
    async early_return_releases_the_lock,
    async tasks_of_a_session_exclude_each_other,
    async former_holder_is_fenced,
    async guards_follow_their_session,
    async late_creation_leaves_no_key
);

async fn early_return_releases_the_lock(program: &Path) {
    let (_cluster, client) = start(program, 1, &[]).await;
    let holder = session(&client).await;
    let work = async {
        let guard = holder.lock("q").await?;
        client.put("", "an empty key is invalid").await?;
        guard.unlock().await
    };
    assert!(matches!(soon(work).await, Err(Error::Status(_))));
    queued(&client, 0).await;
}

async fn tasks_of_a_session_exclude_each_other(program: &Path) {
    let (_cluster, client) = start(program, 1, &[]).await;
    let shared = session(&client).await;
    client.put("count", "0").await.unwrap();
    let count = async |_| {
        for _ in 0..10 {
            let _guard = shared.lock("q").await.unwrap();
            let count: u32 = read(client.get("count")).await["count=".len()..].parse().unwrap();
            client.put("count", (count + 1).to_string()).await.unwrap();
        }
    };
    join_all([0, 1].map(count)).await;
    assert_eq!(read(client.get("count")).await, "count=20");
}

async fn former_holder_is_fenced(program: &Path) {
    let (_cluster, client) = start(program, 1, &[]).await;
    let (first, second) = (session(&client).await, session(&client).await);
    let former = first.lock("q").await.unwrap();
    assert!(client.txn().when(former.is_owner()).await.unwrap().succeeded);
    client.delete(former.key()).await.unwrap();
    soon(former.lost()).await;
    let _holder = second.lock("q").await.unwrap();
    // The first session queues again.
    client.put(former.key(), "").lease(first.lease()).await.unwrap();
    assert!(!client.txn().when(former.is_owner()).await.unwrap().succeeded);
    former.unlock().await.unwrap();
    queued(&client, 2).await;
}

async fn guards_follow_their_session(program: &Path) {
    let (_cluster, client) = start(program, 1, &[]).await;
    let waiter = session(&client).await;
    let leader = session(&client).await.campaign("q", "first").await.unwrap();
    assert!(waiter.try_lock("q").await.unwrap().is_none());
    pending_until(soon(waiter.lock("q")), queued(&client, 2)).await;
    // The guard outlasts its `Session` value.
    pending_until(leader.lost(), queued(&client, 1)).await;
    leader.proclaim("second").await.unwrap();
    assert_eq!(client.election_leader("q").await.unwrap().unwrap().value, "second");
    std::thread::spawn(|| drop(leader)).join().unwrap();

    let token = soon(waiter.lock("q")).await.unwrap().fencing_token();
    let guard = waiter.try_lock("q").await.unwrap().unwrap();
    assert!(guard.fencing_token() > token);
    assert!(waiter.try_lock("q").await.unwrap().is_none());
    client.lease_revoke(waiter.lease()).await.unwrap();
    soon(guard.lost()).await;
    assert!(matches!(soon(waiter.lock("q")).await, Err(Error::SessionExpired)));
    assert_eq!(client.election_leader("q").await.unwrap(), None);
}

async fn late_creation_leaves_no_key(program: &Path) {
    let (mut cluster, client) = start(program, 1, &[]).await;
    let impatient = session(&client.with_timeout(Duration::from_secs(5))).await;
    cluster.member(0).pause().unwrap();
    // The second call outlasts the timeout of the first one's transaction.
    for _ in 0..2 {
        assert!(matches!(impatient.try_lock("q").await, Err(Error::Deadline)));
    }
    cluster.member(0).resume().unwrap();
    let key = soon(impatient.lock("q")).await.unwrap().key().clone();
    queued(&client, 0).await;
    // A member could execute that transaction only now.
    client.put(key, "").lease(impatient.lease()).await.unwrap();
    queued(&client, 0).await;
}

/// Go's server reports such a candidate as the leader.
#[tokio::test]
async fn campaign_rpc_fails_if_its_lease_is_revoked_during_the_wait() {
    let (_cluster, client) = start(&harness::oxetcd().unwrap().join("etcd"), 1, &[]).await;
    let leader = session(&client).await.campaign("q", "first").await.unwrap();
    let lease = client.lease_grant(3600).await.unwrap().id;
    let mut elections = ElectionClient::new(client.channel().await.unwrap());
    let request = CampaignRequest { name: "q".into(), lease, value: "second".into() };
    let mut campaign = Box::pin(elections.campaign(request));
    pending_until(&mut campaign, queued(&client, 2)).await;
    client.lease_revoke(lease).await.unwrap();
    leader.resign().await.unwrap();
    assert_eq!(soon(campaign).await.unwrap_err().message(), "election: not leader");
}
