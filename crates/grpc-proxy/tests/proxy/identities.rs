//! Cached and coalesced data stays with the token that fetched it, while that token is valid.

use std::path::Path;

use client::messages::PermissionType;
use client::{Client, EtcdError, Options};
use harness::Cluster;
use harness::poll::until_async;
use proto::etcdserverpb::{AuthenticateRequest, WatchCreateRequest};

use crate::caching::cached;
use crate::process::{Proxy, wait_for_watchers};
use crate::support::{assert_fails, connect, events, options, start, write};
use crate::watches::{RawStream, key};

scenarios!(
    user_without_rights_gets_nothing_from_cache_or_watch,
    watch_with_an_invalid_token_is_not_joined_or_resumed,
);
go_scenarios!(user_without_rights_gets_nothing_from_cache_or_watch);

/// Enables auth, with a user `ann` that may read `k` and a user `bob` that may read nothing.
/// Returns a root client that bypasses the proxy.
async fn enable_auth(cluster: &Cluster, client: &Client) -> Client {
    for user in ["root", "ann", "bob"] {
        client.user_add(user, "secret").await.unwrap();
        client.role_add(user).await.unwrap();
        client.user_grant_role(user, user).await.unwrap();
    }
    client.role_grant_permission("ann", "k", PermissionType::Read).await.unwrap();
    client.auth_enable().await.unwrap();
    connect(cluster.endpoints()).user("root", "secret").await.unwrap()
}

async fn with_token(proxy: &Proxy, token: &str) -> Client {
    let options = Options { token: Some(token.to_owned()), ..options() };
    Client::connect([proxy.endpoint()]).options(options).await.unwrap()
}

/// A client that never renews its token.
async fn login(proxy: &Proxy, user: &str) -> Client {
    let request = AuthenticateRequest { name: user.to_owned(), password: "secret".to_owned() };
    let mut auth = client::grpc::etcdserverpb::auth_client::AuthClient::new(proxy.channel().await);
    with_token(proxy, &auth.authenticate(request).await.unwrap().into_inner().token).await
}

async fn assert_gets_nothing(client: &Client, refusal: EtcdError) {
    assert_fails(client.get("k").serializable().await, refusal);
    for start_revision in [0, 2] {
        let mut stream = RawStream::open(client.channel().await.unwrap(), false).await;
        let response = stream.create(WatchCreateRequest { start_revision, ..key("k") }).await;
        assert!(response.canceled && response.events.is_empty(), "{response:?}");
        assert!(response.cancel_reason.ends_with(refusal.text()), "{response:?}");
    }
}

async fn user_without_rights_gets_nothing_from_cache_or_watch(program: &Path) {
    let (cluster, direct) = start(program, 1, &[]).await;
    let proxy = Proxy::start(&cluster.endpoints(), &[]).await;
    let anonymous = proxy.client().await;
    let _from_before_auth = anonymous.watch("k").await.unwrap();
    write(&direct, "k=1").await;
    cached(&proxy, &anonymous, "k").await;
    let root = enable_auth(&cluster, &anonymous).await;
    assert_gets_nothing(&anonymous, EtcdError::UserEmpty).await;

    let (ann, bob) = (login(&proxy, "ann").await, login(&proxy, "bob").await);
    let mut watch = ann.watch("k").start_revision(2).await.unwrap();
    assert_eq!(events(&mut watch, 1).await, "+k=1");
    assert_eq!(cached(&proxy, &ann, "k").await, "k=1");
    assert_gets_nothing(&bob, EtcdError::PermissionDenied).await;
    assert_gets_nothing(&anonymous, EtcdError::UserEmpty).await;
    for token in ["unknown".to_owned(), "long".repeat(40 << 10)] {
        assert_gets_nothing(&with_token(&proxy, &token).await, EtcdError::InvalidAuthToken).await;
    }
    wait_for_watchers(&cluster, 2).await;
    until_async("a healthy proxy", async || proxy.get("/proxy/health").status == 200).await;

    // The proxy does not see this request.
    cached(&proxy, &ann, "k").await;
    root.role_revoke_permission("ann", "k").await.unwrap();
    assert_gets_nothing(&ann, EtcdError::PermissionDenied).await;
}

async fn watch_with_an_invalid_token_is_not_joined_or_resumed(program: &Path) {
    let (mut cluster, direct) = start(program, 1, &[]).await;
    let proxy = Proxy::start(&cluster.endpoints(), &[]).await;
    let root = enable_auth(&cluster, &direct).await;
    let ann = login(&proxy, "ann").await;
    let renewing = connect(vec![proxy.endpoint()]).user("ann", "secret").await.unwrap();
    let mut resumed = renewing.watch("k").await.unwrap();
    let mut stream = RawStream::open(ann.channel().await.unwrap(), false).await;
    stream.create(key("k")).await;
    wait_for_watchers(&cluster, 2).await;
    cached(&proxy, &ann, "k").await;
    // Setting a password invalidates the user's tokens, as their expiry does.
    root.user_change_password("ann", "secret").await.unwrap();
    assert_gets_nothing(&ann, EtcdError::InvalidAuthToken).await;

    cluster.member(0).kill().unwrap();
    cluster.member(0).start().unwrap();
    write(&connect(cluster.endpoints()).user("root", "secret").await.unwrap(), "k=1").await;
    assert_eq!(stream.responses.message().await.unwrap_err().code(), tonic::Code::Unavailable);
    assert_eq!(events(&mut resumed, 1).await, "+k=1");
}
