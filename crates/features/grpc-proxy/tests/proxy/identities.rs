//! Cached and coalesced data stays with the token that fetched it, while that token is valid.

use std::path::Path;

use client::messages::PermissionType;
use client::{Client, EtcdError, Keys, Options};
use futures_util::future::join_all;
use harness::poll::until_async;
use harness::{Cluster, Folder};
use proto::etcdserverpb::{AuthenticateRequest, LeaseKeepAliveRequest, WatchCreateRequest};

use crate::caching::cached;
use crate::process::{Proxy, member_metric, wait_for_watchers};
use crate::support::{assert_fails, connect, events, options, start, write};
use crate::watches::{RawStream, key};

scenarios!(
    user_without_rights_gets_nothing_from_cache_or_watch,
    watch_with_an_invalid_token_is_not_joined_or_resumed,
    cache_and_watch_need_the_whole_range_even_without_a_leader,
    renewals_are_shared_only_within_a_token,
    keep_alive_stream_outlives_its_jwt,
    only_the_watcher_that_loses_its_permission_pauses,
    pause_continues_on_another_member,
);
go_scenarios!(user_without_rights_gets_nothing_from_cache_or_watch);

/// Enables auth, with a user `ann` that may read `k` and a user `bob` that may read nothing.
/// Returns a root client that bypasses the proxy.
pub async fn enable_auth(cluster: &Cluster, client: &Client) -> Client {
    for user in ["root", "ann", "bob"] {
        client.user_add(user, "secret").await.unwrap();
        client.role_add(user).await.unwrap();
        client.user_grant_role(user, user).await.unwrap();
    }
    client.role_grant_permission("ann", "k", PermissionType::Read).await.unwrap();
    client.auth_enable().await.unwrap();
    connect(cluster.endpoints()).user("root", "secret").await.unwrap()
}

pub async fn with_token(proxy: &Proxy, token: &str) -> Client {
    let options = Options { token: Some(token.to_owned()), ..options() };
    Client::connect([proxy.endpoint()]).options(options).await.unwrap()
}

/// A client that never renews its token.
async fn login(proxy: &Proxy, user: &str) -> Client {
    with_token(proxy, &token_of(proxy, user).await).await
}

pub async fn token_of(proxy: &Proxy, user: &str) -> String {
    let request = AuthenticateRequest { name: user.to_owned(), password: "secret".to_owned() };
    let mut auth = client::grpc::etcdserverpb::auth_client::AuthClient::new(proxy.channel().await);
    auth.authenticate(request).await.unwrap().into_inner().token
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
    // Only Go keeps the anonymous watch.
    let is_go = !program.starts_with(harness::oxetcd().unwrap());
    wait_for_watchers(&cluster, if is_go { 2 } else { 1 }).await;
    until_async("a healthy proxy", async || proxy.get("/proxy/health").status == 200).await;

    // The proxy does not see this request.
    cached(&proxy, &ann, "k").await;
    root.role_revoke_permission("ann", "k").await.unwrap();
    assert_gets_nothing(&ann, EtcdError::PermissionDenied).await;
}

async fn cache_and_watch_need_the_whole_range_even_without_a_leader(program: &Path) {
    let (mut cluster, direct) = start(program, 2, &[]).await;
    let proxy = Proxy::start(&cluster.endpoints()[..1], &[]).await;
    let root = enable_auth(&cluster, &direct).await;
    root.role_grant_permission("ann", Keys::prefix("k"), PermissionType::Read).await.unwrap();
    let ann = login(&proxy, "ann").await;
    cached(&proxy, &ann, Keys::prefix("k")).await;

    // The proxy does not see this request, which leaves only the first key of the range.
    let member = connect(cluster.endpoints()[..1].to_vec()).user("root", "secret").await.unwrap();
    member.role_revoke_permission("ann", Keys::prefix("k")).await.unwrap();
    assert_fails(ann.get(Keys::prefix("k")).serializable().await, EtcdError::PermissionDenied);

    let mut stream = RawStream::open(ann.channel().await.unwrap(), false).await;
    let mut assert_only_key_is_watched = async || {
        assert!(!stream.create(key("k")).await.canceled);
        let refusal = stream.create(WatchCreateRequest { range_end: "l".into(), ..key("k") }).await;
        assert!(refusal.cancel_reason.ends_with(EtcdError::PermissionDenied.text()), "{refusal:?}");
    };
    assert_only_key_is_watched().await;

    cluster.member(1).kill().unwrap();
    let has_leader = || member_metric(&cluster, "etcd_server_has_leader ")[0] == 1;
    until_async("the leader is lost", async || !has_leader()).await;
    assert_only_key_is_watched().await;
}

async fn renewals_are_shared_only_within_a_token(program: &Path) {
    let (cluster, direct) = start(program, 1, &[]).await;
    let proxy = Proxy::start(&cluster.endpoints(), &[]).await;
    let id = direct.lease_grant(3600).await.unwrap().id;
    direct.put("k", "leased").lease(id).await.unwrap();
    enable_auth(&cluster, &direct).await;
    let root = login(&proxy, "root").await;
    let bob = login(&proxy, "bob").await;

    join_all((0..10).map(async |_| {
        let (of_root, of_bob) =
            tokio::join!(root.lease_keep_alive_once(id), bob.lease_keep_alive_once(id));
        assert_eq!(of_root.unwrap().ttl, 3600);
        assert_fails(of_bob, EtcdError::PermissionDenied);
    }))
    .await;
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

async fn only_the_watcher_that_loses_its_permission_pauses(program: &Path) {
    let (cluster, direct) = start(program, 1, &[]).await;
    let proxy = Proxy::start(&cluster.endpoints(), &[]).await;
    let root = enable_auth(&cluster, &direct).await;
    root.role_grant_permission("ann", "other", PermissionType::Read).await.unwrap();
    let ann = login(&proxy, "ann").await;
    let mut stream = RawStream::open(ann.channel().await.unwrap(), false).await;
    let (lost, kept) = (stream.create(key("k")).await, stream.create(key("other")).await);
    wait_for_watchers(&cluster, 2).await;

    root.role_revoke_permission("ann", "k").await.unwrap();
    write(&root, "k=1").await;
    write(&root, "other=1").await;
    let mut next = async || {
        let response = stream.next().await;
        (response.watch_id, response.events.len())
    };
    assert_eq!(next().await, (kept.watch_id, 1));
    root.role_grant_permission("ann", "k", PermissionType::Read).await.unwrap();
    assert_eq!(next().await, (lost.watch_id, 1));

    root.user_delete("ann").await.unwrap();
    for _ in 0..2 {
        assert_eq!(stream.next().await.cancel_reason, EtcdError::PermissionDenied.text());
    }
    assert_eq!(stream.responses.message().await.unwrap_err().code(), tonic::Code::Unavailable);
}

async fn pause_continues_on_another_member(program: &Path) {
    let (mut cluster, direct) = start(program, 3, &[]).await;
    let proxy = Proxy::start(&cluster.endpoints(), &[]).await;
    let root = enable_auth(&cluster, &direct).await;
    let ann = login(&proxy, "ann").await;
    let mut stream = RawStream::open(ann.channel().await.unwrap(), false).await;
    stream.create(key("k")).await;
    let serving = wait_for_watchers(&cluster, 1).await.iter().position(|it| *it == 1).unwrap();
    root.role_revoke_permission("ann", "k").await.unwrap();
    write(&root, "k=1").await;
    // A login returns once its member has applied all earlier entries.
    for endpoint in cluster.endpoints() {
        connect(vec![endpoint]).user("root", "secret").await.unwrap();
    }

    cluster.member(serving).kill().unwrap();
    let responses = r#"grpc_server_msg_sent_total{grpc_method="Watch""#;
    let count = || member_metric(&cluster, responses).iter().sum::<u64>();
    let before = count();
    until_async("the watch is refused repeatedly", async || count() >= before + 2).await;
    let grant = async || root.role_grant_permission("ann", "k", PermissionType::Read).await;
    until_async("the permission returns", grant).await;
    assert_eq!(stream.next().await.events.len(), 1);
}

async fn keep_alive_stream_outlives_its_jwt(program: &Path) {
    let folder = Folder::new("jwt").unwrap();
    let secret = folder.path().join("secret");
    std::fs::write(&secret, [7; 32]).unwrap();
    let flag = format!("--auth-token=jwt,sign-method=HS256,priv-key={},ttl=1h", secret.display());
    let (cluster, direct) = start(program, 1, &[&flag]).await;
    let id = direct.lease_grant(3600).await.unwrap().id;
    direct.put("k", "leased").lease(id).await.unwrap();
    let root = enable_auth(&cluster, &direct).await;
    root.role_grant_permission("ann", "k", PermissionType::Write).await.unwrap();
    let proxy = Proxy::start(&cluster.endpoints(), &[]).await;
    let token = token_of(&proxy, "ann").await;
    let open = async || {
        let (requests, queued) = tokio::sync::mpsc::channel(1);
        requests.try_send(LeaseKeepAliveRequest { id }).unwrap();
        let queued = tokio_stream::wrappers::ReceiverStream::new(queued);
        let mut request = tonic::Request::new(queued);
        request.metadata_mut().insert("token", token.parse().unwrap());
        let channel = proxy.channel().await;
        let mut leases = client::grpc::etcdserverpb::lease_client::LeaseClient::new(channel);
        let mut responses = leases.lease_keep_alive(request).await?.into_inner();
        responses.message().await.map(|_| (requests, responses))
    };
    let (requests, mut responses) = open().await.unwrap();

    root.user_add("carol", "secret").await.unwrap();
    requests.try_send(LeaseKeepAliveRequest { id }).unwrap();
    assert_eq!(responses.message().await.unwrap().unwrap().ttl, 3600);
    assert_eq!(open().await.err().unwrap().message(), EtcdError::AuthOldRevision.text());

    root.role_revoke_permission("ann", "k").await.unwrap();
    requests.try_send(LeaseKeepAliveRequest { id }).unwrap();
    let refusal = responses.message().await.unwrap_err();
    assert_eq!(refusal.message(), EtcdError::PermissionDenied.text());
}
