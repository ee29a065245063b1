//! Tokens on a member whose apply is lagging. The test steps the workers.

use std::time::Duration;

use node::stepped::Worker;
use proto::etcdserverpb as pb;
use proto::etcdserverpb::InternalRaftRequest;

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
