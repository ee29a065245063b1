//! Open streams and waiting calls, while users and roles change and tokens expire.

use client::Channel;
use harness::{Folder, poll};
use prost::Message;
use proto::etcdserverpb as pb;

use super::grpc::{self, Stream};
use super::identity::NO_MESSAGE;
use super::running::{self, Running, login};

const KEEP_ALIVE: (&str, &str) = ("Lease/LeaseKeepAlive", r#"{"ID":1}"#);
const WATCH: (&str, &str) = ("Watch/Watch", r#"{"create_request":{"key":"app/leased"}}"#);
const ADD_USER: (&str, &str) = ("Auth/UserAdd", r#"{"name":"carol","password":"pw"}"#);
const OLD: &str = "revision of auth store is old";

/// A member with auth and the leases 1 and 2. The first has a key that `alice` may write.
struct Member {
    channel: Channel,
    _running: Running,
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
        Self { channel, _running: running }
    }

    async fn as_root(&self, call: (&str, &str)) -> bytes::Bytes {
        let token = login(&self.channel, "root").await.unwrap();
        grpc::call(&self.channel, call, &[("token", &token)]).await.unwrap()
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
            (("Auth/UserRevokeRole", r#"{"name":"alice","role":"app"}"#), "permission denied"),
            (("Auth/UserChangePassword", new_password), logged_out),
            (("Auth/UserDelete", r#"{"name":"alice"}"#), logged_out),
        ] {
            member.as_root(("Auth/UserGrantRole", r#"{"user":"alice","role":"app"}"#)).await;
            let streams = member.open_both(&member.alice().await).await.unwrap();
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
    assert_served(&mut streams).await;
}

#[tokio::test]
async fn lock_waiter_and_observer_survive_unrelated_changes() {
    let member = Member::start(Some("1h")).await;
    let token = member.alice().await;
    member.as_root(("Lock/Lock", r#"{"name":"app/q","lease":1}"#)).await;
    let observe = ("Election/Observe", r#"{"name":"app/q"}"#);
    let mut observer = member.open(&token, observe).await.unwrap();
    let release = Box::pin(async {
        poll::until_async("the waiter is queued", async || {
            let response = member.as_root(("KV/Range", r#"{"key":"app/q/2"}"#)).await;
            pb::RangeResponse::decode(response).unwrap().count == 1
        })
        .await;
        member.as_root(ADD_USER).await;
        member.as_root(("Lock/Unlock", r#"{"key":"app/q/1"}"#)).await;
    });
    let lock = member.open(&token, ("Lock/Lock", r#"{"name":"app/q","lease":2}"#));
    let (locked, ()) = tokio::join!(lock, release);
    assert_eq!([locked.err(), observer.next().await.err()], [None, None]);
}

#[tokio::test]
async fn range_stream_survives_unrelated_changes() {
    let member = Member::start(None).await;
    let token = member.alice().await;
    // More than the flow-control window and the server's queue hold.
    let value = "v".repeat(100_000);
    for number in 0..160 {
        let put = format!(r#"{{"key":"app/{number}","value":"{value}"}}"#);
        member.open(&token, ("KV/Put", &put)).await.unwrap();
    }
    let range = ("KV/RangeStream", r#"{"key":"app/","range_end":"app0"}"#);
    let mut stream = member.open(&token, range).await.unwrap();
    member.as_root(ADD_USER).await;
    loop {
        if let Err(end) = stream.next().await {
            break assert_eq!(end, NO_MESSAGE);
        }
    }
}
