//! A member's network interfaces: gRPC calls, raw bytes on the client port, and peer requests.
//!
//! The targets run against a real single-member cluster in a temporary directory. The member is
//! recreated periodically, and its failure is a finding. Some requests legitimately block, so
//! response time is not checked here.

mod peers;

use std::convert::Infallible;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use api::Server;
use auth::password::Cost;
use bytes::Bytes;
use grpc::Grpc;
use http::{HeaderName, HeaderValue, Method, Request};
use httpd::{Address, Endpoints, Listener, RequestBody};
use hyper::service::service_fn;
use node::{Member, Options};
use peer::{Inbound, Transport};
use peer_api::{Alone, Network};
use prost::Message;
use proto::etcdserverpb as pb;
use snap::Snapshots;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::runtime::Runtime;
use types::{ClusterId, MemberId};

use self::peers::{peer_api_requests, peer_api_seeds, peer_requests, peer_seeds};
use crate::features::Features;
use crate::input::Input;
use crate::target::Target;

const HTTP: &[&str] = &[
    "GET ",
    "POST ",
    "/health",
    "/version",
    "/metrics",
    "/livez",
    "/readyz/data_corruption",
    "?serializable=true",
    "?exclude=NOSPACE",
    " HTTP/1.1\r\n",
    " HTTP/1.0\r\n",
    "\r\n\r\n",
    "Host: a\r\n",
    "Content-Length: 3\r\n",
    "Transfer-Encoding: chunked\r\n",
    "Connection: close\r\n",
    "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
    "Content-Type: application/grpc\r\n",
    "Expect: 100-continue\r\n",
    "%2e%2e",
    "//",
    "/../",
    "Upgrade: h2c\r\n",
    "3\r\nabc\r\n0\r\n\r\n",
];

/// A debug assertion in hyper 1.12, which fires when a response starts after a request body with a
/// malformed end. Release builds correctly send the response and close the connection.
const HYPER: &[&str] = &["self.can_write_head()"];

pub(super) const TARGETS: &[Target] = &[
    Target::new("grpc", grpc, grpc_seeds, 200),
    Target::new("http-edge", http_edge, http_seeds, 150).with_words(HTTP).ignoring_panics(HYPER),
    Target::new("peer-questions", peer_api_requests, peer_api_seeds, 300),
    Target::new("peer-requests", peer_requests, peer_seeds, 300),
];

/// The member is recreated after this many inputs.
const INPUTS_MAX: u32 = 4000;
/// How long to wait for a response before moving on.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(500);
/// The maximum number of frames to read from a streaming response.
const FRAMES_MAX: usize = 4;
const CLUSTER: ClusterId = ClusterId(0xc1);

/// A member with its client listener and peer transport.
struct Fixture {
    runtime: Runtime,
    member: Option<Member>,
    transport: Transport,
    socket: PathBuf,
    folder: PathBuf,
    inputs: u32,
    _stop: tokio::sync::watch::Sender<bool>,
}

static FIXTURE: Mutex<Option<Fixture>> = Mutex::new(None);

impl Fixture {
    fn start() -> Self {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        let count = COUNT.fetch_add(1, Ordering::Relaxed);
        let folder =
            std::env::temp_dir().join(format!("oxetcd-fuzz-{}-{count}", std::process::id()));
        // Remove a directory left by an earlier process with the same ID.
        let _ = std::fs::remove_dir_all(&folder);
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        let runtime = builder.worker_threads(1).enable_all().build().expect("threads can be made");
        let entered = runtime.enter();
        let registry = telemetry::Registry::new();
        let alone: Arc<dyn Network> = Arc::new(Alone);
        let (disk, clock) = (Arc::new(env::RealDisk), Arc::new(env::RealClock::new()));
        let options = options(folder.join("m1"));
        let member = node::start(disk, clock, &alone, &registry, &options);
        let member = member.expect("a new member starts");
        let server = Arc::new(Server::new(member.node().clone(), settings()));
        let slow_call = Duration::from_secs(10);
        let calls = grpc::Settings { request_bytes_max: 1 << 20, slow_call, handling_times: false };
        let grpc = Grpc::new(Arc::clone(&server), calls, None, &registry);
        let endpoints = Endpoints::new(server, registry.clone(), || "\"cmdline\": []".to_owned());
        let (transport, inbound) = Transport::start(transport(&folder, registry));
        let socket = folder.join("socket");
        let (stop, stopped) = tokio::sync::watch::channel(false);
        runtime.spawn(discard_inbound(inbound));
        let listener = runtime.block_on(Listener::bind(&Address::Unix(socket.clone())));
        let listener = listener.expect("a socket in a new folder");
        runtime.spawn(listen(listener, grpc, endpoints, stopped));
        runtime.block_on(member.node().ready());
        drop(entered);
        let member = Some(member);
        Self { runtime, member, transport, socket, folder, inputs: 0, _stop: stop }
    }

    fn node(&self) -> &node::Node {
        self.member.as_ref().expect("the member is running").node()
    }
}

impl Drop for Fixture {
    fn drop(&mut self) {
        if let Some(member) = self.member.take() {
            let _entered = self.runtime.enter();
            member.stop();
        }
        let _ = std::fs::remove_dir_all(&self.folder);
    }
}

/// Runs `action` against the shared member, and panics if the member has failed afterward.
fn serving<T>(action: impl FnOnce(&Fixture) -> T) -> T {
    // The lock is poisoned only by a target's panic, which has already been reported.
    let mut kept = FIXTURE.lock().unwrap_or_else(PoisonError::into_inner);
    let serving = kept.get_or_insert_with(Fixture::start);
    serving.inputs += 1;
    let response = action(serving);
    let failure = serving.node().failure();
    if failure.is_some() || serving.inputs >= INPUTS_MAX {
        *kept = None;
    }
    drop(kept);
    assert!(failure.is_none(), "the member has failed: {failure:?}");
    response
}

fn settings() -> api::Settings {
    api::Settings {
        txn_ops_max: 128,
        request_bytes_max: 1 << 20,
        bcrypt_cost: Cost::new(4).expect("the lowest cost"),
        election: Duration::from_secs(1),
    }
}

fn transport(folder: &std::path::Path, registry: telemetry::Registry) -> peer::Options {
    let clock: Arc<dyn env::Clock> = Arc::new(env::RealClock::new());
    let snapshots = Snapshots::new(Arc::new(env::RealDisk), Arc::clone(&clock), folder);
    peer::Options::new(MemberId(1), CLUSTER, snapshots, clock, registry)
}

fn options(data: PathBuf) -> Options {
    Options {
        name: "m1".to_owned(),
        paths: data_dir::Paths::new(&data, None),
        initial_cluster: "m1=http://127.0.0.1:2380".to_owned(),
        peer_urls: vec!["http://127.0.0.1:2380".parse().expect("a URL")],
        client_urls: vec!["http://127.0.0.1:2379".to_owned()],
        snapshot_count: 1000,
        catchup_entries: 100,
        keep: node::Keep { wals: Some(2), snapshots: Some(2) },
        segment_bytes: 1 << 20,
        unsafe_no_fsync: true,
        compaction_sleep: Duration::ZERO,
        downgrade_check: None,
        settings: node::Settings {
            request_bytes_max: 1 << 20,
            quota: apply::Quota::Unlimited,
            warning_apply: Duration::from_secs(10),
            ..node::Settings::default()
        },
        ..Options::default()
    }
}

/// Discards inbound peer messages, since the member has no peers.
async fn discard_inbound(mut inbound: Inbound) {
    while inbound.next().await.is_some() {}
}

/// Serves the client port.
async fn listen(
    listener: Listener,
    grpc: Grpc,
    endpoints: Endpoints<Server>,
    stop: tokio::sync::watch::Receiver<bool>,
) {
    let limits = httpd::Limits { concurrent_streams_max: 100, ..httpd::Limits::default() };
    let handlers = move |connection: httpd::Connection| {
        let mut session = grpc.session(service::Remote::new(&connection.remote_text()));
        let endpoints = endpoints.clone();
        let service = service_fn(move |request: Request<RequestBody>| {
            let (endpoints, (parts, _)) = (endpoints.clone(), request.into_parts());
            async move { Ok::<_, Infallible>(endpoints.call(&parts).await) }
        });
        (service, move |head: http2::Head<'_, grpc::Metadata>| session.open(head))
    };
    httpd::serve_with_exchanges(listener, httpd::Security::Plain, handlers, limits, stop).await;
}

/// The gRPC methods of the `etcdserverpb` package.
const CALLS: &[&str] = &[
    "KV/Range",
    "KV/Put",
    "KV/DeleteRange",
    "KV/Txn",
    "KV/Compact",
    "Lease/LeaseGrant",
    "Lease/LeaseRevoke",
    "Lease/LeaseTimeToLive",
    "Lease/LeaseLeases",
    "Cluster/MemberList",
    "Cluster/MemberUpdate",
    "Cluster/MemberPromote",
    "Cluster/MemberRemove",
    "Maintenance/Alarm",
    "Maintenance/Status",
    "Maintenance/Hash",
    "Maintenance/HashKV",
    "Maintenance/Downgrade",
    "Maintenance/MoveLeader",
    "Maintenance/Defragment",
    "Auth/AuthStatus",
    "Auth/Authenticate",
    "Auth/UserAdd",
    "Auth/UserGet",
    "Auth/UserList",
    "Auth/UserDelete",
    "Auth/UserChangePassword",
    "Auth/UserGrantRole",
    "Auth/UserRevokeRole",
    "Auth/RoleAdd",
    "Auth/RoleGet",
    "Auth/RoleList",
    "Auth/RoleDelete",
    "Auth/RoleGrantPermission",
    "Auth/RoleRevokePermission",
    "KV/RangeStream",
    "Lease/LeaseKeepAlive",
    "Watch/Watch",
    "Maintenance/Snapshot",
    "Auth/AuthEnable",
    "Auth/AuthDisable",
];

/// The gRPC methods of other packages.
const OTHER_CALLS: &[&str] = &[
    "v3lockpb.Lock/Lock",
    "v3lockpb.Lock/Unlock",
    "v3electionpb.Election/Campaign",
    "v3electionpb.Election/Proclaim",
    "v3electionpb.Election/Leader",
    "v3electionpb.Election/Resign",
    "grpc.health.v1.Health/Check",
];

/// The input selects a method, metadata and a body, which is sent raw or framed as one message.
fn grpc(input: &[u8]) -> u64 {
    let mut input = Input::new(input);
    let mut features = Features::default();
    let path = match input.below(24) {
        0 => format!("/{}", input.text()),
        1 => format!("/etcdserverpb.KV/{}", input.text()),
        3 => format!("/{}", OTHER_CALLS[input.below(OTHER_CALLS.len())]),
        _ => format!("/etcdserverpb.{}", CALLS[input.below(CALLS.len())]),
    };
    let mut request = Request::builder().method(Method::POST).uri(path.as_str());
    for _ in 0..input.below(3) {
        const NAMES: [&str; 7] = [
            "grpc-timeout",
            "grpc-encoding",
            "token",
            "authorization",
            "hasleader",
            "te",
            "client-api-version",
        ];
        const VALUES: [&str; 8] =
            ["1S", "0n", "99999999H", "gzip", "identity", "true", "trailers", "-1m"];
        let name = NAMES[input.below(7)];
        let value = if input.one_in(3) { input.text() } else { VALUES[input.below(8)].to_owned() };
        if let Ok(value) = HeaderValue::from_str(&value) {
            request = request.header(HeaderName::from_static(name), value);
        }
    }
    request = request.header("content-type", "application/grpc").header("te", "trailers");
    let is_raw = input.one_in(4);
    let bytes = input.rest();
    let body = if is_raw { Bytes::copy_from_slice(bytes) } else { framed(bytes) };
    let Ok(request) = request.body(()) else { return features.number() };
    serving(|serving| {
        let exchange = async { call(&serving.socket, request, body).await.unwrap_or_default() };
        let result = serving
            .runtime
            .block_on(async { tokio::time::timeout(RESPONSE_TIMEOUT, exchange).await });
        match result {
            Ok((status, size)) => {
                let status = status.map(|status| status.as_bytes().to_vec());
                let call = path.strip_prefix("/etcdserverpb.").unwrap_or_default();
                features.note(CALLS.iter().position(|known| *known == call).unwrap_or(99) as u64);
                status.unwrap_or_default().iter().for_each(|byte| features.note(u64::from(*byte)));
                features.size(size);
            }
            Err(_) => features.note(99),
        }
    });
    features.number()
}

/// Makes a call on a new connection. Returns its status, if it came soon, and the response's size.
async fn call(
    socket: &Path,
    request: Request<()>,
    body: Bytes,
) -> Result<(Option<HeaderValue>, usize), h2::Error> {
    let stream = UnixStream::connect(socket).await.expect("the member listens");
    let (mut client, connection) = h2::client::handshake(stream).await?;
    tokio::spawn(connection);
    let (response, mut sender) = client.send_request(request, false)?;
    sender.send_data(body, true)?;
    let (head, mut body) = response.await?.into_parts();
    let mut size = 0;
    for _ in 0..FRAMES_MAX {
        let Some(data) = body.data().await else {
            let last = body.trailers().await?.unwrap_or(head.headers);
            return Ok((last.get("grpc-status").cloned(), size));
        };
        size += data?.len();
    }
    Ok((None, size))
}

fn framed(message: &[u8]) -> Bytes {
    let length = (message.len() as u32).to_be_bytes();
    [&[0][..], &length, message].concat().into()
}

fn grpc_seeds() -> Vec<Vec<u8>> {
    let all = pb::RangeRequest { key: "\0".into(), range_end: "\0".into(), ..Default::default() };
    let put = pb::PutRequest { key: "k".into(), value: "v".into(), ..Default::default() };
    let txn = super::decode::request().txn.unwrap_or_default();
    let user =
        pb::AuthUserAddRequest { name: "u".into(), password: "p".into(), ..Default::default() };
    let create = pb::WatchCreateRequest { key: "k".into(), ..Default::default() };
    let union = pb::watch_request::RequestUnion::CreateRequest(create);
    let watch = pb::WatchRequest { request_union: Some(union) };
    let messages = [
        all.encode_to_vec(),
        put.encode_to_vec(),
        txn.encode_to_vec(),
        pb::LeaseGrantRequest { ttl: 60, id: 7 }.encode_to_vec(),
        user.encode_to_vec(),
        watch.encode_to_vec(),
        pb::CompactionRequest { revision: 1, physical: true }.encode_to_vec(),
    ];
    let calls = 0..CALLS.len() as u8;
    // A known method, no metadata, one framed message.
    let mut seeds: Vec<Vec<u8>> = calls
        .flat_map(|call| {
            messages.iter().map(move |message| [&[2, call, 0, 0][..], message].concat())
        })
        .collect();
    seeds.push([&[2, 0, 0, 1][..], &framed(&messages[0])].concat());
    seeds
}

/// Writes the input to the client port, then closes the write half.
fn http_edge(input: &[u8]) -> u64 {
    let mut features = Features::default();
    serving(|serving| {
        let exchange = async {
            let mut stream =
                UnixStream::connect(&serving.socket).await.expect("the member listens");
            // The server may close the connection before it has read everything.
            let _ = stream.write_all(input).await;
            let _ = stream.shutdown().await;
            let mut response = vec![0; 4096];
            let mut length = 0;
            while let Ok(read @ 1..) = stream.read(&mut response[length..]).await {
                length += read;
            }
            response.truncate(length);
            response
        };
        let response = serving.runtime.block_on(async {
            tokio::time::timeout(RESPONSE_TIMEOUT, exchange).await.unwrap_or_default()
        });
        let line = response.split(|byte| *byte == b'\r').next().unwrap_or_default();
        line.iter().take(40).for_each(|byte| features.note(u64::from(*byte)));
        features.size(response.len());
    });
    features.number()
}

fn http_seeds() -> Vec<Vec<u8>> {
    let mut seeds: Vec<Vec<u8>> =
        ["/health?serializable=true", "/version", "/livez", "/debug/vars"]
            .iter()
            .map(|path| format!("GET {path} HTTP/1.1\r\nHost: a\r\n\r\n").into_bytes())
            .collect();
    seeds.push(
        b"POST /etcdserverpb.KV/Range HTTP/1.1\r\nHost: a\r\nContent-Type: application/grpc\r\n\
          Transfer-Encoding: chunked\r\n\r\n5\r\n\0\0\0\0\0\r\n0\r\n\r\n"
            .to_vec(),
    );
    // The HTTP/2 preface, empty settings, and a request encoded from the static table: GET, http, /
    // and an authority.
    let preface = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
    let settings = [0, 0, 0, 4, 0, 0, 0, 0, 0];
    let head = [0x82, 0x86, 0x84, 0x41, 0x01, b'a'];
    let headers = [&[0, 0, 6, 1, 5, 0, 0, 0, 1][..], &head].concat();
    seeds.push([&preface[..], &settings, &headers].concat());
    // A gRPC request, with literal path and content type, followed by a data frame.
    let mut head = vec![0x83, 0x86, 0x04, 22];
    head.extend(b"/etcdserverpb.KV/Range");
    head.extend([0x41, 1, b'a', 0x0f, 0x10, 16]);
    head.extend(b"application/grpc");
    let headers = [&[0, 0, head.len() as u8, 1, 4, 0, 0, 0, 1][..], &head].concat();
    let data = [&[0, 0, 5, 0, 1, 0, 0, 0, 1][..], &[0; 5]].concat();
    seeds.push([&preface[..], &settings, &headers, &data].concat());
    seeds
}
