//! A watch that is broken at each step, in each way. It must resume at exactly the first revision
//! that it has not seen: a later one would lose events, and an earlier one would repeat them.

use std::sync::Arc;

use client::{Client, Error, EtcdError, Keys, StreamExt as _, Watch, WatchStream};
use futures_util::future::join_all;
use proto::etcdserverpb::watch_create_request::FilterType;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{
    RangeRequest, RangeResponse, ResponseHeader, WatchCreateRequest, WatchRequest, WatchResponse,
};
use proto::mvccpb::{Event, KeyValue};
use tokio::task::JoinHandle;
use tonic::Status;

use crate::scripted::{Call, ScriptedServer};
use crate::support::{assert_fails, pairs};
use crate::waits::{pending_until, soon};

/// The store's revision when a watch is created.
const CREATED_AT: i64 = 10;
/// The store's revision afterwards. A watch that is catching up gets it in its headers.
const NEWEST: i64 = 90;

fn progress(revision: i64) -> WatchResponse {
    let header = Some(ResponseHeader { revision, ..ResponseHeader::default() });
    WatchResponse { header, ..WatchResponse::default() }
}

fn requested_progress(revision: i64) -> WatchResponse {
    WatchResponse { watch_id: -1, ..progress(revision) }
}

fn created(revision: i64) -> WatchResponse {
    WatchResponse { created: true, ..progress(revision) }
}

fn events(revisions: &[i64]) -> WatchResponse {
    let event = |&mod_revision: &i64| {
        let kv = KeyValue { mod_revision, create_revision: 2, ..KeyValue::default() };
        Event { kv: Some(kv), ..Event::default() }
    };
    WatchResponse { events: revisions.iter().map(event).collect(), ..progress(NEWEST) }
}

fn canceled(error: EtcdError) -> WatchResponse {
    let cancel_reason = proto::error::Status::from(error).to_string();
    WatchResponse { canceled: true, cancel_reason, ..progress(NEWEST) }
}

fn refused(error: EtcdError) -> WatchResponse {
    WatchResponse { created: true, watch_id: -1, ..canceled(error) }
}

fn compacted() -> WatchResponse {
    WatchResponse { canceled: true, compact_revision: 50, ..progress(NEWEST) }
}

/// A failure that a watch must survive.
#[derive(Clone, Copy, Debug)]
enum Fault {
    ClosedConnection,
    Reset,
    EndOfStream,
    HalfAResponse,
    /// A status that is not etcd's, as from a proxy.
    UnknownStatus,
    Status(EtcdError),
    TokenStatus(EtcdError),
    TokenRefusal(EtcdError),
}

const FAULTS: [Fault; 11] = [
    Fault::ClosedConnection,
    Fault::Reset,
    Fault::EndOfStream,
    Fault::HalfAResponse,
    Fault::UnknownStatus,
    Fault::Status(EtcdError::NoLeader),
    Fault::Status(EtcdError::TooManyRequests),
    Fault::TokenStatus(EtcdError::InvalidAuthToken),
    Fault::TokenRefusal(EtcdError::InvalidAuthToken),
    Fault::TokenRefusal(EtcdError::AuthOldRevision),
    Fault::TokenRefusal(EtcdError::UserEmpty),
];

impl Fault {
    fn inject(self, call: &mut Call) {
        match self {
            Self::ClosedConnection => call.close_connection(),
            Self::Reset => call.reset(),
            Self::EndOfStream => call.finish(&Status::ok("")),
            Self::HalfAResponse => {
                call.send_half(&events(&[NEWEST; 8]));
                call.finish(&Status::ok(""));
            }
            Self::UnknownStatus => {
                call.send_headers();
                call.finish(&Status::unknown("upstream reset"));
            }
            Self::Status(error) | Self::TokenStatus(error) => call.fail(error),
            Self::TokenRefusal(error) => call.send(&refused(error)),
        }
    }
}

/// Starts a watch with every option.
fn begin(client: &Client, start: i64) -> JoinHandle<Result<WatchStream, Error>> {
    let watch = client.with_namespace("app/").watch(Keys::range("a", "b")).start_revision(start);
    tokio::spawn(watch.prev_kv().progress_notify().no_delete().into_future())
}

async fn create_request(call: &mut Call) -> WatchCreateRequest {
    match call.receive::<WatchRequest>().await.unwrap().request_union {
        Some(RequestUnion::CreateRequest(create)) => create,
        other => panic!("{other:?}"),
    }
}

/// Accepts a stream of the watch from [`begin`], and checks its request.
async fn accept(server: &mut ScriptedServer, start_revision: i64, case: &str) -> Call {
    let mut call = server.accept("Watch").await;
    let expected = WatchCreateRequest {
        key: "app/a".into(),
        range_end: "app/b".into(),
        start_revision,
        prev_kv: true,
        progress_notify: true,
        filters: vec![FilterType::Nodelete.into()],
        ..WatchCreateRequest::default()
    };
    assert_eq!(create_request(&mut call).await, expected, "{case}");
    assert_eq!(call.metadata("hasleader"), "true", "{case}");
    assert_eq!(call.metadata("token"), server.logins.to_string(), "{case}");
    call
}

async fn create(server: &mut ScriptedServer, client: &Client, start: i64) -> (WatchStream, Call) {
    let watch = begin(client, start);
    let mut call = accept(server, start, "the first stream").await;
    call.send(&created(CREATED_AT));
    (soon(watch).await.unwrap().unwrap(), call)
}

/// Breaks a stream, and returns its successor.
async fn interrupt(
    server: &mut ScriptedServer,
    mut call: Call,
    fault: Fault,
    resume: i64,
    case: &str,
) -> Call {
    let case = format!("{fault:?} {case}");
    let logins = server.logins;
    fault.inject(&mut call);
    let next = accept(server, resume, &case).await;

    if matches!(fault, Fault::TokenStatus(_) | Fault::TokenRefusal(_)) {
        assert_eq!(server.logins, logins + 1, "{case}");
    } else {
        assert!(!next.shares_connection_with(&call), "no failover: {case}");
    }
    next
}

/// Checks that `response` is the next one that the caller gets.
async fn deliver(call: &mut Call, watch: &mut WatchStream, response: WatchResponse) {
    call.send(&response);
    assert_eq!(soon(watch.try_next()).await.unwrap(), Some(response));
}

/// A response before the fault.
#[derive(Clone, Copy, Debug)]
enum Step {
    Events(&'static [i64]),
    Notification(i64),
    /// The response to the caller's progress request.
    Requested(i64),
    /// The response to the client's own progress request, which the caller does not get.
    Tracked(i64),
}

impl Step {
    async fn run(self, call: &mut Call, watch: &mut WatchStream) {
        match self {
            Self::Events(revisions) => deliver(call, watch, events(revisions)).await,
            Self::Notification(revision) => deliver(call, watch, progress(revision)).await,
            Self::Requested(revision) => {
                watch.request_progress();
                let request =
                    pending_until(watch.next(), call.receive::<WatchRequest>()).await.unwrap();
                assert!(matches!(request.request_union, Some(RequestUnion::ProgressRequest(_))));
                deliver(call, watch, requested_progress(revision)).await;
            }
            Self::Tracked(revision) => {
                call.send(&requested_progress(revision));
                // This has no effect, and shows that the client has read the response.
                deliver(call, watch, progress(1)).await;
            }
        }
    }
}

#[tokio::test]
async fn created_watch_resumes_after_the_last_revision_that_it_has_seen() {
    use Step::{Events, Notification, Requested, Tracked};
    // The start revision, the steps after the creation, and the revision to resume at.
    let rows: [(i64, &[Step], i64); 13] = [
        (0, &[], CREATED_AT + 1),
        (1, &[], 1),
        (CREATED_AT, &[], CREATED_AT),
        (30, &[], 30),
        (0, &[Events(&[11])], 12),
        (3, &[Events(&[3, 5, 5])], 6),
        (3, &[Events(&[4]), Events(&[7, 12])], 13),
        (0, &[Notification(20)], 21),
        (0, &[Events(&[11]), Requested(20)], 21),
        (3, &[Tracked(20)], 21),
        (0, &[Notification(20), Events(&[25])], 26),
        // A notification below the watch's position, as from a lagging member.
        (0, &[Events(&[25]), Notification(20)], 26),
        (30, &[Requested(20)], 30),
    ];
    for (start, steps, resume) in rows {
        join_all(FAULTS.map(|fault| Box::pin(break_after(start, steps, fault, resume)))).await;
    }
}

async fn break_after(start: i64, steps: &[Step], fault: Fault, resume: i64) {
    let case = format!("from {start} after {steps:?}");
    let (mut server, client) = ScriptedServer::start().await;
    let (mut watch, mut call) = create(&mut server, &client, start).await;
    for step in steps {
        step.run(&mut call, &mut watch).await;
    }

    let script = async {
        let mut call = interrupt(&mut server, call, fault, resume, &case).await;
        // The second stream breaks too, before it has sent the missed events.
        call.send(&created(NEWEST));
        interrupt(&mut server, call, Fault::EndOfStream, resume, &case).await
    };
    let mut call = pending_until(watch.next(), script).await;

    call.send(&created(NEWEST));
    deliver(&mut call, &mut watch, events(&[resume])).await;
}

#[tokio::test]
async fn watch_that_breaks_before_its_creation_keeps_its_start_revision() {
    for start in [0, 3] {
        for has_headers in [false, true] {
            let run = |fault| Box::pin(break_before_creation(start, has_headers, fault));
            join_all(FAULTS.map(run)).await;
        }
    }
}

async fn break_before_creation(start: i64, has_headers: bool, fault: Fault) {
    let case = format!("from {start}, headers sent: {has_headers}");
    let (mut server, client) = ScriptedServer::start().await;
    let mut watch = begin(&client, start);
    let mut call = accept(&mut server, start, &case).await;
    if has_headers {
        call.send_headers();
    }

    let mut call =
        pending_until(&mut watch, interrupt(&mut server, call, fault, start, &case)).await;

    call.send(&created(CREATED_AT));
    let mut watch = soon(watch).await.unwrap().unwrap();
    deliver(&mut call, &mut watch, events(&[CREATED_AT + 1])).await;
}

#[tokio::test]
async fn watch_that_cannot_continue_returns_the_reason_and_finishes() {
    use EtcdError::{Compacted, NoLeader, PermissionDenied};
    type Stop = fn(&mut Call);
    let rows: [(Stop, EtcdError); 5] = [
        (|call| call.send(&compacted()), Compacted),
        (|call| call.send(&canceled(PermissionDenied)), PermissionDenied),
        (|call| call.send(&refused(PermissionDenied)), PermissionDenied),
        (|call| call.fail(PermissionDenied), PermissionDenied),
        (|call| call.fail(NoLeader), NoLeader),
    ];
    for (stop, error) in rows {
        let (mut server, client) = ScriptedServer::start().await;
        let client = client.with_require_leader();

        let uncreated = begin(&client, 3);
        let mut call = accept(&mut server, 3, error.text()).await;
        stop(&mut call);
        assert_fails(soon(uncreated).await.unwrap(), error);

        for is_resuming in [false, true] {
            let (mut watch, mut call) = create(&mut server, &client, 3).await;
            if is_resuming {
                let script = interrupt(&mut server, call, Fault::EndOfStream, 3, error.text());
                call = pending_until(watch.next(), script).await;
            }
            stop(&mut call);
            assert_fails(soon(watch.try_next()).await, error);
            assert!(soon(watch.next()).await.is_none());
        }
    }
}

#[tokio::test]
async fn watch_renews_its_token_at_most_three_times_in_a_row() {
    let error = EtcdError::InvalidAuthToken;
    for fault in [Fault::TokenRefusal(error), Fault::TokenStatus(error)] {
        let (mut server, client) = ScriptedServer::start().await;
        let (mut watch, mut call) = create(&mut server, &client, 3).await;
        let script = async {
            for _ in 0..2 {
                // A response resets the count.
                call.send(&created(NEWEST));
                call = interrupt(&mut server, call, Fault::EndOfStream, 3, "renewals").await;
                for _ in 0..3 {
                    call = interrupt(&mut server, call, fault, 3, "renewals").await;
                }
            }
            call
        };
        let mut call = pending_until(watch.next(), script).await;

        fault.inject(&mut call);
        assert_fails(soon(watch.try_next()).await, error);
    }
}

/// A refused stream stays open, but has no watcher.
#[tokio::test]
async fn wait_that_is_canceled_during_a_login_loses_no_event() {
    let error = EtcdError::InvalidAuthToken;
    for fault in [Fault::TokenStatus(error), Fault::TokenRefusal(error)] {
        let (mut server, client) = ScriptedServer::start().await;
        let (mut watch, mut old) = create(&mut server, &client, 3).await;
        fault.inject(&mut old);
        let _unanswered = pending_until(watch.next(), server.accept("Authenticate")).await;

        // This cancels the stream's call of `Watch::next`.
        watch.request_progress();
        let script = accept(&mut server, 3, "after the login");
        let mut call = pending_until(watch.next(), script).await;

        call.send(&created(NEWEST));
        deliver(&mut call, &mut watch, events(&[3])).await;
    }
}

#[tokio::test]
async fn dropped_watch_closes_its_stream() {
    let (mut server, client) = ScriptedServer::start().await;
    let (watch, mut call) = create(&mut server, &client, 0).await;
    drop(watch);
    while let Some(request) = call.receive::<WatchRequest>().await {
        assert!(matches!(request.request_union, Some(RequestUnion::ProgressRequest(_))));
    }
}

/// A stream that broke between two fragments would lose the rest of their revision.
#[tokio::test]
async fn plain_watch_requests_no_fragments_and_stays_canceled() {
    let (mut server, client) = ScriptedServer::start().await;
    let request = WatchCreateRequest { fragment: true, ..WatchCreateRequest::default() };
    let mut watch = Watch::new(Arc::new(client), request);
    let script = async {
        let mut call = server.accept("Watch").await;
        assert!(!create_request(&mut call).await.fragment);
        call.send(&created(CREATED_AT));
        call.send(&compacted());
        call.fail(EtcdError::NoLeader);
        call
    };

    let (response, _call) = tokio::join!(soon(watch.next()), script);

    assert_eq!(response.unwrap(), Some(compacted()));
    soon(watch.request_progress()).await.unwrap();
    assert_eq!(soon(watch.next()).await.unwrap(), None);
}

fn listed(cluster_id: u64, revision: i64) -> RangeResponse {
    let header = Some(ResponseHeader { cluster_id, revision, ..ResponseHeader::default() });
    RangeResponse { header, ..RangeResponse::default() }
}

/// Creates the watch of a local copy at `revision`. Returns it, and the read that checks the history.
async fn accept_copy(server: &mut ScriptedServer, revision: i64) -> (Call, Call) {
    let mut watch = server.accept("Watch").await;
    assert_eq!(create_request(&mut watch).await.start_revision, revision + 1);
    watch.send(&created(NEWEST));
    let mut read = server.accept("Range").await;
    assert_eq!(read.receive::<RangeRequest>().await.unwrap().revision, revision);
    (watch, read)
}

#[tokio::test]
async fn local_copy_lists_again_if_its_watch_resumes_without_the_history() {
    let losses: [fn(&mut Call, Call); 4] = [
        |_, read| read.respond(&listed(2, NEWEST)),
        |_, mut read| read.fail(EtcdError::Compacted),
        |_, mut read| read.fail(EtcdError::FutureRev),
        |watch, read| {
            read.respond(&listed(1, NEWEST));
            watch.send(&compacted());
        },
    ];
    for lose_history in losses {
        let (mut server, client) = ScriptedServer::start().await;
        let list = async { server.accept("Range").await.respond(&listed(1, CREATED_AT)) };
        let mut copy = tokio::join!(Box::pin(client.local_copy("a")), list).0.unwrap();

        let script = async {
            let (mut watch, read) = accept_copy(&mut server, CREATED_AT).await;
            read.respond(&listed(1, NEWEST));
            watch.send(&progress(20));
            watch.fail(EtcdError::NoLeader);

            let (mut watch, read) = accept_copy(&mut server, 20).await;
            lose_history(&mut watch, read);
            server.accept("Range").await
        };
        pending_until(copy.changed(), script).await.respond(&listed(1, NEWEST));

        soon(copy.changed()).await.unwrap();
        assert_eq!(copy.revision(), NEWEST);
        pending_until(copy.changed(), accept_copy(&mut server, NEWEST)).await;
    }
}

/// A later page's header has the store's newest revision, and not the one that was read.
#[tokio::test]
async fn local_copy_of_several_pages_continues_from_the_revision_of_the_first() {
    let (mut server, client) = ScriptedServer::start().await;
    let mut copy = Box::pin(client.local_copy(Keys::all()));
    let kvs = vec![KeyValue { key: "a".into(), ..KeyValue::default() }];
    let first = pending_until(&mut copy, server.accept("Range")).await;
    first.respond(&RangeResponse { kvs, more: true, ..listed(1, CREATED_AT) });
    pending_until(&mut copy, server.accept("Range")).await.respond(&listed(1, NEWEST));

    let mut copy = soon(copy).await.unwrap();
    assert_eq!(copy.revision(), CREATED_AT);
    pending_until(copy.changed(), accept_copy(&mut server, CREATED_AT)).await;
}

#[tokio::test]
async fn local_copy_discards_its_pages_if_a_later_page_fails() {
    let page = |key: &'static str, revision, more| {
        let kv = KeyValue { key: key.into(), ..KeyValue::default() };
        RangeResponse { kvs: vec![kv], more, ..listed(1, revision) }
    };
    let (mut server, client) = ScriptedServer::start().await;
    for error in [EtcdError::Compacted, EtcdError::PermissionDenied] {
        let mut copy = Box::pin(client.local_copy(Keys::all()));
        let first = pending_until(&mut copy, server.accept("Range")).await;
        first.respond(&page("deleted", CREATED_AT, true));
        pending_until(&mut copy, server.accept("Range")).await.fail(error);

        if error == EtcdError::Compacted {
            let again = pending_until(&mut copy, server.accept("Range")).await;
            again.respond(&page("kept", NEWEST, false));
            let copy = soon(copy).await.unwrap();
            assert_eq!(pairs(copy.kvs().values()), "kept=");
            assert_eq!(copy.revision(), NEWEST);
        } else {
            assert_fails(soon(copy).await, error);
        }
    }
}

#[tokio::test]
async fn local_copy_reports_a_refusal_and_resumes_at_its_revision() {
    const DENIED: EtcdError = EtcdError::PermissionDenied;
    let refusals: [fn(&mut Call, Call); 2] = [
        |_, mut read| read.fail(DENIED),
        |watch, read| {
            read.respond(&listed(1, NEWEST));
            let cancel_reason = DENIED.text().to_owned();
            watch.send(&WatchResponse { canceled: true, cancel_reason, ..progress(NEWEST) });
        },
    ];
    let (mut server, client) = ScriptedServer::start().await;
    let list = async { server.accept("Range").await.respond(&listed(1, CREATED_AT)) };
    let mut copy = tokio::join!(Box::pin(client.local_copy("a")), list).0.unwrap();

    for refuse in refusals {
        let script = accept_copy(&mut server, CREATED_AT);
        let (mut watch, read) = pending_until(copy.changed(), script).await;
        refuse(&mut watch, read);
        assert_fails(soon(copy.changed()).await, DENIED);
    }
    pending_until(copy.changed(), accept_copy(&mut server, CREATED_AT)).await;
}
