//! No client can exhaust the memory: under each load, and under all at once, a member stays below
//! `--max-memory-bytes` and serves a small client.
//!
//! `OXETCD_MEMORY_PERCENT=100` gives the full size: 100 MB of data and 1,000 gzip puts.

use std::io::Write;
use std::ops::RangeBounds;
use std::time::Duration;

use bytes::Bytes;
use e2e::gateway_client::base64;
use e2e::{Api, Member, count, runtime, server_under_test};
use flate2::Compression;
use flate2::write::GzEncoder;
use h2::client::{ResponseFuture, SendRequest};
use prost::Message;
use proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{
    PutRequest, RangeRequest, RequestOp, TxnRequest, WatchCreateRequest, WatchRequest,
};
use tokio::sync::oneshot;
use tokio::task::JoinSet;

#[derive(Clone, Copy, PartialEq, Debug)]
enum Load {
    Transactions,
    WritingTransactions,
    Json,
    KeysOnly,
    Sorted,
    Values,
    GzipPuts,
    Watches,
}

const LOADS: [Load; 8] = [
    Load::Transactions,
    Load::WritingTransactions,
    Load::Json,
    Load::KeysOnly,
    Load::Sorted,
    Load::Values,
    Load::GzipPuts,
    Load::Watches,
];
const LIMIT_BYTES: usize = 512 << 20;
const KEY_BYTES: usize = 1000;
const VALUE_BYTES: usize = 4000;
const WATCHES: usize = 5000;
const WATCH_CONNECTIONS: usize = 50;

fn percent() -> usize {
    count("OXETCD_MEMORY_PERCENT", 10) as usize
}

fn list() -> RangeRequest {
    RangeRequest { key: "k".into(), range_end: "l".into(), ..RangeRequest::default() }
}

fn put(key: impl Into<Bytes>, value: impl Into<Bytes>) -> PutRequest {
    PutRequest { key: key.into(), value: value.into(), ..PutRequest::default() }
}

fn txn(requests: impl IntoIterator<Item = Request>) -> TxnRequest {
    let success = requests.into_iter().map(|request| RequestOp { request: Some(request) });
    TxnRequest { success: success.collect(), ..TxnRequest::default() }
}

/// Writes 1 MB for each percent in large revisions, then small revisions, and one large value.
async fn fill(mut api: Api) {
    for batch in 0..2 * percent() {
        let puts = (100 * batch..100 * (batch + 1)).map(|number| {
            let key = format!("k{number:x<width$}", width = KEY_BYTES - 1);
            Request::RequestPut(put(key, format!("{:x>VALUE_BYTES$}", number * 7919 % 10_007)))
        });
        api.kv.txn(txn(puts)).await.unwrap();
    }
    for _ in 0..200 {
        api.put(b"rewritten", &[1; VALUE_BYTES]).await.unwrap();
    }
    api.put(b"value", &vec![1; 1_000_000]).await.unwrap();
}

fn framed(is_compressed: bool, message: &[u8]) -> Bytes {
    [&[u8::from(is_compressed)][..], &(message.len() as u32).to_be_bytes(), message].concat().into()
}

async fn connect(endpoint: &str) -> SendRequest<Bytes> {
    e2e::bad_input::raw::open(endpoint).await.unwrap()
}

async fn send(connection: &SendRequest<Bytes>, path: &str, body: Bytes) -> ResponseFuture {
    let mut request = http::Request::post(format!("http://localhost{path}"));
    if !path.starts_with("/v3/") {
        request =
            request.header("content-type", "application/grpc").header("grpc-encoding", "gzip");
    }
    let mut connection = connection.clone().ready().await.unwrap();
    let (response, mut stream) = connection.send_request(request.body(()).unwrap(), false).unwrap();
    stream.send_data(body, true).unwrap();
    response
}

/// Starts a load. Returns the responses that have begun and are left unread, and those that may not
/// begin before others are read.
async fn start(load: Load, endpoint: String) -> (Vec<h2::RecvStream>, Vec<ResponseFuture>) {
    const RANGE: &str = "/etcdserverpb.KV/Range";
    const TXN: &str = "/etcdserverpb.KV/Txn";
    let plain = |message: Vec<u8>| framed(false, &message);
    // At a small scale, a transaction returns the data several times.
    let lists = || vec![Request::RequestRange(list()); 100_usize.div_ceil(percent()).min(5)];
    let sorted = |target: SortTarget| {
        let (sort_target, sort_order) = (target.into(), SortOrder::Descend.into());
        plain(RangeRequest { sort_target, sort_order, ..list() }.encode_to_vec())
    };
    let (path, bodies) = match load {
        Load::Transactions => (TXN, vec![plain(txn(lists()).encode_to_vec()); 12]),
        Load::WritingTransactions => {
            let requests = [Request::RequestPut(put("written", ""))].into_iter().chain(lists());
            (TXN, vec![plain(txn(requests).encode_to_vec()); 12])
        }
        Load::Json => {
            let body = format!(r#"{{"key":"{}","range_end":"{}"}}"#, base64("k"), base64("l"));
            ("/v3/kv/range", vec![body.into(); 12])
        }
        Load::KeysOnly => {
            (RANGE, vec![plain(RangeRequest { keys_only: true, ..list() }.encode_to_vec()); 48])
        }
        Load::Sorted => (
            RANGE,
            [SortTarget::Value, SortTarget::Mod].repeat(6).into_iter().map(sorted).collect(),
        ),
        Load::Values => {
            let get = RangeRequest { key: "value".into(), ..RangeRequest::default() };
            let (connection, mut waiting) = (connect(&endpoint).await, Vec::new());
            for _ in 0..1000 {
                waiting.push(send(&connection, RANGE, plain(get.encode_to_vec())).await);
            }
            // Concurrent gets finish in any order, so the first may be among those that wait.
            let (begun, _, waiting) = futures_util::future::select_all(waiting).await;
            return (vec![begun.unwrap().into_body()], waiting);
        }
        Load::Watches => return (Vec::new(), unread_watches(&endpoint).await),
        Load::GzipPuts => {
            gzip_puts(&endpoint).await;
            return (Vec::new(), Vec::new());
        }
    };
    // Each on its own connection, so that no limit per connection helps.
    let mut responses = Vec::new();
    for body in bodies {
        responses.push(send(&connect(&endpoint).await, path, body).await);
    }
    let mut unread = Vec::new();
    for response in responses {
        let response = response.await.unwrap();
        assert!(response.status() == 200 && !response.headers().contains_key("grpc-status"));
        unread.push(response.into_body());
    }
    (unread, Vec::new())
}

fn watch_all(start_revision: i64) -> WatchRequest {
    let (key, range_end) = ("\0".into(), "\0".into());
    let create = WatchCreateRequest { key, range_end, start_revision, ..Default::default() };
    WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) }
}

/// Opens watches from large and small old revisions, each on its own stream. Some are in JSON.
async fn unread_watches(endpoint: &str) -> Vec<ResponseFuture> {
    let mut responses = Vec::new();
    for number in 0..WATCH_CONNECTIONS {
        let connection = connect(endpoint).await;
        for _ in 0..WATCHES / WATCH_CONNECTIONS {
            let start = 2 + responses.len() % (4 * percent());
            let (path, body) = if number % 5 == 4 {
                let create = format!(r#""key":"AA==","range_end":"AA==","start_revision":{start}"#);
                ("/v3/watch", format!(r#"{{"create_request":{{{create}}}}}"#).into())
            } else {
                let request = watch_all(start as i64).encode_to_vec();
                ("/etcdserverpb.Watch/Watch", framed(false, &request))
            };
            responses.push(send(&connection, path, body).await);
        }
    }
    responses
}

/// Watches the whole history up to the key `end`, and checks that no event is missing.
async fn read_history(mut api: Api) {
    let opened = api.watch.watch(tokio_stream::once(watch_all(2))).await;
    let (mut responses, mut revision, mut listed) = (opened.unwrap().into_inner(), 1, 0);
    loop {
        let response = responses.message().await.unwrap().unwrap();
        assert!(!response.canceled, "{response:?}");
        for kv in response.events.into_iter().map(|event| event.kv.unwrap()) {
            assert!((revision..=revision + 1).contains(&kv.mod_revision), "a gap after {revision}");
            revision = kv.mod_revision;
            listed += usize::from(kv.key.starts_with(b"k"));
            if kv.key == "end" {
                return assert_eq!(listed, 200 * percent());
            }
        }
    }
}

/// Waits until a sample of the member's metrics is in a range.
async fn wait_for_metric(member: &Member, name: &str, range: impl RangeBounds<usize>) {
    harness::poll::until_async(name, async || {
        let page = harness::http_get(member.client_port(), "/metrics").unwrap().body;
        let value = page.lines().find_map(|line| line.strip_prefix(name)).unwrap();
        let value = value.trim().parse::<f64>().unwrap() as usize;
        if range.contains(&value) { Ok(()) } else { Err(value) }
    })
    .await;
}

/// Sends puts that each inflate to 1.4 MB, all at once. Some may be refused.
async fn gzip_puts(endpoint: &str) {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(&put("inflated", vec![0; 1_400_000]).encode_to_vec()).unwrap();
    let (connection, body) = (connect(endpoint).await, framed(true, &encoder.finish().unwrap()));
    let mut responses = Vec::new();
    for _ in 0..10 * percent() {
        responses.push(send(&connection, "/etcdserverpb.KV/Put", body.clone()).await);
    }
    let mut succeeded = 0;
    for response in responses {
        succeeded += usize::from(!response.await.unwrap().headers().contains_key("grpc-status"));
    }
    println!("{succeeded} of {} gzip puts succeeded", 10 * percent());
    assert!(succeeded > 0);
}

/// Reads a response to its end, and checks that it is complete.
async fn finish(mut response: h2::RecvStream) {
    let mut body = Vec::new();
    while let Some(data) = response.data().await {
        let data = data.unwrap();
        response.flow_control().release_capacity(data.len()).unwrap();
        body.extend_from_slice(&data);
    }
    match response.trailers().await.unwrap() {
        Some(trailers) => {
            assert_eq!(trailers["grpc-status"], "0");
            assert_eq!(body[1..5], (body.len() as u32 - 5).to_be_bytes());
        }
        None => {
            assert!(body.ends_with(format!(r#"}}],"count":"{}"}}"#, 200 * percent()).as_bytes()))
        }
    }
}

/// Runs loads beside a client that puts every 5 ms, none of whose puts may fail.
async fn run(member: &Member, loads: &[Load]) {
    let (api, (stop, mut stopped)) = (member.api().await, oneshot::channel::<()>());
    let small = tokio::spawn(async move {
        while stopped.try_recv().is_err() {
            api.put(b"small", b"v").await.unwrap();
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    });
    let mut readers = JoinSet::new();
    if loads.contains(&Load::Watches) {
        readers.spawn(read_history(member.api().await));
    }
    let started: JoinSet<_> = loads.iter().map(|load| start(*load, member.endpoint())).collect();
    let mut started = started.join_all().await;
    for (unread, waiting) in &mut started {
        if let Some(response) = unread.pop().filter(|_| waiting.is_empty()) {
            finish(response).await;
        }
    }
    if loads.contains(&Load::Watches) {
        const USED: &str = r#"oxetcd_memory_used_bytes{share="watches"}"#;
        wait_for_metric(member, "etcd_debugging_mvcc_watcher_total", WATCHES + 1..).await;
        wait_for_metric(member, USED, LIMIT_BYTES / 32..).await;
        // This reader begins while the unread watches hold all that watches share.
        readers.spawn(read_history(member.api().await));
        member.api().await.put(b"end", b"").await.unwrap();
        readers.join_all().await;
        drop(started);
        wait_for_metric(member, USED, ..=0).await;
    }
    let _ = stop.send(());
    small.await.unwrap();
}

fn peak_bytes(member: &Member) -> usize {
    let status =
        std::fs::read_to_string(format!("/proc/{}/status", member.server().pid())).unwrap();
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
    peak.trim().trim_end_matches(" kB").parse::<usize>().unwrap() << 10
}

/// Runs each set of loads on a new process.
fn check(name: &str, sets: &[&[Load]]) {
    let flags = [&format!("--max-memory-bytes={LIMIT_BYTES}"), "--quota-backend-bytes=8589934592"];
    let mut member = Member::started(name, server_under_test(), &flags);
    runtime().block_on(async { fill(member.api().await).await });
    for loads in sets {
        member.terminate();
        member.start();
        runtime().block_on(run(&member, loads));
        let peak = peak_bytes(&member);
        println!("{loads:?}: peak {} MiB", peak >> 20);
        assert!(peak < LIMIT_BYTES, "{loads:?}: peak {} MiB", peak >> 20);
    }
}

#[test]
#[ignore = "reads and writes hundreds of megabytes"]
fn each_load_stays_below_the_memory_limit() {
    check("memory-each", &LOADS.chunks(1).collect::<Vec<_>>());
}

#[test]
#[ignore = "reads and writes hundreds of megabytes"]
fn all_loads_together_stay_below_the_memory_limit() {
    check("memory-all", &[&LOADS]);
}

#[test]
#[ignore = "encodes hundreds of megabytes"]
fn connections_that_stall_at_the_same_revisions_share_their_memory() {
    const CONNECTIONS: usize = 400;
    const REVISION_BYTES: usize = 1_400_000;
    let flag = format!("--max-memory-bytes={LIMIT_BYTES}");
    let member = Member::started("memory-connections", server_under_test(), &[&flag]);
    runtime().block_on(async {
        let (mut api, mut unread) = (member.api().await, Vec::new());
        for byte in 0..4 {
            api.put(b"k", &vec![byte; REVISION_BYTES]).await.unwrap();
        }
        let watch = |watch_id| {
            let (key, start_revision) = ("k".into(), 2 + watch_id % 4);
            let create = WatchCreateRequest { key, start_revision, watch_id, ..Default::default() };
            WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) }
        };
        for number in 0..CONNECTIONS {
            let body = framed(false, &watch(number as i64).encode_to_vec());
            let connection = connect(&member.endpoint()).await;
            let response = send(&connection, "/etcdserverpb.Watch/Watch", body).await;
            unread.push(response.await.unwrap());
        }
        let sent = "etcd_network_client_grpc_sent_bytes_total";
        wait_for_metric(&member, sent, CONNECTIONS * REVISION_BYTES..).await;

        let opened = api.watch.watch(tokio_stream::once(watch(1000))).await;
        let mut responses = opened.unwrap().into_inner();
        assert!(responses.message().await.unwrap().unwrap().created);
        for byte in 0..4 {
            let response = responses.message().await.unwrap().unwrap();
            assert_eq!(response.watch_id, 1000);
            assert!(response.events[0].kv.as_ref().unwrap().value == vec![byte; REVISION_BYTES]);
        }
    });
    let peak = peak_bytes(&member);
    assert!(peak < LIMIT_BYTES / 2, "peak {} MiB", peak >> 20);
}

#[test]
fn a_transaction_with_far_too_many_operations_is_refused_before_it_is_decoded() {
    const OPS: usize = 400_000;
    const REFUSAL: &str = "etcdserver: too many operations in txn request";
    let member = Member::started("many-operations", server_under_test(), &[]);
    let before = peak_bytes(&member);
    let txn = TxnRequest { success: vec![RequestOp::default(); OPS], ..TxnRequest::default() };
    let refused = runtime().block_on(async { member.api().await.kv.txn(txn).await });
    assert_eq!(refused.unwrap_err().message(), REFUSAL);
    let body = format!(r#"{{"success":[{}]}}"#, vec!["{}"; OPS].join(","));
    assert_eq!(e2e::gateway_client::post(&member, "/v3/kv/txn", &[], &body).1["message"], REFUSAL);
    let growth = peak_bytes(&member).saturating_sub(before);
    assert!(growth < OPS * size_of::<RequestOp>(), "{growth} bytes");
}
