//! A stream or a token that outlives its user's permission gets no further data.

use harness::Folder;
use proto::error::Error as EtcdError;
use proto::etcdserverpb as pb;
use service::{Caller, Service};

use crate::auth::{enable_auth, login, with_users};
use crate::fixture::{TestMember, chunks, range, refusal};
use crate::tenants::caller;

/// What root does to `ann` while she is logged in.
#[derive(Clone, Copy, Debug)]
enum Edit {
    AddUnrelatedRole,
    RevokeRole,
    ChangePassword,
    DeleteUser,
}

async fn make(edit: Edit, member: &TestMember) {
    let root = caller("root");
    let name = "ann".to_owned();
    match edit {
        Edit::AddUnrelatedRole => {
            let request = pb::AuthRoleAddRequest { name: "unrelated".to_owned() };
            member.role_add(&root, request).await.unwrap();
        }
        Edit::RevokeRole => {
            let request = pb::AuthUserRevokeRoleRequest { name, role: "a".to_owned() };
            member.user_revoke_role(&root, request).await.unwrap();
        }
        Edit::ChangePassword => {
            let password = "changed-secret".to_owned();
            let request =
                pb::AuthUserChangePasswordRequest { name, password, ..Default::default() };
            member.user_change_password(&root, request).await.unwrap();
        }
        Edit::DeleteUser => {
            member.user_delete(&root, pb::AuthUserDeleteRequest { name }).await.unwrap();
        }
    }
}

async fn with_jwt(name: &str, folder: &Folder) -> TestMember {
    let key = folder.path().join("jwt.key");
    std::fs::write(&key, [b'k'; 32]).unwrap();
    let provider = format!("jwt,sign-method=HS256,priv-key={}", key.display());
    let change = |options: &mut node::Options| options.auth_token.clone_from(&provider);
    enable_auth(TestMember::with_options(name, &change).await).await
}

/// Makes an edit while `ann` streams a range and has a stream for renewals.
async fn assert_streams_get(member: TestMember, edit: Edit, expected: Option<EtcdError>) {
    let ann = login(&member, "ann").await;
    member.lease_grant(&ann, pb::LeaseGrantRequest { ttl: 3600, id: 7 }).await.unwrap();
    // More than the first chunk, which the stream reads ahead.
    for number in 0..16 {
        let key = format!("a{number}").into();
        member.put(&ann, pb::PutRequest { key, lease: 7, ..Default::default() }).await.unwrap();
    }
    let list = member.with_small_chunks().range_stream(&ann, range("a", "b")).await.unwrap();
    let renewals = ann.for_stream();
    member.check_stream(&renewals).unwrap();

    make(edit, &member).await;

    assert_eq!(refusal(chunks(list).await), expected, "{edit:?}");
    let renewed = member.lease_keep_alive(&renewals, pb::LeaseKeepAliveRequest { id: 7 }).await;
    assert_eq!(refusal(renewed), expected, "{edit:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn open_streams_have_the_current_permissions_of_their_user() {
    use EtcdError::{AuthOldRevision, InvalidAuthToken, PermissionDenied};

    let folder = Folder::new("streams").unwrap();
    for (edit, of_simple_token, of_jwt) in [
        (Edit::AddUnrelatedRole, None, None),
        (Edit::RevokeRole, Some(PermissionDenied), Some(PermissionDenied)),
        (Edit::ChangePassword, Some(InvalidAuthToken), Some(AuthOldRevision)),
        (Edit::DeleteUser, Some(InvalidAuthToken), Some(AuthOldRevision)),
    ] {
        assert_streams_get(with_users("streams").await, edit, of_simple_token).await;
        assert_streams_get(with_jwt("streams", &folder).await, edit, of_jwt).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn outdated_jwt_logs_no_stream_in() {
    let folder = Folder::new("outdated").unwrap();
    let member = with_jwt("outdated", &folder).await;
    let ann = login(&member, "ann").await;
    let outdated = Some(EtcdError::AuthOldRevision);

    make(Edit::ChangePassword, &member).await;
    let stream = ann.for_stream();
    member.check_stream(&stream).unwrap();
    assert_eq!(refusal(member.range(&stream, range("a", "")).await), outdated);
    assert!(stream.stream_login.unwrap().get().is_none());

    make(Edit::DeleteUser, &member).await;
    assert_eq!(refusal(member.status(&ann, pb::StatusRequest {}).await), outdated);
    assert_eq!(refusal(member.lease_grant(&ann, Default::default()).await), outdated);
}

#[tokio::test(flavor = "multi_thread")]
async fn only_root_gets_a_token_for_its_certificate() {
    let folder = Folder::new("inspect-token").unwrap();
    let member = with_jwt("inspect-token", &folder).await;
    assert_eq!(member.token_to_inspect(&caller("ann")).await, None);

    let root =
        Caller { token: member.token_to_inspect(&caller("root")).await, ..Caller::default() };
    assert_eq!(member.user(&root).await.unwrap().name.as_deref(), Some("root"));

    member.auth_disable(&root, pb::AuthDisableRequest {}).await.unwrap();
    assert_eq!(member.token_to_inspect(&caller("root")).await, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshot_stops_when_its_user_loses_the_root_role() {
    let member = with_users("snapshot-role").await;
    let root = caller("root");
    // More than the stream reads ahead.
    for key in ["a", "b"] {
        member.put_as(&root, key, &"v".repeat(900_000)).await.unwrap();
    }
    let grant = pb::AuthUserGrantRoleRequest { user: "ann".to_owned(), role: "root".to_owned() };
    member.user_grant_role(&root, grant).await.unwrap();
    let mut snapshot = member.snapshot(&caller("ann"), pb::SnapshotRequest {}).await.unwrap();
    let mut reply = snapshot.next().await.unwrap();
    assert!(reply.is_ok());

    let revoke = pb::AuthUserRevokeRoleRequest { name: "ann".to_owned(), role: "root".to_owned() };
    member.user_revoke_role(&root, revoke).await.unwrap();

    while reply.is_ok() {
        reply = snapshot.next().await.expect("an error before the end");
    }
    assert_eq!(refusal(reply), Some(EtcdError::PermissionDenied));
}

#[tokio::test(flavor = "multi_thread")]
async fn changed_password_replaces_the_old_one_and_neither_is_in_the_wal() {
    let member = TestMember::with_options("passwords", &|options| options.segment_bytes = 64 << 10);
    let member = enable_auth(member.await).await;
    make(Edit::ChangePassword, &member).await;
    let passwords = [("ann's", Some(EtcdError::AuthFailed)), ("changed-secret", None)];
    for (password, expected) in passwords {
        let request = pb::AuthenticateRequest { name: "ann".into(), password: password.into() };
        assert_eq!(refusal(member.authenticate(&caller(""), request).await), expected);
    }
    member.put_as(&caller("root"), "last-entry", "").await.unwrap();

    let segment = member.paths().wal.join("0000000000000000-0000000000000000.wal");
    let wal = String::from_utf8_lossy(&std::fs::read(segment).unwrap()).into_owned();
    assert!(wal.contains("last-entry"));
    for (password, _) in passwords {
        assert!(!wal.contains(password), "{password}");
    }
}
