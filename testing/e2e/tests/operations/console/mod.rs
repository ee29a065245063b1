//! The console of `--enable-ui`: over plain HTTP requests, and in headless Chromium.

mod browser;
mod requests;
mod webdriver;

use client::messages::PermissionType;
use client::{Client, Keys};
use e2e::Member;

/// The password of every user.
const PASSWORD: &str = "pass word&=ü";

fn member(name: &str, flags: &[&str]) -> Member {
    let program = harness::oxetcd().unwrap().join("etcd");
    Member::new(name, program, &[&["--enable-ui", "--bcrypt-cost=4"], flags].concat())
}

async fn connect(member: &Member) -> Client {
    e2e::connect(vec![member.endpoint()]).await
}

/// Stores four keys and enables auth. `user` may read `/app/mine/` and `/shared`, and may only
/// write `/app/theirs/`.
async fn enable_auth(client: &Client, user: &str) {
    for key in ["/app/mine/a", "/app/theirs/b", "/shared", "/vault/c"] {
        client.put(key, format!("value of {key}")).await.unwrap();
    }
    client.role_add("limited").await.unwrap();
    for (keys, access) in [
        (Keys::prefix("/app/mine/"), PermissionType::Read),
        (Keys::from("/shared"), PermissionType::Read),
        (Keys::prefix("/app/theirs/"), PermissionType::Write),
    ] {
        client.role_grant_permission("limited", keys, access).await.unwrap();
    }
    for (user, role) in [("root", "root"), (user, "limited")] {
        client.user_add(user, PASSWORD).await.unwrap();
        client.user_grant_role(user, role).await.unwrap();
    }
    client.auth_enable().await.unwrap();
}
