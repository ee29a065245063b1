//! Lease requests on each of their paths: single, in a batch, and forwarded. The test steps the
//! workers, and plays the peers.

use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use apply::View;
use node::Node;
use node::stepped::Worker;
use peer_api::{Method, PeerRequest};
use prost::Message;
use proto::error::{Error as EtcdError, Status};
use proto::etcdserverpb::{
    InternalRaftRequest, LeaseCheckpoint, LeaseCheckpointRequest, LeaseGrantRequest,
    LeaseKeepAliveRequest, LeaseRevokeRequest, LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
    PutRequest,
};
use proto::leasepb::{LeaseInternalRequest, LeaseInternalResponse};
use proto::outage::Outage;
use tokio::task::JoinHandle;
use types::LeaseId;

use crate::support::follower::{Follower, options};
use crate::support::leader::{Conduct, Leader};
use crate::support::put_request;
use crate::support::stepped::{COMMITTING, SteppedMember, asleep};

pub const LEASE: LeaseId = LeaseId(7);
pub const TTL: i64 = 5;
pub const TIME_TO_LIVE: LeaseTimeToLiveRequest =
    LeaseTimeToLiveRequest { id: LEASE.get(), keys: false };

/// How a request for [`LEASE`] reaches the leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Path {
    Renewal,
    Batch,
    ForwardedRenewal,
    TimeToLive,
    ForwardedTimeToLive,
}

const RENEWALS: [Path; 3] = [Path::Renewal, Path::Batch, Path::ForwardedRenewal];
const PATHS: [Path; 5] = [
    Path::Renewal,
    Path::Batch,
    Path::ForwardedRenewal,
    Path::TimeToLive,
    Path::ForwardedTimeToLive,
];

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Outcome {
    Alive,
    NotFound,
    Denied,
    /// The caller must try a single renewal, or another leader.
    Retry,
}

type Check = fn(&View) -> Result<(), Status>;

impl Path {
    /// A batch leaves every refusal to a single renewal.
    fn refusal(self, outcome: Outcome) -> Outcome {
        if self == Self::Batch { Outcome::Retry } else { outcome }
    }

    fn call(self, node: Node, check: Check) -> Pin<Box<impl Future<Output = Outcome>>> {
        Box::pin(self.outcome(node, check))
    }

    async fn outcome(self, node: Node, check: Check) -> Outcome {
        let leases = node.leases();
        let found = match self {
            Self::Renewal => leases.renew(LEASE, &check).await.map(|_| true),
            Self::TimeToLive => {
                leases.time_to_live(TIME_TO_LIVE, &check).await.map(|found| found.is_some())
            }
            Self::Batch => {
                let ttls = leases.renew_batch(&[LEASE], |view, _| check(view).is_ok()).await;
                return if ttls == [None] { Outcome::Retry } else { Outcome::Alive };
            }
            Self::ForwardedRenewal => {
                return forward(&node, "/leases", LeaseKeepAliveRequest { id: LEASE.get() }).await;
            }
            Self::ForwardedTimeToLive => {
                let request =
                    LeaseInternalRequest { lease_time_to_live_request: Some(TIME_TO_LIVE) };
                return forward(&node, "/leases/internal", request).await;
            }
        };

        match found.map_err(|error| EtcdError::from_text(&error.message)) {
            Ok(true) => Outcome::Alive,
            Ok(false) | Err(Some(EtcdError::LeaseNotFound)) => Outcome::NotFound,
            Err(Some(EtcdError::PermissionDenied)) => Outcome::Denied,
            Err(error) => panic!("{self:?}: {error:?}"),
        }
    }
}

/// A request as a follower sends it.
pub fn peer_request(path: &str, request: impl Message) -> PeerRequest {
    PeerRequest {
        url: String::new(),
        method: Method::Post,
        path: path.to_owned(),
        cluster: None,
        token: None,
        body: Some(("application/protobuf", request.encode_to_vec().into())),
        timeout: Duration::from_secs(7),
    }
}

async fn forward(node: &Node, path: &str, request: impl Message) -> Outcome {
    match node.serve_peer(peer_request(path, request)).await.status {
        200 => Outcome::Alive,
        404 => Outcome::NotFound,
        _ => Outcome::Retry,
    }
}

fn permit(_: &View) -> Result<(), Status> {
    Ok(())
}

fn permit_if(is_permitted: bool) -> Result<(), Status> {
    if is_permitted { Ok(()) } else { Err(EtcdError::PermissionDenied.into()) }
}

pub fn grant(id: LeaseId) -> InternalRaftRequest {
    let lease_grant = Some(LeaseGrantRequest { id: id.get(), ttl: TTL });
    InternalRaftRequest { lease_grant, ..Default::default() }
}

/// The leader of three members, with a lease.
pub async fn leader_with_lease() -> Leader {
    let mut leader = Leader::start(3).await;
    leader.apply(grant(LEASE)).await;
    leader
}

pub fn set_all(leader: &mut Leader, conduct: Conduct) {
    for id in leader.peers() {
        leader.set_conduct(id, conduct);
    }
}

/// Commits `entry` without applying it, and begins a request, which must wait for that.
async fn begin_after(
    leader: &mut Leader,
    entry: InternalRaftRequest,
    request: impl Future<Output = Outcome> + Send + 'static,
) -> JoinHandle<Outcome> {
    let node = leader.member.node();
    leader.member.propose(entry);
    for _ in 0..6 {
        leader.round(&COMMITTING).await;
    }
    assert!(node.raft().committed > node.view().index);

    let request = asleep(request).await;
    for _ in 0..3 {
        leader.round(&COMMITTING).await;
    }
    assert!(!request.is_finished(), "the request did not wait for the entry");
    request
}

/// A single-member cluster with a lease.
async fn with_lease() -> SteppedMember {
    let mut member = SteppedMember::start().await;
    member.apply(grant(LEASE)).await.unwrap();
    member
}

/// Proposes a put without waiting for it.
async fn put(member: &SteppedMember) {
    let put = PutRequest { key: "k".into(), ..PutRequest::default() };
    drop(member.propose(InternalRaftRequest { put: Some(put), ..InternalRaftRequest::default() }));
    tokio::task::yield_now().await;
}

#[tokio::test]
async fn lease_is_renewed_while_the_leaders_apply_lags() {
    for late in [700, 2000].map(Duration::from_millis) {
        let mut member = with_lease().await;
        let renew = |member: &SteppedMember| {
            let node = member.node();
            tokio::spawn(async move { node.leases().renew(LEASE, &|_| Ok(())).await })
        };
        let (mut renewal, mut responses) = (renew(&member), 0);
        let end = member.now() + Duration::from_secs(4 * TTL as u64);
        let mut applies = member.now() + late;
        while member.now() < end {
            // Keep at least one entry committed but not applied.
            put(&member).await;
            if member.now() >= applies {
                applies = member.now() + late;
                member.step(Worker::Apply);
            }
            member.work(&COMMITTING).await;
            if renewal.is_finished() {
                assert_eq!(renewal.await.unwrap(), Ok(TTL), "applied {late:?} late");
                responses += 1;
                renewal = renew(&member);
            }
        }
        assert!(responses >= 5, "{responses} responses while entries were applied {late:?} late");
        assert_eq!(member.done(renewal).await, Ok(TTL));
        assert!(member.node().view().leases.lookup(LEASE).is_some());
    }
}

/// etcd #20615. Another member may already have applied the revocation and responded to its client.
#[tokio::test]
async fn lease_whose_revocation_is_committed_is_not_reported_as_renewed() {
    let mut member = with_lease().await;
    let lease_revoke = Some(LeaseRevokeRequest { id: LEASE.get() });
    member.propose(InternalRaftRequest { lease_revoke, ..InternalRaftRequest::default() });
    member.run(4, &COMMITTING).await;

    // Both renewals find the lease, which is removed while they wait.
    let node = member.node();
    let single = tokio::spawn(async move { node.leases().renew(LEASE, &|_| Ok(())).await });
    let node = member.node();
    let batch = tokio::spawn(async move { node.leases().renew_batch(&[LEASE], |_, _| true).await });
    member.run(4, &COMMITTING).await;
    assert!(member.node().view().leases.lookup(LEASE).is_some());

    assert_eq!(member.done(single).await, Err(EtcdError::LeaseNotFound.into()));
    assert_eq!(member.done(batch).await, [None]);
}

#[tokio::test]
async fn leader_responds_only_once_a_quorum_has_confirmed_it() {
    for path in PATHS {
        let mut leader = leader_with_lease().await;
        set_all(&mut leader, Conduct::Unconfirming);
        let request = asleep(path.call(leader.member.node(), permit)).await;
        for _ in 0..4 {
            leader.round(&Worker::ALL).await;
        }
        assert!(!request.is_finished(), "{path:?}");

        set_all(&mut leader, Conduct::Healthy);
        assert_eq!(leader.done(request).await, Outcome::Alive, "{path:?}");
    }
}

/// The peers may have elected another leader during the freeze, whose deadlines are the earlier ones.
#[tokio::test]
async fn confirmation_that_grows_old_while_the_leader_is_frozen_renews_no_lease() {
    let election = options().settings.election;
    for path in RENEWALS {
        for freeze in [election / 2, 2 * election] {
            let mut leader = leader_with_lease().await;
            let request = asleep(path.call(leader.member.node(), permit)).await;

            // Raft receives the confirmation, but the request runs only after the freeze.
            leader.round(&Worker::ALL).await;
            set_all(&mut leader, Conduct::Unconfirming);
            leader.member.step(Worker::Raft);
            leader.member.skip(freeze);
            for _ in 0..4 {
                leader.round(&Worker::ALL).await;
            }

            if freeze < election {
                assert!(request.is_finished(), "{path:?} did not use a recent confirmation");
                assert_eq!(request.await.unwrap(), Outcome::Alive, "{path:?}");
            } else if path == Path::Batch {
                assert_eq!(leader.done(request).await, Outcome::Retry);
            } else {
                assert!(!request.is_finished(), "{path:?} used an old confirmation");
                set_all(&mut leader, Conduct::Healthy);
                assert_eq!(leader.done(request).await, Outcome::Alive, "{path:?}");
            }
        }
    }
}

/// Otherwise the lease could expire during the wait.
#[tokio::test]
async fn permitted_renewal_extends_its_lease_before_it_waits() {
    let later = LeaseId(1);
    for path in RENEWALS {
        let mut leader = leader_with_lease().await;
        leader.apply(grant(later)).await;
        leader.round(&Worker::ALL).await;
        let node = leader.member.node();

        // The follower checks the permission of a forwarded renewal.
        if path != Path::ForwardedRenewal {
            let denied = tokio::spawn(path.call(node.clone(), |_| permit_if(false)));
            assert_eq!(leader.done(denied).await, path.refusal(Outcome::Denied));
        }
        assert_eq!(node.leases().by_expiry(), [LEASE, later], "{path:?}");

        asleep(path.call(node.clone(), permit)).await;
        assert_eq!(node.leases().by_expiry(), [later, LEASE], "{path:?}");
    }
}

#[tokio::test]
async fn response_reflects_a_grant_or_a_revocation_that_is_only_committed() {
    for path in PATHS {
        let mut leader = Leader::start(3).await;
        let node = leader.member.node();

        let request = begin_after(&mut leader, grant(LEASE), path.call(node.clone(), permit)).await;
        assert_eq!(leader.done(request).await, Outcome::Alive, "{path:?}");

        let lease_revoke = Some(LeaseRevokeRequest { id: LEASE.get() });
        let revoke = InternalRaftRequest { lease_revoke, ..Default::default() };
        let request = begin_after(&mut leader, revoke, path.call(node, permit)).await;
        assert_eq!(leader.done(request).await, path.refusal(Outcome::NotFound), "{path:?}");
    }
}

/// A key stands for the entry that gives or takes the permission.
#[tokio::test]
async fn response_reflects_a_change_of_the_permission_that_is_only_committed() {
    for path in [Path::Renewal, Path::Batch, Path::TimeToLive] {
        let mut leader = leader_with_lease().await;
        let node = leader.member.node();

        let call = path.call(node.clone(), |view| permit_if(view.read.has_key(b"given")));
        let request = begin_after(&mut leader, put_request("given", ""), call).await;
        assert_eq!(leader.done(request).await, Outcome::Alive, "{path:?}");

        let call = path.call(node, |view| permit_if(!view.read.has_key(b"taken")));
        let request = begin_after(&mut leader, put_request("taken", ""), call).await;
        assert_eq!(leader.done(request).await, path.refusal(Outcome::Denied), "{path:?}");
    }
}

/// The next leader would give the lease only the checkpoint's TTL.
#[tokio::test]
async fn lease_is_reported_as_renewed_only_without_a_checkpoint() {
    for path in RENEWALS {
        let mut leader = leader_with_lease().await;
        let checkpoints = vec![LeaseCheckpoint { id: LEASE.get(), remaining_ttl: 2 }];
        let lease_checkpoint = Some(LeaseCheckpointRequest { checkpoints });
        leader.apply(InternalRaftRequest { lease_checkpoint, ..Default::default() }).await;

        let node = leader.member.node();
        let outcome = leader.done(tokio::spawn(path.call(node.clone(), permit))).await;
        let remaining = node.view().leases.lookup(LEASE).unwrap().remaining_ttl;
        let expected = if path == Path::Batch { (Outcome::Retry, 2) } else { (Outcome::Alive, 0) };
        assert_eq!((outcome, remaining), expected, "{path:?}");
    }
}

/// The follower's data may have the lease.
#[tokio::test]
async fn leader_with_disputed_data_reports_no_lease_as_missing_to_a_follower() {
    for path in [Path::ForwardedRenewal, Path::ForwardedTimeToLive] {
        let member = SteppedMember::start().await;
        assert_eq!(path.call(member.node(), permit).await, Outcome::NotFound, "{path:?}");

        member.node().outages().set(Outage::Superseded, true);
        assert_eq!(path.call(member.node(), permit).await, Outcome::Retry, "{path:?}");
    }
}

#[tokio::test]
async fn follower_checks_the_permission_again_after_the_leaders_time_to_live() {
    let follower = Follower::start(&options()).await;
    let node = follower.member.node();
    let found = LeaseTimeToLiveResponse { id: LEASE.get(), ttl: TTL, ..Default::default() };
    let response = LeaseInternalResponse { lease_time_to_live_response: Some(found.clone()) };
    follower.network.respond(node.cluster_id(), "/leases/internal", response.encode_to_vec());
    assert_eq!(node.leases().time_to_live(TIME_TO_LIVE, &permit).await, Ok(Some(found)));

    let is_permitted = AtomicBool::new(true);
    let permit_once = |_: &View| permit_if(is_permitted.swap(false, Ordering::Relaxed));
    let denied = node.leases().time_to_live(TIME_TO_LIVE, &permit_once).await;
    assert_eq!(denied, Err(EtcdError::PermissionDenied.into()));
}
