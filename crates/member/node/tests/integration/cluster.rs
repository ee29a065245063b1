//! Tests of several members on an in-memory network.

mod v2;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use auth::Identity;
use env::RealDisk;
use harness::poll::{DEADLINE, until_async};
use membership::Change;
use node::{ClusterState, Node, Options};
use peer_api::{Method, PeerRequest};
use prost::Message;
use proto::error::Error as EtcdError;
use proto::etcdserverpb::{
    InternalRaftRequest, LeaseGrantRequest, LeaseKeepAliveRequest, LeaseTimeToLiveRequest,
};
use proto::raftpb::{ConfChange, Entry, EntryType};
use tokio::task::JoinSet;
use types::{LeaseId, MemberId};

use crate::support::cluster::{Cluster, url};
use crate::support::wire::{Latency, Wire};
use crate::support::{Folder, get, get_here, options, put, soon, start};

#[tokio::test(flavor = "multi_thread")]
async fn three_members_elect_replicate_and_survive_leader_loss() {
    let mut cluster = Cluster::bootstrap("three", 3);
    let leader = cluster.leader().await;
    for number in 1..=3 {
        // Followers forward proposals.
        cluster.put(number, &format!("by{number}"), "1").await;
    }
    for number in 1..=3 {
        for key in ["by1", "by2", "by3"] {
            assert_eq!(get(cluster.node(number), key).await.as_deref(), Some("1"));
        }
        soon("a ready member", cluster.node(number).ready()).await;
    }
    cluster.stop(leader);
    let next = cluster.leader().await;
    assert_ne!(next, leader);
    for number in 0..30 {
        cluster.put(next, &format!("k{number}"), "2").await;
    }
    cluster.start(leader).unwrap();
    until_async("all catch up", async || {
        cluster.running().all(|node| get_here(node, "k29").is_some())
    })
    .await;
    let hashes: Vec<u32> =
        cluster.running().map(|node| node.view().read.hash(0).unwrap().hash).collect();
    assert!(hashes.iter().all(|hash| *hash == hashes[0]), "{hashes:?}");
    cluster.stop_all();
}

#[tokio::test(flavor = "multi_thread")]
async fn lagging_member_gets_a_snapshot_during_writes() {
    let mut cluster = Cluster::with_fixed_leader("snapshot", 3, |_| {}).await;
    let leader = cluster.leader().await;
    let late = (leader % 3) + 1;
    cluster.stop(late);
    let leader = cluster.leader().await;
    for number in 0..100 {
        put(cluster.node(leader), &format!("k{number}"), "v").await.unwrap();
    }
    cluster.start(late).unwrap();
    for number in 100..200 {
        put(cluster.node(leader), &format!("k{number}"), "v").await.unwrap();
    }
    until_async("it catches up", async || get_here(cluster.node(late), "k199").is_some()).await;
    assert!(cluster.wire.snapshots() > 0);
    assert_eq!(get(cluster.node(late), "k0").await.as_deref(), Some("v"));
    // The installed state survives a restart.
    cluster.stop(late);
    cluster.start(late).unwrap();
    assert_eq!(get(cluster.node(late), "k199").await.as_deref(), Some("v"));
    cluster.stop_all();
}

/// The revisions and keys of the events in the next response.
async fn next_keys(stream: &mut node::WatchStream) -> Vec<(i64, String)> {
    let response = soon("a response", stream.next()).await.unwrap();
    assert!(!response.canceled, "{}", response.cancel_reason);
    let event =
        |bytes: &bytes::Bytes| -> proto::mvccpb::Event { proto::decode(bytes.clone()).unwrap() };
    let kvs = response.events.iter().map(|bytes| event(bytes).kv.unwrap());
    kvs.map(|kv| (kv.mod_revision, String::from_utf8(kv.key.to_vec()).unwrap())).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn watch_has_no_gap_across_an_installed_snapshot() {
    let cluster = Cluster::with_fixed_leader("watch", 3, |_| {}).await;
    let lagging = cluster.follower().await;
    let (requests, mut stream) = cluster.node(lagging).open_watch();
    requests
        .create(watch::Create {
            watch_id: 1,
            range: types::KeyRange::All,
            start_revision: 1,
            filters: Vec::new(),
            prev_kv: false,
            progress_notify: false,
            fragment: false,
        })
        .await;
    assert!(soon("its creation", stream.next()).await.unwrap().created);
    put(cluster.node(lagging), "k0", "v").await.unwrap();
    let mut seen = next_keys(&mut stream).await;
    cluster.wire.isolate(&url(lagging));
    let leader = cluster.successor(lagging).await;
    for number in 1..=200 {
        put(cluster.node(leader), &format!("k{number}"), "v").await.unwrap();
    }
    cluster.wire.restore();
    while seen.len() < 201 {
        seen.append(&mut next_keys(&mut stream).await);
    }
    assert!(cluster.wire.snapshots() > 0);
    let expected: Vec<(i64, String)> =
        (0..=200).map(|number| (number + 2, format!("k{number}"))).collect();
    assert_eq!(seen, expected);
    cluster.stop_all();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_learner_joins_becomes_a_voter_and_leaves() {
    let mut cluster = Cluster::with_fixed_leader("learner", 3, |_| {}).await;
    put(cluster.node(1), "k", "v").await.unwrap();
    for number in 1..=3 {
        soon("a ready member", cluster.node(number).ready()).await;
    }
    let learner = cluster.add_learner().await;
    let id = cluster.node(learner).member_id();
    soon("a ready member", cluster.node(learner).ready()).await;
    assert!(cluster.node(learner).is_learner());
    until_async("it has what there is", async || get_here(cluster.node(learner), "k").is_some())
        .await;
    // A follower forwards to the leader, which knows whether the learner is ready.
    let follower = cluster.follower().await;
    let promoted = async || cluster.node(follower).cluster().promote_member(id, None).await;
    until_async("the promotion", &promoted).await;
    assert_eq!(promoted().await, Err(EtcdError::MemberNotLearner.into()));
    let unknown = cluster.node(follower).cluster().promote_member(MemberId(1), None).await;
    assert_eq!(unknown, Err(EtcdError::MemberNotFound.into()));
    until_async("it knows", async || !cluster.node(learner).is_learner()).await;
    let leader = cluster.leader().await;
    let left = cluster.node(leader).cluster().change_members(Change::Remove(id)).await.unwrap();
    assert_eq!(left.len(), 3);
    soon("the removal", cluster.node(learner).removed()).await;
    cluster.stop(learner);
    put(cluster.node(1), "k", "w").await.unwrap();
    // It cannot rejoin under its old ID: the peers reject its messages.
    cluster.start(learner).unwrap();
    soon("the removal", cluster.node(learner).removed()).await;
    cluster.stop_all();
}

/// The context of the last configuration change in a WAL, which readers take as the whole member.
fn last_change(wal: &Path) -> String {
    let mut records = wal::records(&RealDisk, wal).unwrap();
    let mut last = None;
    while let Some(record) = records.next().unwrap() {
        if record.kind == wal::Kind::Entry {
            let entry = Entry::decode(record.data).unwrap();
            last = Some(entry).filter(|entry| entry.entry_type == EntryType::ConfChange).or(last);
        }
    }
    let change = ConfChange::decode(last.unwrap().data).unwrap();
    String::from_utf8(change.context.to_vec()).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn update_through_a_lagging_member_does_not_undo_a_promotion() {
    let mut cluster = Cluster::with_fixed_leader("promoted", 3, |_| {}).await;
    let learner = cluster.add_learner().await;
    let id = cluster.node(learner).member_id();
    soon("a ready member", cluster.node(learner).ready()).await;
    let lagging = (1..=3).find(|number| !cluster.node(*number).raft().is_leader).unwrap();
    let knows = async || cluster.node(lagging).view().cluster.member(id).is_some();
    until_async("it knows the learner", knows).await;
    cluster.wire.starve(&url(lagging));
    let leader = cluster.leader().await;
    until_async("the promotion", async || {
        cluster.node(leader).cluster().promote_member(id, None).await
    })
    .await;
    let peer_urls = vec![url(learner), url(9)];
    let update = cluster.node(lagging).cluster().change_members(Change::Update { id, peer_urls });
    let (updated, ()) = tokio::join!(update, async { cluster.wire.restore() });
    assert_eq!(updated.unwrap().len(), 4);
    cluster.stop(leader);
    let change = last_change(&cluster.options[leader - 1].paths.wal);
    assert!(change.contains(&url(9)) && !change.contains(r#""isLearner":true"#), "{change}");
    cluster.stop_all();
}

#[tokio::test(flavor = "multi_thread")]
async fn leadership_is_transferred_before_a_leader_stops() {
    let cluster =
        Cluster::with_fixed_leader("hand-over", 3, |options| options.settings.election = DEADLINE)
            .await;
    let leader = cluster.leader().await;
    // A member ignores a transfer while it has configuration changes to apply.
    for node in cluster.running() {
        soon("a ready member", node.ready()).await;
    }
    let term = cluster.node(leader).term();
    cluster.node(leader).cluster().transfer_leadership().await;
    assert!(!cluster.node(leader).raft().is_leader);
    let next = cluster.leader().await;
    assert_ne!(next, leader);
    assert_eq!(cluster.node(next).term().get(), term.get() + 1);
    // Transfer to a chosen member.
    let to = cluster.node(leader).member_id();
    cluster.node(next).cluster().move_leader(to).await.unwrap();
    assert_eq!(cluster.leader().await, leader);
    let unknown = cluster.node(leader).cluster().move_leader(MemberId(1)).await;
    assert_eq!(unknown, Err(EtcdError::BadLeaderTransferee.into()));
    cluster.stop_all();
}

#[tokio::test(flavor = "multi_thread")]
async fn force_new_cluster_leaves_one_of_three_members() {
    let mut cluster = Cluster::bootstrap("forced", 3);
    let leader = cluster.leader().await;
    cluster.put(leader, "k", "v").await;
    // This follower may not have been part of the quorum, so read through it first.
    let alone = (leader % 3) + 1;
    assert_eq!(get(cluster.node(alone), "k").await.as_deref(), Some("v"));
    for number in 1..=3 {
        cluster.stop(number);
    }
    cluster.options[alone - 1].force_new_cluster = true;
    cluster.start(alone).unwrap();
    assert_eq!(get(cluster.node(alone), "k").await.as_deref(), Some("v"));
    cluster.put(alone, "k", "w").await;
    assert_eq!(cluster.node(alone).view().cluster.members().count(), 1);
    assert_eq!(cluster.node(alone).view().cluster.contents().removed.len(), 2);
    // The flag is needed only once, and is harmless a second time.
    for force in [true, false] {
        cluster.stop(alone);
        cluster.options[alone - 1].force_new_cluster = force;
        cluster.start(alone).unwrap();
        assert_eq!(get(cluster.node(alone), "k").await.as_deref(), Some("w"));
    }
    cluster.stop_all();
}

#[tokio::test(flavor = "multi_thread")]
async fn leases_renew_through_any_member_and_expire_under_any_leader() {
    let cluster = Cluster::bootstrap("leases", 3);
    let follower = cluster.follower().await;
    // The TTL is long enough to outlast stalls of a busy test machine.
    grant(cluster.node(follower), 7, 60).await;
    let check = |_: &apply::View| Ok(());
    for number in 1..=3 {
        assert_eq!(renew(cluster.node(number), 7).await, Some(60));
        let request = LeaseTimeToLiveRequest { id: 7, keys: true };
        let lookup = async || cluster.node(number).leases().time_to_live(request, &check).await;
        let response = until_async("the time to live", lookup).await.unwrap();
        assert_eq!((response.granted_ttl, response.keys.len()), (60, 0));
    }
    assert_eq!(renew(cluster.node(follower), 8).await, None);
    grant(cluster.node(follower), 9, 3).await;
    cluster.node(cluster.leader().await).cluster().transfer_leadership().await;
    let gone =
        async || cluster.running().all(|node| node.view().leases.lookup(LeaseId(9)).is_none());
    until_async("the lease expires", gone).await;
    assert!(cluster.running().all(|node| node.view().leases.lookup(LeaseId(7)).is_some()));
    cluster.stop_all();
}

#[tokio::test(flavor = "multi_thread")]
async fn forwarded_renewals_are_concurrent_but_bounded() {
    let cluster = Cluster::with_fixed_leader("many-renewals", 3, |_| {}).await;
    let follower = cluster.follower().await;
    grant(cluster.node(follower), 7, 60).await;
    // Requests overlap even if the leader is faster than the tasks that send them.
    cluster.wire.set_latency(Latency { connect: Duration::from_millis(100), ..Latency::default() });
    let mut renewals = JoinSet::new();
    for _ in 0..1000 {
        let node = cluster.node(follower).clone();
        renewals.spawn(async move { node.leases().renew(LeaseId(7), &|_| Ok(())).await });
    }
    for renewed in soon("the last response", renewals.join_all()).await {
        assert_eq!(renewed, Ok(60));
    }
    let at_once = cluster.wire.requests_max();
    assert!((20..300).contains(&at_once), "{at_once} requests at once");
    cluster.stop_all();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_leader_misses_no_lease_whose_grant_is_only_in_its_log() {
    let mut cluster = Cluster::bootstrap("leases-again", 3);
    for id in 1..=3 {
        let leader = cluster.leader().await;
        grant(cluster.node(leader), id, 60).await;
        for number in 1..=3 {
            cluster.stop(number);
        }
        for number in 1..=3 {
            cluster.start(number).unwrap();
        }
        for number in 1..=3 {
            assert_eq!(renew(cluster.node(number), id).await, Some(60));
        }
    }
    cluster.stop_all();
}

/// Renews a lease, retrying through elections. Returns its TTL, or `None` if it is not found.
async fn renew(node: &Node, id: i64) -> Option<i64> {
    let attempt = async || match node.leases().renew(LeaseId(id), &|_| Ok(())).await {
        Err(error) if error == EtcdError::LeaseNotFound.into() => Ok(None),
        renewed => renewed.map(Some),
    };
    until_async("a renewal", attempt).await
}

async fn grant(node: &node::Node, id: i64, ttl: i64) {
    let request = InternalRaftRequest {
        lease_grant: Some(LeaseGrantRequest { id, ttl }),
        ..InternalRaftRequest::default()
    };
    node.propose(Identity::default(), request).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_with_a_hung_disk_is_replaced_and_revokes_no_lease() {
    let cluster = Cluster::bootstrap("stall", 3);
    let stalled = cluster.leader().await;
    let begin = std::time::Instant::now();
    grant(cluster.node(stalled), 7, 3).await;
    cluster.switches[stalled - 1].set(true);

    // The leader commits on its followers' acknowledgements until it steps down.
    let stalled_node = cluster.node(stalled).clone();
    let last = tokio::spawn(async move { put(&stalled_node, "k", "v").await });
    until_async("it steps down", async || !cluster.node(stalled).raft().is_leader).await;
    let next = cluster.successor(stalled).await;
    cluster.put(next, "after", "v").await;
    let lease = |number: usize| cluster.node(number).view().leases.lookup(LeaseId(7)).is_some();
    until_async("the TTL passes", async || {
        let (is_alive, is_due) = (lease(next), begin.elapsed() >= Duration::from_secs(3));
        assert!(is_alive || is_due, "it was promised three seconds");
        is_due
    })
    .await;
    cluster.switches[stalled - 1].set(false);
    until_async("it follows", async || get_here(cluster.node(stalled), "after").is_some()).await;
    until_async("the lease expires in its time", async || !lease(next)).await;
    // The new leader decides the fate of the last put. If it was acknowledged, it must not be lost.
    if soon("a response", last).await.unwrap().is_ok() {
        assert_eq!(get(cluster.node(next), "k").await.as_deref(), Some("v"));
    }
    cluster.stop_all();
}

#[tokio::test(flavor = "multi_thread")]
async fn deposed_leader_renews_no_lease() {
    let cluster = Cluster::bootstrap_with("lease-cut-off", 3, |options| {
        options.settings.request_timeout = DEADLINE / 2;
    });
    let leader = cluster.leader().await;
    grant(cluster.node(leader), 7, 60).await;
    cluster.wire.isolate(&url(leader));
    // One renewal from a local client, and one forwarded by a follower.
    let stale = cluster.node(leader).clone();
    let own = tokio::spawn(async move { stale.leases().renew(LeaseId(7), &|_| Ok(())).await });
    let stale = cluster.node(leader).clone();
    let foreign = tokio::spawn(async move { stale.serve_peer(renewal(7)).await });
    cluster.successor(leader).await;
    until_async("it steps down", async || !cluster.node(leader).raft().is_leader).await;
    let refusal = soon("a response to the member", foreign).await.unwrap();
    assert_eq!((refusal.status, &refusal.body[..]), (400, &b"not a primary lessor\n"[..]));
    assert!(!own.is_finished(), "no current leader has renewed the lease");
    cluster.wire.restore();
    match soon("a response to the client", own).await.unwrap() {
        Ok(ttl) => assert_eq!(ttl, 60),
        Err(error) => assert_ne!(error, EtcdError::LeaseNotFound.into()),
    }
    cluster.stop_all();
}

/// A renewal as a follower forwards it.
fn renewal(id: i64) -> PeerRequest {
    let body = LeaseKeepAliveRequest { id }.encode_to_vec();
    PeerRequest {
        url: String::new(),
        method: Method::Post,
        path: "/leases".to_owned(),
        cluster: None,
        token: None,
        body: Some(("application/protobuf", body.into())),
        timeout: Duration::from_secs(7),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn single_member_waits_for_its_disk() {
    let cluster = Cluster::bootstrap_with("stall-alone", 1, |options| {
        options.election_ticks = 10;
        options.settings.request_timeout = DEADLINE;
    });
    cluster.leader().await;
    cluster.switches[0].set(true);
    let node = cluster.node(1).clone();
    let waiting = tokio::spawn(async move { put(&node, "k", "v").await });
    tokio::time::sleep(Duration::from_millis(1500)).await;
    assert!(cluster.node(1).raft().is_leader);
    assert_eq!(get_here(cluster.node(1), "k"), None);
    cluster.switches[0].set(false);
    soon("the result", waiting).await.unwrap().unwrap();
    cluster.stop_all();
}

/// Puts large values through a member from concurrent clients, each putting sequentially.
fn put_large_values(node: &Node, clients: u64, each: u64) -> JoinSet<()> {
    let mut tasks = JoinSet::new();
    for client in 0..clients {
        let node = node.clone();
        tasks.spawn(async move {
            for number in 0..each {
                put(&node, &format!("{client}/{number}"), &"v".repeat(256 << 10)).await.unwrap();
            }
        });
    }
    tasks
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_serves_while_the_leaders_database_hangs() {
    let cluster = Cluster::with_fixed_leader("hanging-database", 3, |_| {}).await;
    let leader = cluster.leader().await;
    let (hanging, other) = (cluster.node(leader), cluster.node(leader % 3 + 1));
    put(hanging, "k", "v").await.unwrap();
    cluster.databases[leader - 1].set(true);
    soon("all responses", put_large_values(other, 16, 10).join_all()).await;
    let lagging = hanging.raft().committed.get() - hanging.view().index.get();
    assert!(lagging > 80, "its database did not hang: {lagging} entries wait to be applied");
    cluster.databases[leader - 1].set(false);
    let reached = hanging.raft().committed;
    until_async("the leader's database", async || hanging.view().index >= reached).await;
    cluster.stop_all();
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_database_applies_backpressure_on_the_leader() {
    const LOOK: Duration = Duration::from_millis(5);
    // A database that makes no progress for five ticks counts as hung, not as slow.
    let long_ticks = |options: &mut Options| options.settings.tick = Duration::from_secs(2);
    let cluster = Cluster::with_fixed_leader("slow-database", 3, long_ticks).await;
    let leader = cluster.leader().await;
    let (slow, other) = (cluster.node(leader), cluster.node(leader % 3 + 1));
    put(slow, "k", "v").await.unwrap();
    cluster.databases[leader - 1].slow(Duration::from_millis(30));
    // The lag builds up even if the clients are slower than the database.
    cluster.databases[leader - 1].set(true);
    let mut puts = put_large_values(other, 16, 25);
    let mut most = 0;
    while !puts.is_empty() {
        if let Ok(Some(done)) = tokio::time::timeout(LOOK, puts.join_next()).await {
            done.unwrap();
        }
        // The applied index is read second, and may have passed the commit index that was read
        // first.
        most = most.max(slow.raft().committed.get().saturating_sub(slow.view().index.get()));
        if most >= 32 {
            cluster.databases[leader - 1].set(false);
        }
    }
    assert!((32..128).contains(&most), "{most} entries waited to be applied");
    cluster.stop_all();
}

#[tokio::test(flavor = "multi_thread")]
async fn partitioned_leader_serves_no_stale_read() {
    let cluster = Cluster::bootstrap_with("cut-off", 3, |options| {
        options.settings.request_timeout = DEADLINE / 2;
    });
    let leader = cluster.leader().await;
    cluster.put(leader, "k", "old").await;
    cluster.wire.isolate(&url(leader));
    let stale = cluster.node(leader).clone();
    let reading = tokio::spawn(async move { stale.linearize().await.map(|()| stale) });
    let next = cluster.successor(leader).await;
    cluster.put(next, "k", "new").await;
    cluster.wire.restore();
    // The read started during the partition and finishes after it. It must not return the old value
    // once the new one is acknowledged.
    let node = reading.await.unwrap().unwrap();
    assert_eq!(get_here(&node, "k").as_deref(), Some("new"));
    cluster.stop_all();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_joins_an_unknown_cluster_is_refused() {
    let folder = Folder::new("join-nobody");
    let wire: Arc<Wire> = Arc::default();
    let options = Options {
        initial_cluster: format!("m1={},m2={}", url(1), url(2)),
        cluster_state: ClusterState::Existing,
        ..options(&folder.0)
    };
    let error = start(&options, &wire.endpoint(&url(1))).err().unwrap();
    assert!(error.to_string().starts_with("cannot fetch cluster info from peer urls"), "{error}");
}
