//! Open streams and waiting calls, while users and roles change and tokens expire.

use client::Channel;
use e2e::gateway_client::{Exchange, base64, connect};
use harness::{Folder, poll};
use prost::Message;
use proto::etcdserverpb as pb;
use serde_json::json;
use tokio_tungstenite::tungstenite::{self, client::IntoClientRequest as _};

use super::grpc::{self, Stream};
use super::identity::NO_MESSAGE;
use super::running::{self, Running, login};

const KEEP_ALIVE: (&str, &str) = ("Lease/LeaseKeepAlive", r#"{"ID":1}"#);
const WATCH: (&str, &str) = ("Watch/Watch", r#"{"create_request":{"key":"app/leased"}}"#);
const ADD_USER: (&str, &str) = ("Auth/UserAdd", r#"{"name":"carol","password":"pw"}"#);
const DELETE_ALICE: (&str, &str) = ("Auth/UserDelete", r#"{"name":"alice"}"#);
const REVOKE_ROLE: (&str, &str) = ("Auth/UserRevokeRole", r#"{"name":"alice","role":"app"}"#);
const GRANT_ROLE: (&str, &str) = ("Auth/UserGrantRole", r#"{"user":"alice","role":"app"}"#);
const LOCK: (&str, &str) = ("Lock/Lock", r#"{"name":"app/q","lease":1}"#);
const WAIT_FOR_LOCK: (&str, &str) = ("Lock/Lock", r#"{"name":"app/q","lease":2}"#);
const OBSERVE: (&str, &str) = ("Election/Observe", r#"{"name":"app/q"}"#);
const PUT: (&str, &str) = ("KV/Put", r#"{"key":"app/leased","value":"new","lease":1}"#);
const DENIED: &str = "etcdserver: permission denied";
const OLD: &str = "revision of auth store is old";

/// A member with auth and the leases 1 and 2. The first has a key that `alice` may write.
struct Member {
    channel: Channel,
    running: Running,
}

impl Member {
    /// Tokens are JWTs with this TTL, or simple ones.
    async fn start(jwt_ttl: Option<&str>) -> Self {
        let folder = Folder::new("streams").unwrap();
        let secret = folder.path().join("secret");
        std::fs::write(&secret, [7; 32]).unwrap();
        let secret = secret.display();
        let flag = |ttl| format!("--auth-token=jwt,sign-method=HS256,priv-key={secret},ttl={ttl}");
        let running = Running::start(running::oxetcd(), jwt_ttl.map(flag).as_slice());
        let channel = running.channel().await;
        for call in [
            ("Lease/LeaseGrant", r#"{"ID":1,"TTL":3600}"#),
            ("Lease/LeaseGrant", r#"{"ID":2,"TTL":3600}"#),
            ("KV/Put", r#"{"key":"app/leased","lease":1}"#),
        ] {
            grpc::call(&channel, call, &[]).await.unwrap();
        }
        running::enable_auth(&channel).await;
        Self { channel, running }
    }

    async fn as_root(&self, call: (&str, &str)) -> bytes::Bytes {
        let token = login(&self.channel, "root").await.unwrap();
        grpc::call(&self.channel, call, &[("token", &token)]).await.unwrap()
    }

    /// Stores more below `app/` than the flow-control window and the server's queue hold.
    async fn fill(&self, token: &str) {
        let value = "v".repeat(100_000);
        for number in 0..160 {
            let put = format!(r#"{{"key":"app/{number}","value":"{value}"}}"#);
            self.open(token, ("KV/Put", &put)).await.unwrap();
        }
    }

    fn metric(&self, name: &str) -> f64 {
        let endpoint = format!("127.0.0.1:{}", self.running.client.number());
        e2e::gateway_client::metric(&endpoint, &format!("etcd_debugging_mvcc_{name} "))
    }

    async fn alice(&self) -> String {
        login(&self.channel, "alice").await.unwrap()
    }

    /// Opens a call and reads its first response.
    async fn open(&self, token: &str, call: (&str, &str)) -> Result<Stream, String> {
        let mut stream = Stream::open(&self.channel, call, &[("token", token)]).await?;
        stream.next().await.map(|_| stream)
    }

    async fn open_both(&self, token: &str) -> Result<[Stream; 2], String> {
        Ok([self.open(token, KEEP_ALIVE).await?, self.open(token, WATCH).await?])
    }
}

async fn assert_served([keep_alive, watch]: &mut [Stream; 2]) {
    assert_eq!([keep_alive.repeat().await, watch.repeat().await], [Ok(()), Ok(())]);
}

#[tokio::test]
async fn streams_survive_unrelated_changes_but_their_token_opens_no_more() {
    let member = Member::start(Some("1h")).await;
    let token = member.alice().await;
    let mut streams = member.open_both(&token).await.unwrap();
    member.as_root(ADD_USER).await;
    assert_served(&mut streams).await;
    for call in [KEEP_ALIVE, WATCH, ("KV/Range", r#"{"key":"app/key"}"#)] {
        assert!(member.open(&token, call).await.err().unwrap().ends_with(OLD), "{call:?}");
    }
}

#[tokio::test]
async fn streams_are_refused_once_their_user_loses_rights_password_or_account() {
    for (ttl, logged_out) in [(Some("1h"), OLD), (None, "invalid auth token")] {
        let member = Member::start(ttl).await;
        let new_password = r#"{"name":"alice","password":"canary-alice"}"#;
        for (change, refusal) in [
            (REVOKE_ROLE, "permission denied"),
            (("Auth/UserChangePassword", new_password), logged_out),
            (("Auth/UserDelete", r#"{"name":"alice"}"#), logged_out),
        ] {
            member.as_root(GRANT_ROLE).await;
            let mut streams = member.open_both(&member.alice().await).await.unwrap();
            // A stream without watchers outlives its user.
            streams[1].send(r#"{"cancel_request":{}}"#);
            assert_eq!(streams[1].next().await.unwrap_err(), "");
            member.as_root(change).await;
            for mut stream in streams {
                let error = stream.repeat().await.unwrap_err();
                assert!(error.ends_with(refusal), "{change:?}: {error}");
            }
        }
    }
}

#[tokio::test]
async fn streams_outlive_their_token() {
    let member = Member::start(Some("3s")).await;
    let (mut streams, token) = poll::until_async("the streams open in time", async || {
        let token = member.alice().await;
        Some((member.open_both(&token).await.ok()?, token))
    })
    .await;
    poll::until_async("the token expires", async || member.open(&token, WATCH).await.is_err())
        .await;
    poll::until_async("a user is added in time", async || {
        let token = login(&member.channel, "root").await?;
        member.open(&token, ADD_USER).await.map(drop)
    })
    .await;
    assert_served(&mut streams).await;
}

#[tokio::test]
async fn lock_waiter_and_observer_survive_unrelated_changes() {
    let member = Member::start(Some("1h")).await;
    let token = member.alice().await;
    member.as_root(LOCK).await;
    let mut observer = member.open(&token, OBSERVE).await.unwrap();
    let release = Box::pin(async {
        poll::until_async("the waiter is queued", async || {
            let response = member.as_root(("KV/Range", r#"{"key":"app/q/2"}"#)).await;
            pb::RangeResponse::decode(response).unwrap().count == 1
        })
        .await;
        member.as_root(ADD_USER).await;
        member.as_root(("Lock/Unlock", r#"{"key":"app/q/1"}"#)).await;
    });
    let lock = member.open(&token, WAIT_FOR_LOCK);
    let (locked, ()) = tokio::join!(lock, release);
    assert_eq!([locked.err(), observer.next().await.err()], [None, None]);
}

#[tokio::test]
async fn range_stream_survives_unrelated_changes() {
    let member = Member::start(None).await;
    let token = member.alice().await;
    member.fill(&token).await;
    let range = ("KV/RangeStream", r#"{"key":"app/","range_end":"app0"}"#);
    let mut stream = member.open(&token, range).await.unwrap();
    member.as_root(ADD_USER).await;
    loop {
        if let Err(end) = stream.next().await {
            break assert_eq!(end, NO_MESSAGE);
        }
    }
}

#[tokio::test]
async fn watch_and_observer_pause_with_any_loss_of_their_permission_and_end_with_their_user() {
    for change in [
        DELETE_ALICE,
        REVOKE_ROLE,
        ("Auth/RoleDelete", r#"{"role":"app"}"#),
        ("Auth/RoleRevokePermission", r#"{"role":"app","key":"app/","range_end":"app0"}"#),
        (
            "Auth/RoleGrantPermission",
            r#"{"name":"app","perm":{"permType":"WRITE","key":"app/","range_end":"app0"}}"#,
        ),
    ] {
        let member = Member::start((change == DELETE_ALICE).then_some("1h")).await;
        let (token, root) = (member.alice().await, login(&member.channel, "root").await.unwrap());
        member.as_root(LOCK).await;
        let mut observer = member.open(&token, OBSERVE).await.unwrap();
        let mut watch = member.open(&token, WATCH).await.unwrap();
        let mut unaffected = member.open(&root, WATCH).await.unwrap();
        for call in [PUT, change, ("KV/Put", r#"{"key":"app/q/1","value":"new"}"#), PUT] {
            member.as_root(call).await;
        }
        for _ in 0..2 {
            unaffected.next().await.unwrap();
        }
        if change != DELETE_ALICE {
            poll::until("both are paused", || member.metric("slow_watcher_total") == 2.0);
            member.as_root(DELETE_ALICE).await;
        }
        watch.next().await.expect("the event before the change");
        for what in ["the cancellation", "the stream's status"] {
            assert_eq!(watch.next().await.unwrap_err(), DENIED, "{what} after {change:?}");
        }
        assert_eq!(observer.next().await.unwrap_err(), NO_MESSAGE, "{change:?}");
    }
}

#[tokio::test]
async fn lock_waiter_and_observer_survive_a_role_edit() {
    let member = Member::start(None).await;
    let token = member.alice().await;
    member.as_root(LOCK).await;
    let mut observer = member.open(&token, OBSERVE).await.unwrap();
    let edit = Box::pin(async {
        poll::until_async("both watch", async || member.metric("watcher_total") == 2.0).await;
        for call in [REVOKE_ROLE, ("Lock/Unlock", r#"{"key":"app/q/1"}"#), GRANT_ROLE] {
            member.as_root(call).await;
        }
    });
    let (locked, ()) = tokio::join!(member.open(&token, WAIT_FOR_LOCK), edit);
    assert_eq!([locked.err(), observer.next().await.err()], [None, None]);
}

#[tokio::test]
async fn json_and_websocket_watches_end_with_their_user() {
    let member = Member::start(None).await;
    let endpoint = &format!("127.0.0.1:{}", member.running.client.number());
    let token = member.alice().await;
    let create = json!({"create_request": {"key": base64("app/leased")}}).to_string();
    let header = format!("Authorization: {token}");
    let mut http = Exchange::send(endpoint, "POST /v3/watch", &[&header], create.as_bytes());
    http.head();
    let mut request = format!("ws://{endpoint}/v3/watch").into_client_request().unwrap();
    request.headers_mut().insert("authorization", token.parse().unwrap());
    let (mut socket, _) = tungstenite::client(request, connect(endpoint)).unwrap();
    socket.send(create.into()).unwrap();
    let mut reasons = || {
        let message = serde_json::from_slice(&socket.read().unwrap().into_data()).unwrap();
        [http.json(), message].map(|mut it| it["result"]["cancel_reason"].take())
    };
    assert!(reasons().iter().all(serde_json::Value::is_null));
    member.as_root(DELETE_ALICE).await;
    member.as_root(PUT).await;
    assert_eq!(reasons(), [DENIED; 2]);
    let message = serde_json::from_slice(&socket.read().unwrap().into_data()).unwrap();
    assert_eq!([http.json(), message].map(|mut it| it["error"]["code"].take()), [14; 2]);
    assert_eq!(http.line(), None);
    assert!(socket.read().unwrap().is_close());
}

#[tokio::test]
async fn anonymous_watch_ends_when_auth_is_enabled() {
    let running = Running::start(running::oxetcd(), &[]);
    let member = Member { channel: running.channel().await, running };
    let mut watch = Stream::open(&member.channel, WATCH, &[]).await.unwrap();
    watch.next().await.unwrap();
    running::enable_auth(&member.channel).await;
    member.as_root(("KV/Put", r#"{"key":"app/leased"}"#)).await;
    assert_eq!(watch.next().await.unwrap_err(), "etcdserver: user name is empty");
    assert_eq!(watch.next().await.unwrap_err(), NO_MESSAGE, "that was no cancellation");
}

#[tokio::test]
async fn lagging_watch_continues_without_a_gap_if_its_permission_returns() {
    let member = Member::start(None).await;
    let token = member.alice().await;
    member.fill(&token).await;
    let all = r#"{"create_request":{"key":"app/","range_end":"app0","start_revision":4}}"#;
    let channel = member.running.channel().await;
    let mut watch =
        Stream::open(&channel, ("Watch/Watch", all), &[("token", &token)]).await.unwrap();
    watch.next().await.unwrap();
    member.as_root(REVOKE_ROLE).await;
    let last = pb::PutResponse::decode(member.as_root(PUT).await).unwrap().header.unwrap().revision;
    member.as_root(GRANT_ROLE).await;
    let mut revisions = Vec::new();
    while revisions.last() != Some(&last) {
        let events = pb::WatchResponse::decode(watch.next().await.unwrap()).unwrap().events;
        revisions.extend(events.iter().flat_map(|it| &it.kv).map(|kv| kv.mod_revision));
    }
    assert_eq!(revisions, Vec::from_iter(4..=last));
}

#[tokio::test]
async fn snapshot_download_ends_with_the_root_role() {
    let member = Member::start(None).await;
    member.as_root(("Auth/UserGrantRole", r#"{"user":"alice","role":"root"}"#)).await;
    let (token, channel) = (member.alice().await, member.running.channel().await);
    member.fill(&token).await;
    let call = ("Maintenance/Snapshot", "{}");
    let mut snapshot = Stream::open(&channel, call, &[("token", &token)]).await.unwrap();
    snapshot.next().await.unwrap();
    member.as_root(("Auth/UserRevokeRole", r#"{"name":"alice","role":"root"}"#)).await;
    loop {
        if let Err(end) = snapshot.next().await {
            break assert_eq!(end, DENIED);
        }
    }
}

#[tokio::test]
async fn jwt_of_a_deleted_user_gets_nothing() {
    let member = Member::start(Some("1h")).await;
    let token = member.alice().await;
    member.as_root(DELETE_ALICE).await;
    for call in [
        ("Lease/LeaseGrant", r#"{"TTL":60}"#),
        ("Lease/LeaseKeepAlive", r#"{"ID":2}"#),
        ("Lease/LeaseTimeToLive", r#"{"ID":2}"#),
        ("Lease/LeaseRevoke", r#"{"ID":2}"#),
        ("Cluster/MemberList", "{}"),
        ("Maintenance/Status", "{}"),
        ("Maintenance/Alarm", "{}"),
    ] {
        let error = member.open(&token, call).await.err().unwrap_or_default();
        assert!(error.ends_with(OLD), "{call:?}: {error}");
    }
}

#[test]
fn v2_wait_ends_with_its_user() {
    let member = e2e::gateway_client::start("v2-wait", &["--enable-v2", "--bcrypt-cost=4"]);
    let send = |user: &str, request: &str, body: &str| {
        let header = format!("Authorization: Basic {}", base64(format!("{user}:pw")));
        let mut exchange = Exchange::send(&member, request, &[&header], body.as_bytes());
        (exchange.head().status < 300).then_some(exchange)
    };
    poll::until("v2 is served", || {
        send("root", "PUT /v2/auth/users/root", r#"{"user":"root","password":"pw"}"#).is_some()
    });
    let ann = r#"{"user":"ann","password":"pw","roles":["root"]}"#;
    send("root", "PUT /v2/auth/users/ann", ann).unwrap();
    send("root", "PUT /v2/auth/enable", "").unwrap();
    let mut wait = send("ann", "GET /v2/keys/k?wait=true&stream=true", "").unwrap();
    send("root", "PUT /v2/keys/k?value=old", "").unwrap();
    assert_eq!(wait.json()["node"]["value"], "old");
    send("root", "DELETE /v2/auth/users/ann", "").unwrap();
    send("root", "PUT /v2/keys/k?value=new", "").unwrap();
    assert_eq!(wait.line(), None);
}

/// Waits for the line about a refused token, of which there must be only one.
async fn logged_refusal(member: &Member, parts: &[&str]) -> String {
    let log = poll::until_async("the refusal is logged", async || {
        let log = std::fs::read_to_string(member.running.folder.path().join("log")).unwrap();
        log.contains("refused a client's token").then_some(log)
    })
    .await;
    let lines =
        Vec::from_iter(log.lines().filter(|line| line.contains("refused a client's token")));
    assert_eq!(lines.len(), 1, "{lines:?}");
    for part in [r#""remote-addr":"127.0.0.1:"#, "log in again"].iter().chain(parts) {
        assert!(lines[0].contains(part), "{part} is not in {lines:?}");
    }
    log
}

#[tokio::test]
async fn outdated_jwt_is_logged_once_with_its_client_on_calls_and_streams() {
    for call in [PUT, KEEP_ALIVE, WATCH] {
        let member = Member::start(Some("1h")).await;
        let token = member.alice().await;
        member.as_root(ADD_USER).await;
        for _ in 0..3 {
            assert!(member.open(&token, call).await.err().unwrap().ends_with(OLD));
        }

        let method = format!(r#""method":"{}""#, call.0.split_once('/').unwrap().1);
        let log = logged_refusal(&member, &[&method, r#""user":"alice""#, OLD]).await;
        assert!(!log.contains(&token));
    }
}

#[tokio::test]
async fn invalid_token_is_logged_with_its_cause() {
    for (ttl, cause) in [(Some("1h"), "the token is malformed"), (None, "--auth-token-ttl")] {
        let member = Member::start(ttl).await;
        assert!(member.open("canary.1", PUT).await.is_err());
        assert!(!logged_refusal(&member, &[cause]).await.contains("canary.1"));
    }
}

#[tokio::test]
async fn token_that_is_refused_during_a_range_stream_is_logged() {
    let member = Member::start(None).await;
    let token = member.alice().await;
    member.fill(&token).await;
    let range = ("KV/RangeStream", r#"{"key":"app/","range_end":"app0"}"#);
    let mut stream = member.open(&token, range).await.unwrap();
    member.as_root(DELETE_ALICE).await;
    while stream.next().await.is_ok() {}
    logged_refusal(&member, &[r#""method":"RangeStream""#]).await;
}
