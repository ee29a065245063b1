//! The permissions of lease requests that a follower forwards. The leader does not know the client,
//! and checks nothing. The test plays the leader.

use std::sync::{Arc, Mutex};

use env::Monotonic;
use harness::poll::{DEADLINE, until_async};
use node::Node;
use peer_api::{
    Alone, Database, Identity, Incoming, Network, PeerRequest, PeerResponse, Peers, ResolveFuture,
    ResponseFuture,
};
use prost::Message as _;
use proto::error::Error as EtcdError;
use proto::etcdserverpb::{self as pb, InternalRaftRequest};
use proto::leasepb::LeaseInternalResponse;
use proto::raftpb::{Entry, Message, MessageType};
use proto::version::Version;
use service::Service;
use types::{MemberId, locked};

use crate::auth::enable_auth;
use crate::every_rpc::lose_quorum;
use crate::fixture::{TestMember, anonymous, refusal};
use crate::tenants::caller;

const LEASE: i64 = 7;
const TTL: i64 = 3600;
const DENIED: Option<EtcdError> = Some(EtcdError::PermissionDenied);

#[derive(Clone, Default)]
struct PlayedLeader(Arc<Mutex<LeaderState>>);

#[derive(Default)]
struct LeaderState {
    follower: Option<Node>,
    /// The keys of the lease on the leader.
    keys: Vec<bytes::Bytes>,
    /// A committed entry that the follower gets only with its next read index.
    withheld: Option<InternalRaftRequest>,
    /// The number of lease requests that have arrived.
    forwarded: usize,
}

impl Network for PlayedLeader {
    fn request(&self, request: PeerRequest) -> ResponseFuture {
        let mut state = locked(&self.0);
        let body = match request.path.as_str() {
            "/leases" => {
                pb::LeaseKeepAliveResponse { header: None, id: LEASE, ttl: TTL }.encode_to_vec()
            }
            "/leases/internal" => {
                let keys = state.keys.clone();
                let found = pb::LeaseTimeToLiveResponse { id: LEASE, keys, ..Default::default() };
                LeaseInternalResponse { lease_time_to_live_response: Some(found) }.encode_to_vec()
            }
            _ => return Alone.request(request),
        };

        state.forwarded += 1;
        let response = PeerResponse { status: 200, body: body.into(), ..Default::default() };
        Box::pin(std::future::ready(Ok(response)))
    }

    fn resolve(&self, host: &str) -> ResolveFuture {
        Alone.resolve(host)
    }

    fn enter(&self, _: &Identity) -> Arc<dyn Peers> {
        Arc::new(self.clone())
    }
}

impl Peers for PlayedLeader {
    fn send(&self, messages: Vec<Message>) {
        for read in messages.into_iter().filter(|it| it.message_type == MessageType::ReadIndex) {
            let mut state = locked(&self.0);
            let node = state.follower.clone().unwrap();
            let withheld = state.withheld.take();
            drop(state);

            let term = node.term().get();
            let mut append = append(&node, read.to, term);
            if let Some(request) = withheld {
                append.commit += 1;
                let data = request.encode_to_vec().into();
                append.entries =
                    vec![Entry { term, index: append.commit, data, ..Entry::default() }];
            }
            let response = Message {
                message_type: MessageType::ReadIndexResp,
                index: append.commit,
                entries: read.entries,
                ..append.clone()
            };
            node.receive(Incoming::Message(Box::new(append)));
            node.receive(Incoming::Message(Box::new(response)));
        }
    }

    fn stop(&self) {
        locked(&self.0).follower = None;
    }

    fn active_since(&self, _: MemberId) -> Option<Monotonic> {
        None
    }

    fn send_snapshot(&self, _: Message, _: Database) {}
    fn add_peer(&self, _: MemberId, _: &[String]) {}
    fn update_peer(&self, _: MemberId, _: &[String]) {}
    fn remove_peer(&self, _: MemberId) {}
    fn set_advertised_version(&self, _: Version) {}
}

/// An empty append that commits the follower's whole log.
fn append(follower: &Node, leader: u64, term: u64) -> Message {
    let (log_term, index) = follower.raft().last;
    Message {
        message_type: MessageType::App,
        from: leader,
        to: follower.member_id().get(),
        term,
        log_term: log_term.get(),
        index: index.get(),
        commit: index.get(),
        ..Message::default()
    }
}

/// A follower whose lease has this key. `ann` may use the prefix `a`.
async fn follower_with(name: &str, key: &'static str) -> (TestMember, PlayedLeader) {
    let leader = PlayedLeader::default();
    locked(&leader.0).keys = vec![key.into()];
    let member = TestMember::on_network(name, Arc::new(leader.clone()), &|options| {
        // The follower needs no heartbeats during the test.
        options.election_ticks = 1000;
        options.settings.request_timeout = DEADLINE;
        options.settings.strict_reconfig_check = false;
    })
    .await;
    member.version_decided().await;

    member.lease_grant(&anonymous(), pb::LeaseGrantRequest { ttl: TTL, id: LEASE }).await.unwrap();
    let put = pb::PutRequest { key: key.into(), lease: LEASE, ..Default::default() };
    member.put(&anonymous(), put).await.unwrap();
    let member = enable_auth(member).await;

    let id = lose_quorum(&member).await;
    let node = member.node();
    locked(&leader.0).follower = Some(node.clone());
    node.receive(Incoming::Message(Box::new(append(node, id, node.term().get() + 1))));
    until_async("it follows", async || node.raft().leader == MemberId(id)).await;
    (member, leader)
}

async fn list_keys(member: &TestMember, user: &str) -> Option<EtcdError> {
    let request = pb::LeaseTimeToLiveRequest { id: LEASE, keys: true };
    refusal(member.lease_time_to_live(&caller(user), request).await)
}

#[tokio::test(flavor = "multi_thread")]
async fn follower_forwards_only_permitted_requests() {
    let (member, leader) = follower_with("forward-permitted", "k").await;
    let request = pb::LeaseKeepAliveRequest { id: LEASE };

    for (user, expected, forwarded) in [("ann", DENIED, 0), ("root", None, 4)] {
        assert_eq!(refusal(member.lease_keep_alive(&caller(user), request).await), expected);
        let batch = member.lease_keep_alives(&caller(user), vec![request; 2]).await;
        assert_eq!(Vec::from_iter(batch.into_iter().map(refusal)), [expected; 2]);
        assert_eq!(list_keys(&member, user).await, expected);
        assert_eq!(locked(&leader.0).forwarded, forwarded);
    }
}

/// The key may have left the lease again before the follower has caught up.
#[tokio::test(flavor = "multi_thread")]
async fn follower_checks_the_keys_that_only_the_leader_lists() {
    let (member, leader) = follower_with("forward-keys", "a").await;
    assert_eq!(list_keys(&member, "ann").await, None);

    locked(&leader.0).keys.push("k".into());
    assert_eq!(list_keys(&member, "ann").await, DENIED);
}

#[tokio::test(flavor = "multi_thread")]
async fn follower_catches_up_with_the_permissions_before_it_lists_keys() {
    let (member, leader) = follower_with("forward-lagging", "a").await;
    assert_eq!(list_keys(&member, "ann").await, None);

    let auth_revision = member.node().view().auth.revision();
    let header = pb::RequestHeader { id: 1, username: "root".to_owned(), auth_revision };
    let revoke = pb::AuthUserRevokeRoleRequest { name: "ann".to_owned(), role: "a".to_owned() };
    locked(&leader.0).withheld = Some(InternalRaftRequest {
        header: Some(header),
        auth_user_revoke_role: Some(revoke),
        ..Default::default()
    });
    assert_eq!(list_keys(&member, "ann").await, DENIED);
}
