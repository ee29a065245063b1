//! Members keep one member list although their `--max-learners` differ or change.

use harness::poll::{DEADLINE, until_async};
use membership::{Change, Member};
use node::{Failure, MaxClusterVersion, Node, Options};
use peer_api::{Incoming, Method, PeerRequest};
use proto::error::{Error as EtcdError, Status};
use proto::oxetcd::v1::ResyncRequest;
use proto::raftpb::{Entry, Message, MessageType};
use proto::version::{V3_5, V3_7};
use raft::confchange::ConfChangeEntry;
use types::MemberId;

use crate::agreement::open_database;
use crate::support::cluster::{Cluster, url};
use crate::support::soon;

/// The number of entries causes no snapshot, and the limit is 2.
fn configure(options: &mut Options) {
    options.snapshot_count = 10_000;
    options.catchup_entries = 5000;
    options.settings.strict_reconfig_check = false;
    options.settings.learners_max = 2;
}

/// Member 1 leads, and member 3 has a limit of 1.
async fn unequal_cluster(name: &str) -> Cluster {
    let cluster = Cluster::with_fixed_leader(name, 3, |options| {
        configure(options);
        if options.name == "m3" {
            options.settings.learners_max = 1;
        }
    })
    .await;
    let has_version = |node: &Node| node.view().cluster.version() == Some(V3_7);
    until_async("the cluster version", async || cluster.running().all(has_version)).await;
    cluster
}

/// The addition of a learner that never starts.
fn learner(number: usize) -> Change {
    let id = MemberId(number as u64);
    Change::Add(Member { id, peer_urls: vec![url(number)], is_learner: true, ..Member::default() })
}

async fn change(node: &Node, change: Change) -> Result<(), Status> {
    node.cluster().change_members(change).await.map(drop)
}

async fn member_ids(node: &Node) -> Vec<MemberId> {
    until_async("a read", async || node.linearize().await).await;
    node.view().cluster.members().map(|member| member.id).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn lowest_limit_refuses_a_learner_through_every_member() {
    let cluster = unequal_cluster("lowest-limit").await;
    let refused = Err(EtcdError::TooManyLearners.into());
    cluster.wire.starve(&url(2));
    change(cluster.node(1), learner(8)).await.unwrap();

    // Member 2 has yet to learn of the first learner.
    let through_lagging = change(cluster.node(2), learner(9));
    let (result, ()) = tokio::join!(through_lagging, async { cluster.wire.restore() });
    assert_eq!(result, refused);

    for node in cluster.running() {
        assert_eq!(change(node, learner(9)).await, refused);
    }
    for node in cluster.running() {
        assert_eq!(member_ids(node).await.len(), 4);
    }
    cluster.stop_all();
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_at_3_5_admits_one_learner_whatever_the_flag() {
    let cluster = Cluster::with_fixed_leader("limit-of-3-5", 1, |options| {
        configure(options);
        options.settings.max_cluster_version = MaxClusterVersion::At(V3_5);
    })
    .await;
    change(cluster.node(1), learner(8)).await.unwrap();
    assert_eq!(change(cluster.node(1), learner(9)).await, Err(EtcdError::TooManyLearners.into()));
    cluster.stop_all();
}

/// Waits until member 1 has compacted its raft log, and so no longer serves the first entry.
async fn wait_for_compaction(cluster: &Cluster) {
    let node = cluster.node(1);
    let request = || PeerRequest {
        url: url(1),
        method: Method::Get,
        path: "/members/entries/1".to_owned(),
        cluster: Some(node.cluster_id()),
        token: None,
        body: None,
        timeout: DEADLINE,
    };
    let is_compacted = async || node.serve_peer(request()).await.status == 404;
    until_async("the compaction of the log", is_compacted).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stopped_member_does_not_block_a_learner_and_receives_the_result() {
    let mut cluster = unequal_cluster("unreported-limit").await;
    cluster.stop(3);
    change(cluster.node(1), learner(8)).await.unwrap();
    change(cluster.node(1), learner(9)).await.unwrap();
    wait_for_compaction(&cluster).await;

    cluster.start(3).unwrap();
    assert_eq!(member_ids(cluster.node(3)).await.len(), 5);
    cluster.stop_all();
}

/// Member 1, the only voter, has refused the learner 9 at apply, and has no learner now.
async fn cluster_with_refused_entry() -> Cluster {
    let cluster = Cluster::with_fixed_leader("refused-entry", 1, |options| {
        configure(options);
        options.settings.learners_max = 1;
    })
    .await;
    let leader = cluster.node(1);
    change(leader, learner(8)).await.unwrap();

    // A Go member forwards the change without a check.
    let (entry_type, data) = ConfChangeEntry::V1(learner(9).to_conf_change(1)).encode();
    leader.receive(Incoming::Message(Box::new(Message {
        message_type: MessageType::Prop,
        from: 8,
        to: leader.member_id().get(),
        entries: vec![Entry { entry_type, data, ..Entry::default() }],
        ..Message::default()
    })));
    wait_for_compaction(&cluster).await;

    change(leader, Change::Remove(MemberId(8))).await.unwrap();
    cluster
}

#[tokio::test(flavor = "multi_thread")]
async fn new_member_with_a_higher_limit_does_not_revive_a_refused_entry() {
    let mut cluster = cluster_with_refused_entry().await;

    let added = cluster.add(true).await;
    cluster.options[added - 1].settings.learners_max = 2;
    cluster.start(added).unwrap();
    soon("a ready member", cluster.node(added).ready()).await;
    assert_eq!(member_ids(cluster.node(added)).await, member_ids(cluster.node(1)).await);
    cluster.stop_all();
}

#[tokio::test(flavor = "multi_thread")]
async fn member_that_refused_its_own_addition_can_be_resynced() {
    let mut cluster = Cluster::with_fixed_leader("unlisted", 1, configure).await;
    cluster.add_learner().await;
    soon("a ready member", cluster.node(2).ready()).await;
    cluster.stop(2);

    // The learner applies its log again, with a lower limit.
    let paths = cluster.options[1].paths.clone();
    std::fs::remove_file(paths.database()).unwrap();
    std::fs::remove_file(paths.checksums()).unwrap();
    cluster.options[1].settings.learners_max = 0;
    cluster.start(2).unwrap();
    let [from, member] = [1, 2].map(|number| cluster.node(number).member_id().get());
    assert_eq!(member_ids(cluster.node(2)).await, [MemberId(from)]);

    cluster.node(2).agreement().resync(ResyncRequest { member, from }).await.unwrap();
    assert_eq!(soon("the restart", cluster.node(2).failed()).await, Failure::Resync);
    cluster.stop(2);
    drop(open_database(&paths));
    cluster.options[1].settings.learners_max = 1;
    cluster.start(2).unwrap();
    assert_eq!(member_ids(cluster.node(2)).await.len(), 2);
    cluster.stop_all();
}
