//! Permissions on a follower that has not applied the latest grant.

use e2e::Api;
use e2e::clusters::{started, wait_for_leader};
use e2e::gateway_client::{call, enable_auth, root_token};
use proto::authpb::{Permission, permission::Type};
use proto::etcdserverpb::AuthRoleGrantPermissionRequest;
use serde_json::json;

use super::running::oxetcd;

/// The follower gets each grant and its put at the same time, and may take either first.
const ROUNDS: usize = 10;

#[tokio::test(flavor = "multi_thread")]
async fn put_that_follows_its_grant_succeeds_through_a_lagging_follower() {
    let cluster = started(vec![oxetcd(); 3], &["--bcrypt-cost=4"]);
    let position = wait_for_leader(&cluster).await;
    let leader = &cluster.members()[position].endpoint();
    let follower = &cluster.members()[(position + 1) % 3];

    let user = json!({"name": "ann", "password": "pw"});
    call(leader, "/v3/auth/user/add", &user);
    call(leader, "/v3/auth/role/add", &json!({"name": "team"}));
    call(leader, "/v3/auth/user/grant", &json!({"user": "ann", "role": "team"}));
    enable_auth(leader, "pw");
    let mut root = Api::connect(leader, Some(root_token(leader, "pw"))).await;
    let login = call(&follower.endpoint(), "/v3/auth/authenticate", &user);
    let token = login["token"].as_str().map(str::to_owned);
    // The generated client does not retry, so no refusal is hidden.
    let ann = Api::connect(&follower.endpoint(), token).await;

    for round in 0..ROUNDS {
        let key = format!("key-{round}");
        let denied = ann.put(key.as_bytes(), b"").await.unwrap_err();
        assert_eq!(denied.message(), "etcdserver: permission denied");

        follower.pause().unwrap();
        let perm_type = Type::Write.into();
        let perm = Permission { perm_type, key: key.clone().into(), ..Permission::default() };
        let grant = AuthRoleGrantPermissionRequest { name: "team".to_owned(), perm: Some(perm) };
        root.auth.role_grant_permission(grant).await.unwrap();

        let resume = async { follower.resume().unwrap() };
        let (put, ()) = tokio::join!(ann.put(key.as_bytes(), b""), resume);
        put.unwrap();
    }
}
