//! Tests of authorization.

use proto::authpb::permission::Type;
use proto::authpb::{Permission, UserAddOptions};
use proto::error::{Code, Error as EtcdError};
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::request_op::Request::{RequestPut, RequestTxn};
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{self as pb, WatchCreateRequest, WatchRequest};
use proto::v3electionpb::LeaderRequest;
use proto::v3lockpb::LockRequest;
use service::{Caller, Service};

use crate::fixture::{TestMember, anonymous, chunks, range, refusal};

async fn add_user(member: &TestMember, name: &str, role: &str) {
    let add = pb::AuthUserAddRequest {
        name: name.to_owned(),
        password: format!("{name}'s"),
        options: Some(UserAddOptions { no_password: false }),
        ..Default::default()
    };
    member.user_add(&anonymous(), add).await.unwrap();
    member.role_add(&anonymous(), pb::AuthRoleAddRequest { name: role.to_owned() }).await.unwrap();
    let grant = pb::AuthUserGrantRoleRequest { user: name.to_owned(), role: role.to_owned() };
    member.user_grant_role(&anonymous(), grant).await.unwrap();
}

pub async fn login(member: &TestMember, name: &str) -> Caller {
    let request = pb::AuthenticateRequest { name: name.to_owned(), password: format!("{name}'s") };
    let token = member.authenticate(&anonymous(), request).await.unwrap().token;
    Caller { token: Some(token), ..Caller::default() }
}

pub async fn with_users(name: &str) -> TestMember {
    enable_auth(TestMember::start(name).await).await
}

/// Adds the users `root` and `ann`; `ann` may read and write the prefix `a`.
pub async fn enable_auth(member: TestMember) -> TestMember {
    add_user(&member, "root", "root").await;
    add_user(&member, "ann", "a").await;
    let perm =
        Permission { perm_type: Type::Readwrite.into(), key: "a".into(), range_end: "b".into() };
    let grant = pb::AuthRoleGrantPermissionRequest { name: "a".to_owned(), perm: Some(perm) };
    member.role_grant_permission(&anonymous(), grant).await.unwrap();
    member.auth_enable(&anonymous(), pb::AuthEnableRequest {}).await.unwrap();
    member
}

/// The member's raft commit index.
async fn raft_index(member: &TestMember, root: &Caller) -> u64 {
    member.status(root, pb::StatusRequest {}).await.unwrap().raft_index
}

/// Some etcd patch releases would execute such a transaction.
#[tokio::test(flavor = "multi_thread")]
async fn unauthorized_transaction_is_not_proposed() {
    let member = with_users("txn-rights").await;
    member.version_decided().await;
    let root = login(&member, "root").await;
    let perm = Permission { perm_type: Type::Write.into(), key: "w".into(), range_end: "".into() };
    let grant = pb::AuthRoleGrantPermissionRequest { name: "a".to_owned(), perm: Some(perm) };
    member.role_grant_permission(&root, grant).await.unwrap();
    let ann = login(&member, "ann").await;
    let grant = pb::LeaseGrantRequest { ttl: 600, id: 7 };
    member.lease_grant(&root, grant).await.unwrap();
    let put = |key: &str| pb::PutRequest { key: key.to_owned().into(), ..Default::default() };
    member.put(&root, pb::PutRequest { lease: 7, ..put("b") }).await.unwrap();
    let before = raft_index(&member, &root).await;

    let txn = |op| {
        let success = vec![pb::RequestOp { request: Some(op) }];
        pb::TxnRequest { success, ..Default::default() }
    };
    let denied = Some(EtcdError::PermissionDenied);
    for (op, expected) in [
        (RequestPut(pb::PutRequest { prev_kv: true, ..put("w") }), denied),
        (RequestPut(pb::PutRequest { lease: 7, ..put("w") }), denied),
        (RequestTxn(txn(RequestPut(put("b")))), denied),
        (RequestPut(put("w")), None),
    ] {
        assert_eq!(refusal(member.txn(&ann, txn(op)).await), expected);
        assert_eq!(raft_index(&member, &root).await > before, expected.is_none());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn reads_and_writes_require_key_permissions() {
    let member = with_users("permission").await;
    let (root, ann) = (login(&member, "root").await, login(&member, "ann").await);
    let denied = Some(EtcdError::PermissionDenied);
    assert_eq!(refusal(member.put_as(&ann, "a1", "").await), None);
    assert_eq!(refusal(member.put_as(&ann, "b1", "").await), denied);
    assert_eq!(refusal(member.put_as(&root, "b1", "").await), None);
    assert_eq!(refusal(member.put_as(&anonymous(), "a1", "").await), Some(EtcdError::UserEmpty));
    let invalid_token = Caller { token: Some("stranger".to_owned()), ..Caller::default() };
    assert_eq!(
        refusal(member.put_as(&invalid_token, "a1", "").await),
        Some(EtcdError::InvalidAuthToken)
    );

    for (caller, end, expected) in [
        (&ann, "b", None),
        (&ann, "c", denied),
        (&root, "c", None),
        (&anonymous(), "b", Some(EtcdError::UserEmpty)),
        (&invalid_token, "b", Some(EtcdError::InvalidAuthToken)),
    ] {
        assert_eq!(refusal(member.range(caller, range("a", end)).await), expected);
        let stream = member.range_stream(caller, range("a", end)).await;
        let streamed = match stream {
            Ok(stream) => refusal(chunks(stream).await),
            Err(refused) => refusal::<()>(Err(refused)),
        };
        assert_eq!(streamed, expected);
        let op = pb::request_op::Request::RequestRange(range("a", end));
        let success = vec![pb::RequestOp { request: Some(op) }];
        let txn = pb::TxnRequest { success, ..Default::default() };
        assert_eq!(refusal(member.txn(caller, txn).await), expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn unauthorized_watches_are_canceled_with_etcd_reasons() {
    let member = with_users("watch-permission").await;
    let ann = login(&member, "ann").await;
    let reason = async |caller: &Caller, key: &str| {
        let (requests, mut replies) = member.watch(caller).await.unwrap();
        let create = WatchCreateRequest { key: key.to_owned().into(), ..Default::default() };
        let union = RequestUnion::CreateRequest(create);
        requests.send(WatchRequest { request_union: Some(union) }).await;
        let response = replies.next().await.unwrap().unwrap();
        assert_eq!(response.canceled, response.watch_id == -1);
        response.cancel_reason
    };
    assert_eq!(reason(&ann, "a1").await, "");
    let denied = "rpc error: code = PermissionDenied desc = etcdserver: permission denied";
    assert_eq!(reason(&ann, "b").await, denied);
    let empty = "rpc error: code = InvalidArgument desc = etcdserver: user name is empty";
    assert_eq!(reason(&anonymous(), "a").await, empty);
    let invalid_token = Caller { token: Some("stranger".to_owned()), ..Caller::default() };
    let invalid = "rpc error: code = Unauthenticated desc = etcdserver: invalid auth token";
    assert_eq!(reason(&invalid_token, "a").await, invalid);
}

#[tokio::test(flavor = "multi_thread")]
async fn watch_needs_permission_for_its_whole_range() {
    let member = with_users("watch-range").await;
    let ann = login(&member, "ann").await;
    let (requests, mut replies) = member.watch(&ann).await.unwrap();

    for (end, is_denied) in [("", false), ("b", false), ("c", true), ("\0", true)] {
        let create =
            WatchCreateRequest { key: "a".into(), range_end: end.into(), ..Default::default() };
        let request_union = Some(RequestUnion::CreateRequest(create));
        requests.send(WatchRequest { request_union }).await;
        let reason = replies.next().await.unwrap().unwrap().cancel_reason;
        assert_eq!(reason.ends_with("permission denied"), is_denied, "{end:?}: {reason}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn admin_rpcs_require_root_and_status_rpcs_require_a_user() {
    let member = with_users("administration").await;
    let (root, ann) = (login(&member, "root").await, login(&member, "ann").await);
    let denied = Some(EtcdError::PermissionDenied);
    let no_user = Some(EtcdError::UserEmpty);

    for (caller, expected) in [(&root, None), (&ann, None), (&anonymous(), no_user)] {
        assert_eq!(refusal(member.status(caller, pb::StatusRequest {}).await), expected);
        let alarms = pb::AlarmRequest::default();
        assert_eq!(refusal(member.alarm(caller, alarms).await), expected);
        let members = pb::MemberListRequest { linearizable: true };
        assert_eq!(refusal(member.member_list(caller, members).await), expected);
    }
    for (caller, expected) in [(&root, None), (&ann, denied), (&anonymous(), no_user)] {
        let disarm =
            pb::AlarmRequest { action: AlarmAction::Deactivate.into(), ..Default::default() };
        assert_eq!(refusal(member.alarm(caller, disarm).await), expected);
        assert_eq!(refusal(member.hash(caller, pb::HashRequest {}).await), expected);
        let hash = pb::HashKvRequest { revision: 0 };
        assert_eq!(refusal(member.hash_kv(caller, hash).await), expected);
        assert_eq!(refusal(member.defragment(caller, pb::DefragmentRequest {}).await), expected);
        let snapshot = member.snapshot(caller, pb::SnapshotRequest {}).await.map(|_| ());
        assert_eq!(refusal(snapshot), expected);
        let list = pb::AuthUserListRequest {};
        assert_eq!(refusal(member.user_list(caller, list).await), expected);
    }
    // `AuthStatus` needs no token, but a token that is sent is always checked.
    let query = pb::AuthStatusRequest {};
    let invalid_token = Caller { token: Some("stranger".to_owned()), ..Caller::default() };
    let refused = refusal(member.auth_status(&invalid_token, query).await);
    assert_eq!(refused, Some(EtcdError::InvalidAuthToken));
    for caller in [&anonymous(), &ann] {
        let status = member.auth_status(caller, query).await.unwrap();
        assert!(status.enabled && status.auth_revision > 1);
    }
    let wrong = pb::AuthenticateRequest { name: "ann".to_owned(), password: "x".to_owned() };
    assert_eq!(
        refusal(member.authenticate(&anonymous(), wrong).await),
        Some(EtcdError::AuthFailed)
    );
    member.auth_disable(&root, pb::AuthDisableRequest {}).await.unwrap();
    assert_eq!(refusal(member.put_as(&anonymous(), "b", "").await), None);
}

#[tokio::test(flavor = "multi_thread")]
async fn recipe_rejects_an_invalid_token_with_code_unknown() {
    let member = with_users("recipe-token").await;
    let invalid_token = Caller { token: Some("stranger".to_owned()), ..Caller::default() };
    let lock = LockRequest { name: "l".into(), lease: 0 };
    let refused = member.lock(&invalid_token, lock).await.unwrap_err();
    let text = "etcdserver: invalid auth token";
    assert_eq!((refused.code, &*refused.message), (Code::Unknown, text));
    // `Observe` closes its stream without reporting the error.
    let observe = LeaderRequest { name: "e".into() };
    let mut replies = member.observe(&invalid_token, observe).await.unwrap();
    assert!(replies.next().await.is_none());
}

#[tokio::test(flavor = "multi_thread")]
async fn lease_access_requires_permission_on_its_keys() {
    let member = with_users("lease-permission").await;
    let (root, ann) = (login(&member, "root").await, login(&member, "ann").await);
    let grant = pb::LeaseGrantRequest { ttl: 60, id: 5 };
    assert_eq!(refusal(member.lease_grant(&anonymous(), grant).await), Some(EtcdError::UserEmpty));
    member.lease_grant(&root, grant).await.unwrap();
    let keep = pb::LeaseKeepAliveRequest { id: 5 };
    let query = pb::LeaseTimeToLiveRequest { id: 5, keys: true };
    assert_eq!(member.lease_keep_alive(&ann, keep).await.unwrap().ttl, 60);
    assert_eq!(member.lease_time_to_live(&ann, query).await.unwrap().granted_ttl, 60);
    let put = pb::PutRequest { key: "b".into(), lease: 5, ..Default::default() };
    member.put(&root, put).await.unwrap();
    let denied = Some(EtcdError::PermissionDenied);
    assert_eq!(refusal(member.lease_keep_alive(&ann, keep).await), denied);
    assert_eq!(refusal(member.lease_keep_alives(&ann, vec![keep; 2]).await.remove(0)), denied);
    assert_eq!(refusal(member.lease_time_to_live(&ann, query).await), denied);
    assert_eq!(refusal(member.lease_leases(&ann, pb::LeaseLeasesRequest {}).await), denied);
    let revoke = pb::LeaseRevokeRequest { id: 5 };
    assert_eq!(refusal(member.lease_revoke(&ann, revoke).await), denied);
    let response = member.lease_time_to_live(&root, query).await.unwrap();
    assert_eq!(response.keys, ["b"]);
    member.lease_revoke(&root, revoke).await.unwrap();
}

/// A raft entry with such a name crashes Go members.
#[tokio::test(flavor = "multi_thread")]
async fn overlong_user_or_role_name_is_not_proposed() {
    let member = TestMember::start("names").await;
    member.version_decided().await;
    let index =
        async || member.status(&anonymous(), pb::StatusRequest {}).await.unwrap().raft_index;
    let before = index().await;
    let name = "n".repeat(::auth::NAME_BYTES_MAX + 1);
    let user = pb::AuthUserAddRequest { name: name.clone(), ..Default::default() };
    let too_large = Some(EtcdError::RequestTooLarge);
    assert_eq!(refusal(member.user_add(&anonymous(), user).await), too_large);
    let role = pb::AuthRoleAddRequest { name };
    assert_eq!(refusal(member.role_add(&anonymous(), role).await), too_large);
    assert_eq!(index().await, before);
}

#[tokio::test(flavor = "multi_thread")]
async fn console_reads_cover_only_what_the_user_may_read() {
    let member = with_users("console").await;
    let (root, ann) = (login(&member, "root").await, login(&member, "ann").await);
    for key in ["a/1", "a/2", "b/1"] {
        member.put_as(&root, key, "v").await.unwrap();
    }
    let list = async |caller: &Caller| member.children(caller, "".into(), "".into(), 9).await;
    assert_eq!(list(&root).await.unwrap().keys, 3);
    let page = list(&ann).await.unwrap();
    assert_eq!((page.keys, page.children.len(), page.children[0].bytes), (2, 1, 2));
    assert_eq!(refusal(list(&anonymous()).await), Some(EtcdError::UserEmpty));

    assert_eq!(member.key_history(&ann, "a/1".into(), 0, 9).await.unwrap().revisions.len(), 1);
    let denied = Some(EtcdError::PermissionDenied);
    assert_eq!(refusal(member.key_history(&ann, "b/1".into(), 0, 9).await), denied);
    assert!(member.key_record(&ann, "a/1".into(), 0).await.unwrap().is_some());
    assert_eq!(refusal(member.key_record(&ann, "b/1".into(), 0).await), denied);
    assert_eq!(refusal(member.samples(&ann).await), denied);

    let user = member.user(&ann).await.unwrap();
    assert_eq!((user.name.as_deref(), user.is_root), (Some("ann"), false));
    assert!(member.user(&root).await.unwrap().is_root);
    let unknown = Caller { common_name: Some("unknown".into()), ..anonymous() };
    assert_eq!(refusal(member.user(&unknown).await), denied);
}
