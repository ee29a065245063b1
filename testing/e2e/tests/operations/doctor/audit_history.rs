//! The audit log against the watch history, for generated requests.

use std::time::Duration;

use bytes::Bytes;
use checker::{AuditedWrites, unchanged_since};
use client::{Client, Safety};
use e2e::gateway_client::{base64, call};
use env::{Rng as _, SeededRng};
use futures_util::StreamExt as _;
use futures_util::future::join_all;
use harness::Folder;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest};
use serde_json::json;

use super::audit::{line_with, member};
use super::connect;

fn key(rng: &mut SeededRng) -> Bytes {
    format!("/{:02}", rng.below(24)).into()
}

/// Any operation. Some are invalid, and some have a response that is sent in chunks.
fn operation(rng: &mut SeededRng, lease: i64, depth: u32) -> Request {
    let range_end = match rng.below(16) {
        0 => "\0".into(),
        1..4 => key(rng),
        _ => Bytes::new(),
    };
    let (key, prev_kv) = (key(rng), rng.below(2) == 0);
    match rng.below(if depth < 3 { 12 } else { 7 }) {
        0 => Request::RequestRange(RangeRequest { key, range_end, ..Default::default() }),
        1 | 2 => Request::RequestDeleteRange(DeleteRangeRequest { key, range_end, prev_kv }),
        3..7 => {
            let mut put = PutRequest { key, prev_kv, ..Default::default() };
            match rng.below(8) {
                0 => put.ignore_value = true,
                1 => put.ignore_lease = true,
                2 => put.value = vec![b'v'; 40_000].into(),
                3..6 => put.lease = lease,
                _ => {}
            }
            Request::RequestPut(put)
        }
        _ => {
            let [success, failure] = [(); 2].map(|()| {
                let ops = (0..rng.below(4)).map(|_| operation(rng, lease, depth + 1));
                ops.map(|op| RequestOp { request: Some(op) }).collect()
            });
            Request::RequestTxn(TxnRequest {
                compare: vec![unchanged_since(key, 0)],
                success,
                failure,
            })
        }
    }
}

async fn send(client: Client, request: Request) {
    // A refused request must not be logged as a change either.
    match request {
        Request::RequestRange(it) => drop(client.send(Safety::Write, &it).await),
        Request::RequestPut(it) => drop(client.send(Safety::Write, &it).await),
        Request::RequestDeleteRange(it) => drop(client.send(Safety::Write, &it).await),
        Request::RequestTxn(it) => drop(client.send(Safety::Write, &it).await),
    }
}

#[tokio::test]
async fn lines_list_exactly_the_events_of_their_revisions() {
    let folder = Folder::new("audit").unwrap();
    let file = &folder.path().join("audit.log");
    let mut member = member(file, &["--audit-reads=/0"]);
    let (client, rng) = (connect(&member.endpoint()).await, &mut SeededRng::new(1));
    let impatient = connect(&member.endpoint()).await.with_timeout(Duration::from_millis(2));
    for _ in 0..100 {
        let lease = client.lease_grant(600).await.unwrap().id;
        let clients = [&client; 11].into_iter().chain([&impatient]);
        let calls = clients.map(|client| send(client.clone(), operation(rng, lease, 0)));
        // The lease's keys change while its revocation is in flight.
        tokio::join!(join_all(calls), client.lease_revoke(lease)).1.unwrap();
    }
    let last = client.put("/last", "").await.unwrap().header.unwrap().revision;
    let mut watch = client.watch(client::Keys::prefix("/")).start_revision(2).await.unwrap();
    let mut events = Vec::new();
    let revision = |event: &proto::mvccpb::Event| event.kv.as_ref().unwrap().mod_revision;
    while events.last().map(revision) < Some(last) {
        events.extend(watch.next().await.unwrap().unwrap().events);
    }
    events.retain(|event| revision(event) <= last);
    drop(watch);
    tokio::task::spawn_blocking(move || _ = member.terminate()).await.unwrap();

    let mut writes = AuditedWrites::default();
    std::fs::read_to_string(file).unwrap().lines().for_each(|line| writes.add(line).unwrap());
    assert_eq!(writes.check(&events), Ok(last as u64 - 1));
    assert!(last > 300, "only {last} revisions");
}

#[test]
fn read_in_a_branch_that_did_not_run_is_not_listed() {
    let folder = Folder::new("audit").unwrap();
    let file = &folder.path().join("audit.log");
    let member = member(file, &["--audit-reads=/"]);
    let get = |key: &str| json!([{"request_range": {"key": base64(key)}}]);
    call(&member, "/v3/kv/txn", &json!({"success": get("/read"), "failure": get("/unread")}));
    let line = line_with(file, &json!({"method": "Txn"}));
    assert_eq!(line["keys"], json!([{"op": "get", "key": "/read", "branch": "success"}]));
    assert_eq!(line["succeeded"], true);
}
