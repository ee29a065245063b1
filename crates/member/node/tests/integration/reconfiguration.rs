//! A member passes each change, its member list and its connections to the strict reconfiguration
//! check. `membership` has the table of the rule itself.

use harness::poll::until_async;
use membership::{Change, Member};
use proto::error::{Error as EtcdError, Status};
use proto::etcdserverpb::InternalRaftRequest;
use proto::membershippb::{Attributes, ClusterMemberAttrSetRequest};
use types::MemberId;

use crate::support::cluster::{Cluster, url};
use crate::support::soon;
use crate::support::wire::Wire;

const LEADER: usize = 1;
const FOLLOWER: usize = 2;
/// The voter whose connection fails.
const FAILING: usize = 3;
const LEARNER: usize = 4;
const UNKNOWN: MemberId = MemberId(9);

/// The result of an [`addition`] or an update that has passed the check. They use a peer URL that is
/// taken, so that they leave the cluster unchanged for the next case.
const PASSED: EtcdError = EtcdError::PeerUrlExist;

fn addition(is_learner: bool) -> Change {
    Change::Add(Member {
        id: UNKNOWN,
        peer_urls: vec![url(LEADER)],
        is_learner,
        ..Member::default()
    })
}

fn id(cluster: &Cluster, number: usize) -> MemberId {
    cluster.node(number).member_id()
}

async fn assert_fails(cluster: &Cluster, through: usize, change: Change, error: EtcdError) {
    let result = cluster.node(through).cluster().change_members(change.clone()).await;
    assert_eq!(result, Err(error.into()), "{change:?} through member {through}");
}

async fn promote(cluster: &Cluster, through: usize) -> Result<Vec<Member>, Status> {
    cluster.node(through).cluster().promote_member(id(cluster, LEARNER), None).await
}

/// Restores the network, and waits until all members have caught up.
async fn restore(cluster: &Cluster) {
    cluster.wire.restore();
    for node in cluster.running() {
        until_async("a read", async || node.linearize().await).await;
    }
}

/// The cases share a cluster, because its connections take five seconds to become healthy.
#[tokio::test(flavor = "multi_thread")]
async fn changes_that_endanger_the_quorum_are_refused() {
    let mut cluster = Cluster::with_fixed_leader("reconfiguration", 3, |options| {
        options.snapshot_count = 10_000;
    })
    .await;
    for node in cluster.running() {
        soon("a ready member", node.ready()).await;
    }
    restore(&cluster).await;
    cluster.add_learner().await;
    soon("a ready learner", cluster.node(LEARNER).ready()).await;

    Box::pin(with_a_dead_learner(&cluster)).await;
    Box::pin(with_an_unhealthy_voter(&cluster, Wire::isolate)).await;
    Box::pin(with_an_unhealthy_voter(&cluster, Wire::report_as_reconnected)).await;
    Box::pin(with_unstarted_voters(&cluster)).await;
    Box::pin(with_a_voter_that_fails_during_the_request(&cluster)).await;
    Box::pin(with_a_lagging_learner(&cluster)).await;

    cluster.wire.isolate(&url(FAILING));
    for (number, remaining) in [(LEARNER, 3), (FAILING, 2)] {
        let removal = Change::Remove(id(&cluster, number));
        let members = cluster.node(LEADER).cluster().change_members(removal).await;
        assert_eq!(members.unwrap().len(), remaining);
    }
    cluster.stop_all();
}

async fn with_a_dead_learner(cluster: &Cluster) {
    restore(cluster).await;
    cluster.wire.isolate(&url(LEARNER));

    assert_eq!(promote(cluster, LEADER).await, Err(EtcdError::LearnerNotReady.into()));
    assert_fails(cluster, LEADER, addition(false), PASSED).await;
    assert_fails(cluster, LEADER, addition(true), PASSED).await;
}

/// The healthy learner does not make up for the voter.
async fn with_an_unhealthy_voter(cluster: &Cluster, fail: fn(&Wire, &str)) {
    restore(cluster).await;
    fail(&cluster.wire, &url(FAILING));

    let removal = |number| Change::Remove(id(cluster, number));
    for through in [LEADER, FOLLOWER] {
        for change in [addition(false), addition(true), removal(LEADER), removal(FOLLOWER)] {
            assert_fails(cluster, through, change, EtcdError::Unhealthy).await;
        }
        assert_fails(cluster, through, Change::Remove(UNKNOWN), EtcdError::MemberNotFound).await;
    }
    let update = Change::Update { id: id(cluster, FAILING), peer_urls: vec![url(LEADER)] };
    assert_fails(cluster, LEADER, update, PASSED).await;
}

async fn publish_name(cluster: &Cluster, number: usize, name: String) {
    let set = ClusterMemberAttrSetRequest {
        member_id: id(cluster, number).get(),
        member_attributes: Some(Attributes { name, client_urls: Vec::new() }),
    };
    let request = InternalRaftRequest { cluster_member_attr_set: Some(set), ..Default::default() };
    cluster.node(LEADER).propose_as_root(request).await.unwrap();
}

/// A member without a name counts as unstarted, although it votes.
async fn with_unstarted_voters(cluster: &Cluster) {
    for number in [FOLLOWER, FAILING] {
        publish_name(cluster, number, String::new()).await;
    }
    restore(cluster).await;

    let refusal = EtcdError::MemberNotEnoughStarted;
    assert_fails(cluster, LEADER, addition(false), refusal).await;
    assert_fails(cluster, LEADER, addition(true), PASSED).await;
    assert_fails(cluster, LEADER, Change::Remove(id(cluster, FAILING)), refusal).await;
    let not_ready = Err(EtcdError::LearnerNotReady.into());
    let when_ready = async || Some(promote(cluster, LEADER).await).filter(|it| *it != not_ready);
    assert_eq!(until_async("the learner catches up", when_ready).await, Err(refusal.into()));

    for number in [FOLLOWER, FAILING] {
        publish_name(cluster, number, format!("m{number}")).await;
    }
}

/// Before it adds a learner, the follower waits for the entry that it lacks.
async fn with_a_voter_that_fails_during_the_request(cluster: &Cluster) {
    restore(cluster).await;
    cluster.wire.starve(&url(FOLLOWER));
    cluster.put(LEADER, "key", "value").await;

    let request = assert_fails(cluster, FOLLOWER, addition(true), EtcdError::Unhealthy);
    let failure = async {
        cluster.wire.restore();
        cluster.wire.isolate(&url(FAILING));
    };
    tokio::join!(biased; request, failure);
}

async fn with_a_lagging_learner(cluster: &Cluster) {
    restore(cluster).await;
    cluster.wire.starve(&url(LEARNER));
    for _ in 0..cluster.node(LEADER).view().index.get() / 4 {
        cluster.put(LEADER, "key", "value").await;
    }

    for through in [LEADER, FOLLOWER] {
        assert_eq!(promote(cluster, through).await, Err(EtcdError::LearnerNotReady.into()));
    }
}
