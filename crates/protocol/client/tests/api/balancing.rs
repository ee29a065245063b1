//! Requests are spread over the members, and avoid those that are down or stalled.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use client::{Client, Config, Error, Keys, Options};
use harness::Port;
use harness::poll::until_async;

use crate::support::{connect, events, options, start, write};

harness::on_both_servers!(
    async members_leave_and_rejoin_the_rotation,
    async watches_resume_after_a_leader_failure,
);

/// The number of reads that each member served, out of `reads`.
async fn spread(client: &Client, reads: usize) -> Vec<usize> {
    let mut served = BTreeMap::new();
    for _ in 0..reads {
        let header = client.get("k").serializable().await.unwrap().header.unwrap();
        *served.entry(header.member_id).or_default() += 1;
    }
    served.into_values().collect()
}

pub async fn leader(client: &Client) -> usize {
    until_async("a leader", async || {
        for (position, endpoint) in client.endpoints().iter().enumerate() {
            let status = client.status(endpoint).await.unwrap();
            if status.leader == status.header.unwrap().member_id {
                return Some(position);
            }
        }
        None
    })
    .await
}

async fn members_leave_and_rejoin_the_rotation(program: &Path) {
    // The writes below are not retried, so the leader must not change.
    let (mut cluster, client) = start(program, 3, &["--election-timeout=5000"]).await;
    until_async("three members serve", async || spread(&client, 6).await == [2, 2, 2]).await;
    let config = Config { endpoints: cluster.endpoints(), options: options(), user: None };
    assert_eq!(spread(&config.connect().sticky().await.unwrap(), 6).await, [6]);

    let leader = leader(&client).await;
    let follower = (leader + 1) % 3;
    cluster.member(follower).kill().unwrap();
    // Meanwhile the runtime notices the closed connection, so no write is sent on it.
    client.status(&client.endpoints()[leader]).await.unwrap();
    write(&client, "k=1 k=2 k=3 k=4").await;
    assert_eq!(client.get("k").await.unwrap().kvs[0].version, 4);
    assert_eq!(spread(&client, 6).await, [3, 3]);
    let late = connect(cluster.endpoints()).await.unwrap();
    cluster.member(follower).start().unwrap();
    for client in [&client, &late] {
        until_async("the member rejoins", async || spread(client, 6).await == [2, 2, 2]).await;
    }

    // A stalled member costs one timeout.
    cluster.member(follower).pause().unwrap();
    let impatient = client.with_timeout(Duration::from_secs(1));
    until_async("a timeout", async || {
        matches!(impatient.get("k").serializable().await, Err(Error::Deadline))
    })
    .await;
    until_async("two members serve", async || spread(&client, 6).await == [3, 3]).await;
    cluster.member(follower).resume().unwrap();
    until_async("the member rejoins", async || spread(&client, 6).await == [2, 2, 2]).await;
}

async fn watches_resume_after_a_leader_failure(program: &Path) {
    // The writes below are not retried, so only the kill may cause an election.
    let (mut cluster, root) = start(program, 3, &["--election-timeout=3000"]).await;
    until_async("three members serve", async || spread(&root, 3).await == [1, 1, 1]).await;
    let client = root.with_namespace("n/");
    // One watch on each member.
    let mut watches = Vec::new();
    for _ in 0..3 {
        watches.push(client.watch(Keys::all()).await.unwrap());
    }
    write(&client, "a=1 b=2").await;
    for watch in &mut watches {
        assert_eq!(events(watch, 2).await, "+a=1 +b=2");
    }
    cluster.member(leader(&client).await).kill().unwrap();
    // Reads are retried through the election.
    for _ in 0..3 {
        assert_eq!(client.get(Keys::all()).await.unwrap().count, 2);
    }
    write(&client, "c=3 d=4").await;
    for watch in &mut watches {
        assert_eq!(events(watch, 2).await, "+c=3 +d=4");
    }
}

#[tokio::test]
async fn connect_reports_why_it_failed() {
    assert!(matches!(Client::connect([""; 0]).await, Err(Error::NoEndpoints)));
    let closed = Port::take().unwrap();
    let invalid = Client::connect([closed.url().as_str(), "not an address"]).await;
    assert!(
        matches!(invalid, Err(Error::Endpoint { endpoint, .. }) if endpoint == "not an address")
    );

    let cause = format!("no member is reachable: connect to {}: Connection refused", closed.url());
    // On a busy machine, the timeout may expire before the first refusal.
    until_async("the error names its cause", async || {
        let options = Options { dial_timeout: Duration::from_secs(1), ..Options::default() };
        let error = Client::connect([closed.url()]).options(options).await.unwrap_err().to_string();
        error.contains(&cause).then_some(()).ok_or(error)
    })
    .await;
}
