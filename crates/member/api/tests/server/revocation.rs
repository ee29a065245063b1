//! Passwords, and the tokens and downloads of administrators. `lost_rights` has the table of losses.

use harness::Folder;
use proto::error::{Error as EtcdError, Status};
use proto::etcdserverpb as pb;
use service::{Caller, Replies, Service};

use crate::auth::{enable_auth, login, with_users};
use crate::fixture::{TestMember, chunks, range, refusal};
use crate::tenants::caller;

async fn with_jwt(name: &str, folder: &Folder) -> TestMember {
    let key = folder.path().join("jwt.key");
    std::fs::write(&key, [b'k'; 32]).unwrap();
    let provider = format!("jwt,sign-method=HS256,priv-key={}", key.display());
    let change = |options: &mut node::Options| options.auth_token.clone_from(&provider);
    enable_auth(TestMember::with_options(name, &change).await).await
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

async fn download(mut snapshot: Replies<pb::SnapshotResponse>) -> Result<(), Status> {
    while let Some(reply) = snapshot.next().await {
        reply?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn list_and_snapshot_from_before_auth_continue_only_for_a_permitted_certificate() {
    let member = TestMember::start("before-auth").await;
    // More than either stream reads ahead.
    for number in 0..10 {
        member.set(&format!("k{number}"), &"v".repeat(180_000)).await;
    }
    let mut opened = Vec::new();
    for (user, expected) in [
        ("root", None),
        ("ann", Some(EtcdError::PermissionDenied)),
        ("", Some(EtcdError::UserEmpty)),
    ] {
        let caller = caller(user);
        let list = member.with_small_chunks().range_stream(&caller, range("k", "l")).await;
        let snapshot = member.snapshot(&caller, pb::SnapshotRequest {}).await;
        opened.push((list.unwrap(), snapshot.unwrap(), expected));
    }

    let _member = enable_auth(member).await;

    for (list, snapshot, expected) in opened {
        assert_eq!(refusal(chunks(list).await), expected);
        assert_eq!(refusal(download(snapshot).await), expected);
    }
}

/// As after a restore, the key and the auth revision fit, but the stored password is another.
#[tokio::test(flavor = "multi_thread")]
async fn jwt_for_another_password_is_refused_to_a_call_and_logs_no_stream_in() {
    let folder = Folder::new("other-password").unwrap();
    let ann = login(&with_jwt("other-password-before", &folder).await, "ann").await;
    let member = with_jwt("other-password-after", &folder).await;
    let outdated = Some(EtcdError::AuthOldRevision);
    assert_eq!(refusal(member.range(&ann, range("a", "")).await), outdated);

    let stream = ann.for_stream();
    member.check_stream(&stream).unwrap();
    let renewed = member.lease_keep_alive(&stream, pb::LeaseKeepAliveRequest { id: 1 }).await;
    assert_eq!(refusal(renewed), outdated);
}

/// A renewal looks its token up again after it has waited.
#[tokio::test(flavor = "multi_thread")]
async fn bearer_token_is_accepted_by_the_first_check_and_by_later_ones() {
    let member = with_users("bearer").await;
    let token = login(&member, "ann").await.token.map(|token| format!("Bearer {token}"));
    let ann = Caller { token, ..Caller::default() };

    member.lease_grant(&ann, pb::LeaseGrantRequest { ttl: 3600, id: 1 }).await.unwrap();
    let renewed = member.lease_keep_alive(&ann, pb::LeaseKeepAliveRequest { id: 1 }).await;
    assert_eq!(renewed.unwrap().ttl, 3600);
}

#[tokio::test(flavor = "multi_thread")]
async fn changed_password_replaces_the_old_one_and_neither_is_in_the_wal() {
    let member = TestMember::with_options("passwords", &|options| options.segment_bytes = 64 << 10);
    let member = enable_auth(member.await).await;
    let change = pb::AuthUserChangePasswordRequest {
        name: "ann".into(),
        password: "changed-secret".into(),
        ..Default::default()
    };
    member.user_change_password(&caller("root"), change).await.unwrap();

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
