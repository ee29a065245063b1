//! Tokens on a member whose apply is lagging. The test steps the workers.

use std::time::Duration;

use env::Disk as _;
use node::Options;
use node::stepped::Worker;
use proto::etcdserverpb as pb;
use proto::etcdserverpb::InternalRaftRequest;
use proto::raftpb::MessageType;
use simenv::SimDisk;

use crate::support::follower::{Follower, options};
use crate::support::stepped::{COMMITTING, SteppedMember};

/// The requests that create a root user and enable authentication.
pub fn enabling() -> [InternalRaftRequest; 4] {
    let root = || "root".to_owned();
    let user =
        pb::AuthUserAddRequest { name: root(), hashed_password: root(), ..Default::default() };
    let grant = pb::AuthUserGrantRoleRequest { user: root(), role: root() };
    [
        InternalRaftRequest { auth_user_add: Some(user), ..Default::default() },
        InternalRaftRequest {
            auth_role_add: Some(pb::AuthRoleAddRequest { name: root() }),
            ..Default::default()
        },
        InternalRaftRequest { auth_user_grant_role: Some(grant), ..Default::default() },
        InternalRaftRequest { auth_enable: Some(pb::AuthEnableRequest {}), ..Default::default() },
    ]
}

/// A member with authentication on.
async fn with_users() -> SteppedMember {
    let mut member = SteppedMember::start().await;
    for request in enabling() {
        let proposed = member.propose(request);
        member.done(proposed).await.unwrap();
    }
    member
}

#[tokio::test]
async fn token_lookup_waits_until_its_login_is_applied() {
    let mut member = with_users().await;
    let node = member.node();
    let before = node.view().index;
    let login = pb::InternalAuthenticateRequest {
        name: "root".to_owned(),
        simple_token: "letters".to_owned(),
        ..Default::default()
    };
    let login =
        member.propose(InternalRaftRequest { authenticate: Some(login), ..Default::default() });
    while node.raft().committed == before {
        member.work(&[Worker::Raft, Worker::Log]).await;
    }
    let found =
        tokio::spawn(async move { node.tokens().identify(&format!("letters.{before}")).await });
    let end = member.now() + Duration::from_secs(5);
    while member.now() < end {
        member.work(&COMMITTING).await;
    }
    assert!(!found.is_finished(), "it is refused before the login is applied");
    assert_eq!(member.done(found).await.unwrap().user, "root");
    member.done(login).await.unwrap();
}

#[tokio::test]
async fn token_with_an_uncommitted_index_is_rejected_quickly() {
    let mut member = with_users().await;
    for ahead in [10, 1_000_000] {
        let (node, start) = (member.node(), member.now());
        let token = format!("letters.{}", node.view().index.get() + ahead);
        let found = tokio::spawn(async move { node.tokens().identify(&token).await });
        assert_eq!(member.done(found).await, Err(auth::Error::InvalidAuthToken));
        assert!(member.now().since(start) < Duration::from_secs(2));
    }
}

/// The local state may still have a permission that the user had lost before the login.
#[tokio::test]
async fn jwt_of_a_later_auth_revision_waits_for_a_read_index() {
    let disk = SimDisk::new();
    disk.open("/key".as_ref(), env::OpenMode::Create).unwrap().write_at(b"secret", 0).unwrap();
    let auth_token = "jwt,sign-method=HS256,priv-key=/key".to_owned();
    let mut follower = Follower::open(disk, &Options { auth_token, ..options() }).await.unwrap();
    follower.receive(follower.message(MessageType::Heartbeat));

    for ahead in [0, 1] {
        let node = follower.member.node();
        let revision = node.view().auth.revision() + ahead;
        let login = auth::Login { user: "user".to_owned(), revision, simple_token: String::new() };
        let token = node.tokens().issue_token(login).await.unwrap();

        let found = tokio::spawn(async move { node.tokens().identify(&token).await });
        follower.member.settle().await;
        assert_eq!(found.is_finished(), ahead == 0);
    }
}
