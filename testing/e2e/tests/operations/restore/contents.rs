//! What a restore must reproduce, as read from a running member.

use client::{Client, Config, Error, Keys, User};
use harness::poll;
use proto::authpb::Permission;
use proto::mvccpb::KeyValue;
use std::time::Duration;

/// A request to a member that was killed, or that has lost its leader, is repeated after this long.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(5);
pub const PASSWORD: &str = "secret";

/// Connects as `root`.
pub async fn connect(endpoints: Vec<String>) -> Client {
    let user = Some(User { name: "root".to_owned(), password: PASSWORD.to_owned() });
    let config = Config { endpoints, options: e2e::dial_options(), user };
    let connected =
        poll::until_async("root logs in", async || config.clone().connect().sticky().await);
    connected.await.with_timeout(ATTEMPT_TIMEOUT)
}

/// Waits until a member without authentication has applied all that is committed.
pub async fn linearize(endpoint: &str) {
    let client = e2e::connect(vec![endpoint.to_owned()]).await;
    poll::until_async("a linearizable read", async || client.get("key").await).await;
}

/// The state that has no revisions.
#[derive(Clone, PartialEq, Debug)]
pub struct Unversioned {
    leases: Vec<i64>,
    auth_revision: u64,
    users: Vec<(String, Vec<String>)>,
    roles: Vec<(String, Vec<Permission>)>,
}

impl Unversioned {
    /// Reads through a client of one member.
    pub async fn read(client: &Client) -> Result<Self, Error> {
        // The member lists its leases without a read index.
        client.get("key").await?;
        let mut leases: Vec<_> = client.lease_list().await?.leases.iter().map(|it| it.id).collect();
        leases.sort_unstable();
        let (mut users, mut roles) = (Vec::new(), Vec::new());
        for user in client.user_list().await?.users {
            users.push((user.clone(), client.user_get(&user).await?.roles));
        }
        for role in client.role_list().await?.roles {
            roles.push((role.clone(), client.role_get(&role).await?.perm));
        }
        Ok(Self { leases, auth_revision: client.auth_status().await?.auth_revision, users, roles })
    }
}

/// The state at one revision.
#[derive(Clone, PartialEq, Debug)]
pub struct Contents {
    pub revision: i64,
    keys: Vec<KeyValue>,
    /// `HashKV` and its compact revision, which cover the history.
    history: (u32, i64),
    pub unversioned: Unversioned,
}

impl Contents {
    /// Reads the keys at `revision`, or the newest for 0, and the rest as it is now.
    pub async fn read(client: &Client, revision: i64) -> Result<Self, Error> {
        let unversioned = Unversioned::read(client).await?;
        let range = client.get(Keys::prefix("load/")).revision(revision).await?;
        let revision = if revision == 0 { range.header.unwrap().revision } else { revision };
        let hash = client.hash_kv(&client.endpoints()[0], revision).await?;
        let history = (hash.hash, hash.compact_revision);
        Ok(Self { revision, keys: range.kvs, history, unversioned })
    }

    /// Reads the newest state of a member.
    pub async fn of(endpoint: String) -> Self {
        let client = connect(vec![endpoint]).await;
        poll::until_async("the member's contents", async || Self::read(&client, 0).await).await
    }
}
