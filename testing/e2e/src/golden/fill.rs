//! Fills a running server with every kind of data that etcd 3.4 and later have.

use super::contents::{Contents, connect};
use crate::Api;
use proto::authpb::{Permission, UserAddOptions};
use proto::etcdserverpb::{
    AuthEnableRequest, AuthRoleAddRequest, AuthRoleGrantPermissionRequest, AuthUserAddRequest,
    AuthUserGrantRoleRequest, CompactionRequest, DeleteRangeRequest, LeaseGrantRequest, PutRequest,
    RequestOp, TxnRequest, request_op,
};

/// Writes keys, leases, and history before and after a compaction, enables auth, and returns the
/// contents. The user `alice` may only read the keys that start with `k`.
pub async fn fill(endpoint: &str) -> Contents {
    let api = Api::connect(endpoint, None).await;
    fill_keys(&api).await;
    fill_auth(&api).await;
    let api = connect(endpoint).await;
    api.put(b"as-root", b"1").await.unwrap();
    let newest = api.revision().await;
    let revisions: Vec<i64> = (31..=newest).collect();
    Contents::read(&api, &revisions).await
}

async fn fill_keys(api: &Api) {
    for i in 0..40_u8 {
        api.put(&[b'k', i % 7], &[i]).await.unwrap();
    }
    let mut kv = api.kv.clone();
    let delete = DeleteRangeRequest {
        key: vec![b'k', 2].into(),
        range_end: vec![b'k', 5].into(),
        ..DeleteRangeRequest::default()
    };
    kv.delete_range(delete).await.unwrap();
    let put = |key: &[u8], lease| PutRequest {
        key: key.to_vec().into(),
        value: "v".into(),
        lease,
        ..PutRequest::default()
    };
    for id in [1, i64::MAX] {
        api.lease.clone().lease_grant(LeaseGrantRequest { ttl: 10_000, id }).await.unwrap();
    }
    let success = [put(b"leased/a", 1), put(b"leased/b", i64::MAX), put(&[b'k', 3], 0)]
        .map(|put| RequestOp { request: Some(request_op::Request::RequestPut(put)) });
    let txn = TxnRequest { success: success.to_vec(), ..TxnRequest::default() };
    kv.txn(txn).await.unwrap();
    kv.compact(CompactionRequest { revision: 30, physical: true }).await.unwrap();
}

async fn fill_auth(api: &Api) {
    let mut auth = api.auth.clone();
    for role in ["root", "reader"] {
        auth.role_add(AuthRoleAddRequest { name: role.to_owned() }).await.unwrap();
    }
    let perm = Permission { perm_type: 0, key: "k".into(), range_end: "l".into() };
    let grant = AuthRoleGrantPermissionRequest { name: "reader".to_owned(), perm: Some(perm) };
    auth.role_grant_permission(grant).await.unwrap();
    for (user, password, role) in [("root", "rootpw", "root"), ("alice", "alicepw", "reader")] {
        let request = AuthUserAddRequest {
            name: user.to_owned(),
            password: password.to_owned(),
            options: Some(UserAddOptions::default()),
            ..AuthUserAddRequest::default()
        };
        auth.user_add(request).await.unwrap();
        let grant = AuthUserGrantRoleRequest { user: user.to_owned(), role: role.to_owned() };
        auth.user_grant_role(grant).await.unwrap();
    }
    auth.auth_enable(AuthEnableRequest {}).await.unwrap();
}
