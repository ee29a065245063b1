//! The console of `--enable-ui`: over plain HTTP requests, and in headless Chromium.

mod browser;
mod cluster;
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

/// A length-delimited protobuf field of less than 16 KiB.
fn field(number: u8, content: impl AsRef<[u8]>) -> Vec<u8> {
    let length = content.as_ref().len();
    [&[number << 3 | 2, length as u8 | 0x80, (length >> 7) as u8], content.as_ref()].concat()
}

fn pair(number: u8, first: &str, second: &str) -> Vec<u8> {
    field(number, [field(1, first), field(2, second)].concat())
}

/// A Kubernetes object named `web`, as the API server stores it. `rest` follows the metadata.
fn object(kind: &str, rest: &[u8]) -> Vec<u8> {
    let created = field(8, b"\x08\x80\xa4\xa7\xda\x06");
    let metadata = [field(1, "web"), field(3, "default"), created, pair(11, "app", "web")];
    let body = [&field(1, metadata.concat()), rest].concat();
    [b"k8s\0".to_vec(), pair(1, "v1", kind), field(2, body)].concat()
}

pub fn pod(image: &str) -> Vec<u8> {
    object("Pod", &field(2, [pair(2, "server", image), field(3, "Always")].concat()))
}

pub fn secret(password: &str) -> Vec<u8> {
    object("Secret", &[pair(2, "password", password), field(3, "Opaque")].concat())
}
