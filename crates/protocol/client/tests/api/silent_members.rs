//! New calls and renewals leave a silent member long before it counts as hung.
//!
//! A busy machine can stretch a scenario until the member is hung, so each has several attempts.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use client::{Client, KeepAlive, LeaseId};
use futures_util::future::join_all;
use harness::Cluster;
use harness::poll::{DEADLINE, until_async};
use tokio::time::{sleep, timeout};

use crate::balancing::leader;
use crate::support::{connect, start};
use crate::waits::{pending_until, queued, session, soon, sticky};

harness::on_both_servers!(
    async new_calls_avoid_a_silent_member_whose_write_continues,
    async waiting_lock_is_no_silence,
    async short_lease_outlasts_its_silent_member,
);

/// The members that serve six reads, or `None` if one read takes long.
async fn serving(client: &Client) -> Option<BTreeSet<u64>> {
    let mut members = BTreeSet::new();
    for _ in 0..6 {
        // The client's own timeout would take the member out of use.
        let read = timeout(Duration::from_millis(500), client.get("k").serializable());
        members.insert(read.await.ok()?.unwrap().header.unwrap().member_id);
    }
    Some(members)
}

/// A follower's position, and the endpoints with that follower first.
async fn follower_first(cluster: &Cluster, client: &Client) -> (usize, Vec<String>) {
    let follower = (leader(client).await + 1) % 3;
    let mut endpoints = cluster.endpoints();
    endpoints.rotate_left(follower);
    (follower, endpoints)
}

async fn new_calls_avoid_a_silent_member_whose_write_continues(program: &Path) {
    let (mut cluster, direct) = start(program, 3, &[]).await;
    for members in [1, 3] {
        let is_all_used = async |client: &Client| {
            serving(client).await.is_some_and(|serving| serving.len() == members)
        };
        until_async("calls move while a write waits", async || {
            let (follower, endpoints) = follower_first(&cluster, &direct).await;
            let client = match members {
                1 => sticky(endpoints).await,
                _ => connect(endpoints).await.unwrap(),
            };
            until_async("the members serve", async || is_all_used(&client).await).await;
            direct.delete("k").await?;

            cluster.member(follower).pause().unwrap();
            let writes = join_all((0..3).map(|_| client.put("k", "v").into_future()));
            let leave = async {
                until_async("reads avoid the member", async || serving(&client).await).await;
                cluster.member(follower).resume().unwrap();
            };
            let (writes, ()) = tokio::join!(biased; writes, leave);

            // A write fails if its member was hung before the reads moved.
            writes.into_iter().try_for_each(|write| write.map(drop))?;
            assert_eq!(direct.get("k").await?.kvs[0].version, 3);
            until_async("the member serves again", async || is_all_used(&client).await).await;
            Ok::<_, client::Error>(())
        })
        .await;
    }
}

async fn waiting_lock_is_no_silence(program: &Path) {
    let (cluster, direct) = start(program, 2, &[]).await;
    let holder = session(&direct).await;
    let _guard = holder.lock("q").await.unwrap();

    until_async("the client stays at its member", async || {
        let client = sticky(cluster.endpoints()).await;
        let waiter = session(&client).await;
        let before = serving(&client).await?;
        let after = pending_until(waiter.lock("q"), async {
            // The delay is the input of this test.
            sleep(Duration::from_secs(2)).await;
            serving(&client).await
        });
        let after = after.await;
        queued(&direct, 1).await;
        (after? == before).then_some(())
    })
    .await;
}

async fn short_lease_outlasts_its_silent_member(program: &Path) {
    // It expires before a renewal that is only late is repeated.
    const TTL: i64 = 4;
    let (mut cluster, direct) = start(program, 3, &[]).await;
    until_async("the lease is renewed elsewhere", async || {
        let (follower, endpoints) = follower_first(&cluster, &direct).await;
        let client = Arc::new(sticky(endpoints).await);
        let lease = LeaseId(client.lease_grant(TTL).await.ok()?.id);
        let mut renewals = KeepAlive::new(client, lease).with_initial_ttl(DEADLINE);
        renewals.next().await.unwrap()?;

        cluster.member(follower).pause().unwrap();
        let renewed = soon(renewals.next()).await.unwrap();
        cluster.member(follower).resume().unwrap();
        renewed
    })
    .await;
}
