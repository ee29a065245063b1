//! Every way to lose a right, against every credential and every use of it. The tests of `server`
//! add revoked certificates, console sessions and the v2 API.

mod member;
mod table;

use futures_util::FutureExt;
use node::stepped::Worker;
use proto::error::Error as EtcdError;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{self as pb, WatchRequest};
use proto::raw::{RangeStreamResponse, WatchResponse};
use service::{Caller, Method, Replies, Requests, Service};
use tokio::task::yield_now;

use self::member::Member;
use self::table::Kept::{Read, RootRole, Write};
use self::table::{Case, Credential, TABLE, Watcher};
use crate::calls::{self, Access, Call, KEY, LEASE, Purpose, Scope};
use crate::fixture::{chunks, range, refusal};
use crate::tenants::caller;

const WITHOUT_APPLY: &[Worker] = &[Worker::Raft, Worker::Log];
/// How many chunks a range stream reads before its caller takes one.
const CHUNKS_AHEAD: u64 = 2;

#[tokio::test]
async fn lost_right_is_refused_to_a_simple_token() {
    assert_table(Credential::SimpleToken).await;
}

#[tokio::test]
async fn lost_right_is_refused_to_a_jwt() {
    assert_table(Credential::Jwt).await;
}

#[tokio::test]
async fn lost_right_is_refused_to_a_certificate() {
    assert_table(Credential::Certificate).await;
}

async fn assert_table(credential: Credential) {
    let member = Box::pin(Member::start(credential)).await;
    let rows = Box::pin(async {
        for (loss, kept) in TABLE {
            let case = Case { credential, loss, kept };
            println!("{case:?}");
            member.reset_users().await;
            Box::pin(use_after_loss(&member, case)).await;
            if case.is_replicated() {
                member.reset_users().await;
                Box::pin(use_during_loss(&member, case)).await;
            }
        }
    });
    member.run(rows).await;
    member.kill();
}

async fn use_after_loss(member: &Member, case: Case) {
    let server = &member.server;
    let ann = member.credential_of("ann").await;
    let admin = member.credential_of("admin").await;
    // A cache must not keep what these calls have proved.
    assert_eq!(read(member, &ann).await, None);
    assert_eq!(write(member, &ann).await, None);
    assert_eq!(administer(member, &admin).await, None);

    let list = open_stalled_list(member, &ann).await;
    let mut watch = Watch::open(member, &ann).await;
    let renewals = open_stream(member, &ann);
    // A JWT logs its stream in at once, and a simple token with the first request.
    if case.credential == Credential::SimpleToken {
        assert_eq!(renew(member, &renewals).await, None);
    }

    member.lose(case.loss).await;

    assert_eq!(read(member, &ann).await, case.call(Read));
    assert_eq!(write(member, &ann).await, case.call(Write));
    assert_eq!(administer(member, &admin).await, case.administration());
    let grant = pb::LeaseGrantRequest { ttl: 3600, id: 0 };
    assert_eq!(refusal(server.lease_grant(&ann, grant).await), case.lease_grant());
    assert_eq!(refusal(server.status(&ann, Default::default()).await), case.status());
    assert_eq!(renew(member, &open_stream(member, &ann)).await, case.call(Write));
    assert_all_refused(forbidden_calls(member, &ann, case)).await;

    assert_eq!(refusal(chunks(list).await), case.open_stream(Read));
    assert_eq!(renew(member, &renewals).await, case.open_stream(Write));
    assert_eq!(watch.after_put(member).await, case.watcher());
    if case.watcher() != Watcher::IsCanceled {
        assert_eq!(watch.create().await, case.open_stream(Read));
    }
}

async fn use_during_loss(member: &Member, case: Case) {
    let ann = member.credential_of("ann").await;
    let admin = member.credential_of("admin").await;
    assert_eq!(read(member, &ann).await, None);

    // This login precedes the loss in the raft log, but its token is issued afterwards.
    let mut early_login = Box::pin(member.login("ann"));
    member.workers.set(WITHOUT_APPLY);
    let committed = member.node.raft().committed;
    while member.node.raft().committed == committed {
        assert!(early_login.as_mut().now_or_never().is_none());
        yield_now().await;
    }
    member.workers.set(&Worker::ALL);
    member.node.linearize().await.unwrap();

    // These calls pass their first checks, but follow the loss in the raft log.
    member.workers.set(&[]);
    let loss = member.lose(case.loss);
    settle().await;
    let mut late_login = Box::pin(member.login("ann"));
    let mut late_write = Box::pin(write(member, &ann));
    let mut late_user_list = member.server.user_list(&admin, Default::default());
    assert!(late_login.as_mut().now_or_never().is_none());
    assert!(late_write.as_mut().now_or_never().is_none());
    assert!(late_user_list.as_mut().now_or_never().is_none());

    // These begin when the loss is committed, so another member may have acknowledged it.
    member.workers.set(WITHOUT_APPLY);
    let committed = member.node.raft().committed;
    while member.node.raft().committed == committed {
        yield_now().await;
    }
    let mut waiting = forbidden_calls(member, &ann, case);
    waiting.retain(|call| call.scope == Scope::Quorum);
    for call in &mut waiting {
        assert_eq!(call.response.as_mut().now_or_never(), None, "{}", call.name);
    }

    let add_role = pb::AuthRoleAddRequest { name: "late".to_owned() };
    let mut late_change = member.server.role_add(&admin, add_role);
    assert!(late_change.as_mut().now_or_never().is_none());

    member.workers.set(&Worker::ALL);
    loss.await;

    assert_eq!(refusal(late_change.await), case.administration());
    assert_all_refused(waiting).await;
    let late_write = late_write.await;
    if case.call(Write).is_some() {
        assert_ne!(late_write, None);
    }
    assert_eq!(late_user_list.await.is_ok(), case.kept.contains(&RootRole));

    let late_login = late_login.await;
    if let Ok(token) = &late_login {
        assert_eq!(read(member, token).await, case.after_new_login(Read));
    }
    assert_eq!(refusal(late_login), case.login());
    if case.credential != Credential::Certificate {
        assert_eq!(read(member, &early_login.await.unwrap()).await, case.call(Read));
    }
}

/// Opens a range stream, and waits until it has read ahead. It does that on another thread, which
/// could otherwise check the permission between two entries of a loss.
async fn open_stalled_list(member: &Member, caller: &Caller) -> Replies<RangeStreamResponse> {
    let stalled = member.ranges_read() + CHUNKS_AHEAD;
    let small_chunks = member.server.clone().with_chunk_bytes_max(64);
    let list = small_chunks.range_stream(caller, range("k", "l")).await.unwrap();

    while member.ranges_read() < stalled {
        yield_now().await;
    }
    list
}

/// Lets the started tasks and the running workers proceed as far as they can.
async fn settle() {
    for _ in 0..10 {
        yield_now().await;
    }
}

/// Every form of every RPC on `ann`'s keys, if even her open streams may neither read nor write.
fn forbidden_calls<'a>(member: &'a Member, ann: &'a Caller, case: Case) -> Vec<Call<'a>> {
    if case.open_stream(Read).is_none() || case.open_stream(Write).is_none() {
        return Vec::new();
    }
    let mut calls = calls::all(&member.server, ann);
    calls.retain(|call| call.access == Access::Root && call.purpose == Purpose::Data);
    calls.retain(|call| call.method.service() != Method::Authenticate.service());
    assert!(calls.iter().any(|call| call.scope == Scope::Quorum));
    calls
}

async fn assert_all_refused(calls: Vec<Call<'_>>) {
    use EtcdError::{AuthOldRevision, InvalidAuthToken, PermissionDenied};

    let texts =
        [AuthOldRevision.text(), InvalidAuthToken.text(), PermissionDenied.text(), calls::CLOSED];
    for call in calls {
        let error = call.response.await.expect_err(&call.name);
        assert!(texts.iter().any(|text| error.message.ends_with(text)), "{}: {error}", call.name);
    }
}

async fn read(member: &Member, caller: &Caller) -> Option<EtcdError> {
    refusal(member.server.range(caller, range(KEY, "")).await)
}

async fn write(member: &Member, caller: &Caller) -> Option<EtcdError> {
    refusal(member.server.put(caller, calls::put()).await)
}

async fn administer(member: &Member, caller: &Caller) -> Option<EtcdError> {
    refusal(member.server.hash_kv(caller, Default::default()).await)
}

fn open_stream(member: &Member, caller: &Caller) -> Caller {
    let stream = caller.for_stream();
    member.server.check_stream(&stream).unwrap();
    stream
}

/// The JSON gateway renews one lease at a time, and gRPC in batches.
async fn renew(member: &Member, stream: &Caller) -> Option<EtcdError> {
    let request = pb::LeaseKeepAliveRequest { id: LEASE };
    let single = refusal(member.server.lease_keep_alive(stream, request).await);
    let mut batch = member.server.lease_keep_alives(stream, vec![request; 2]).await;
    assert_eq!(refusal(batch.remove(0)), single);
    single
}

/// A watch stream with a watcher of [`KEY`].
struct Watch {
    requests: Requests<WatchRequest>,
    replies: Replies<WatchResponse>,
}

impl Watch {
    async fn open(member: &Member, caller: &Caller) -> Self {
        let (requests, replies) = member.server.watch(caller).await.unwrap();
        let mut watch = Self { requests, replies };
        assert_eq!(watch.create().await, None);
        watch
    }

    async fn next(&mut self) -> WatchResponse {
        self.replies.next().await.unwrap().unwrap()
    }

    async fn create(&mut self) -> Option<EtcdError> {
        let create = pb::WatchCreateRequest { key: KEY.into(), ..Default::default() };
        let request_union = Some(RequestUnion::CreateRequest(create));
        self.requests.send(WatchRequest { request_union }).await;
        loop {
            let response = self.next().await;
            if response.created {
                let (_, text) = response.cancel_reason.split_once("desc = ")?;
                return Some(EtcdError::from_text(text).unwrap());
            }
        }
    }

    /// Writes the key, and returns the watcher's state once root's own watcher has the event.
    async fn after_put(&mut self, member: &Member) -> Watcher {
        let root = caller("root");
        let mut bystander = Self::open(member, &root).await;
        assert_eq!(write(member, &root).await, None);
        bystander.next().await;
        settle().await;

        let Some(response) = self.next().now_or_never() else { return Watcher::Pauses };
        assert_eq!(response.events.is_empty(), response.canceled);
        if response.canceled { Watcher::IsCanceled } else { Watcher::Continues }
    }
}
