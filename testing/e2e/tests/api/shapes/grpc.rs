//! Unary calls, errors and every streaming RPC.

use std::io::Write as _;

use e2e::bad_input::raw::frame;
use e2e::gateway_client;
use e2e::shapes::grpc::Call;
use e2e::{Member, server_under_test};
use flate2::write::GzEncoder;
use harness::GoRelease;
use prost::Message;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{
    LeaseGrantRequest, LeaseKeepAliveRequest, PutRequest, RangeRequest, WatchCreateRequest,
    WatchRequest,
};
use proto::v3electionpb::{CampaignRequest, LeaderRequest};
use proto::v3lockpb::LockRequest;

use super::{Proxy, Shapes, compare, member_with_keys};

const RANGE: &str = "/etcdserverpb.KV/Range";
const WATCH: &str = "/etcdserverpb.Watch/Watch";
const GRANT: &str = "/etcdserverpb.Lease/LeaseGrant";
const KEEP_ALIVE: &str = "/etcdserverpb.Lease/LeaseKeepAlive";
const SNAPSHOT: &str = "/etcdserverpb.Maintenance/Snapshot";
const OBSERVE: &str = "/v3electionpb.Election/Observe";

const GZIP: (&str, &str) = ("grpc-encoding", "gzip");

const LEASE: i64 = 7;
/// Enough requests that a server has several responses ready at once.
const BURST: usize = 20;

/// Starts a call that has one request.
fn start(endpoint: &str, path: &str, request: &impl Message) -> Call {
    let mut call = Call::open(endpoint, path, &[]);
    call.send_last(&frame(0, &request.encode_to_vec()));
    call
}

/// The shape of a call that has one request, and that the server finishes.
fn finite(endpoint: &str, path: &str, request: &impl Message) -> String {
    start(endpoint, path, request).read_to_end().shape()
}

fn compressed(request: &impl Message) -> Vec<u8> {
    let mut gzip = GzEncoder::new(Vec::new(), flate2::Compression::fast());
    gzip.write_all(&request.encode_to_vec()).unwrap();
    frame(1, &gzip.finish().unwrap()).into()
}

fn range(key: &'static str) -> RangeRequest {
    RangeRequest { key: key.into(), ..RangeRequest::default() }
}

fn create(key: &'static str, start_revision: i64) -> WatchRequest {
    let create = WatchCreateRequest { key: key.into(), start_revision, ..Default::default() };
    WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) }
}

fn unary_calls(endpoint: &str) -> Vec<(&'static str, String)> {
    let put = PutRequest { key: "put".into(), ..PutRequest::default() };
    let grant = LeaseGrantRequest { id: LEASE, ttl: 600 };
    let lock = LockRequest { name: "lock".into(), lease: LEASE };
    let campaign = CampaignRequest { name: "elected".into(), lease: LEASE, value: "v".into() };
    let with_header = |header, body: &[u8]| {
        Call::open(endpoint, RANGE, &[header]).send_last(body).read_to_end().shape()
    };
    let proto = ("content-type", "application/grpc+proto");

    // A list is sent while it is read, so the size of its first frame varies.
    let list = RangeRequest { range_end: "2".into(), ..range("1") };
    let compressed_list = with_header(GZIP, &compressed(&list));
    let list = finite(endpoint, RANGE, &list).replace("is short", "is full");

    vec![
        ("put", finite(endpoint, "/etcdserverpb.KV/Put", &put)),
        ("small range", finite(endpoint, RANGE, &range("small"))),
        ("range of 3 kB", finite(endpoint, RANGE, &range("3k"))),
        ("range of 100 kB", finite(endpoint, RANGE, &range("100k"))),
        ("range of 1 MB", finite(endpoint, RANGE, &range("1m"))),
        ("list of 1 MB", list),
        ("lease grant", finite(endpoint, GRANT, &grant)),
        ("lock", finite(endpoint, "/v3lockpb.Lock/Lock", &lock)),
        ("campaign", finite(endpoint, "/v3electionpb.Election/Campaign", &campaign)),
        ("error", finite(endpoint, RANGE, &range(""))),
        ("error with a percent sign", finite(endpoint, "/no%such service/Range", &())),
        ("error with a trailing space", finite(endpoint, "/nothing /Range", &())),
        ("content subtype", with_header(proto, &frame(0, &range("small").encode_to_vec()))),
        ("error with a content subtype", with_header(proto, &frame(0, &[]))),
        ("compressed request", with_header(GZIP, &compressed(&range("small")))),
        ("compressed range of 3 kB", with_header(GZIP, &compressed(&range("3k")))),
        ("compressed list of 1 MB", compressed_list),
    ]
}

fn watches(member: &Member, endpoint: &str) -> Vec<(&'static str, String)> {
    let open = || Call::open(endpoint, WATCH, &[]);
    let replay = |key| open().send(&[create(key, 1)]).read_messages(2).shape();
    let watchers = vec![create("shared", 0); BURST];

    let mut shared = open();
    shared.send(&watchers).read_messages(BURST);
    gateway_client::put(member, "shared", "v");
    shared.read_messages(2 * BURST);

    let mut waiting = Call::open_without_window(endpoint, WATCH, &[]);
    waiting.send(&watchers).barrier().open_window().read_messages(BURST);

    vec![
        ("watch without a request", open().shape()),
        ("watch of a past event", replay("small")),
        ("watch of 3 kB", replay("3k")),
        ("watch of 100 kB", replay("100k")),
        ("watch of 1 MB", replay("1m")),
        ("watchers of one key", shared.shape()),
        ("watch that waits for its window", waiting.shape()),
    ]
}

fn renewals(endpoint: &str) -> Vec<(&'static str, String)> {
    let open = || Call::open(endpoint, KEEP_ALIVE, &[]);
    // Go's proxy delays the renewal of a lease that another call already keeps alive.
    let burst = |id| {
        finite(endpoint, GRANT, &LeaseGrantRequest { id, ttl: 600 });
        [LeaseKeepAliveRequest { id }; BURST]
    };

    let mut closed = open();
    closed.send(&burst(LEASE + 1)).read_messages(BURST).send_last(&[]).read_to_end();

    let mut waiting = Call::open_without_window(endpoint, KEEP_ALIVE, &[]);
    waiting.send(&burst(LEASE + 2)).barrier().open_window().read_messages(BURST);

    vec![
        ("keep-alive without a request", open().shape()),
        ("keep-alive that is closed at once", open().send_last(&[]).read_to_end().shape()),
        ("renewals", closed.shape()),
        ("renewals that wait for their window", waiting.shape()),
    ]
}

fn response_streams(endpoint: &str) -> Vec<(&'static str, String)> {
    let observe =
        |name: &'static str| start(endpoint, OBSERVE, &LeaderRequest { name: name.into() });
    vec![
        ("snapshot", finite(endpoint, SNAPSHOT, &())),
        ("observer without a leader", observe("vacant").shape()),
        ("observer of a leader", observe("elected").read_messages(1).shape()),
    ]
}

/// The cases that both a member and a proxy serve. The unary calls create the lease and the leader.
fn common_cases(member: &Member, endpoint: &str) -> Vec<(&'static str, String)> {
    let mut cases = unary_calls(endpoint);
    cases.extend(watches(member, endpoint));
    cases.extend(renewals(endpoint));
    cases.extend(response_streams(endpoint));
    cases
}

fn named(cases: Vec<(&str, String)>) -> Shapes {
    cases.into_iter().map(|(name, shape)| (name.to_owned(), shape)).collect()
}

#[test]
fn calls_at_a_member_have_gos_shape() {
    compare("member", &GoRelease::V3_5.etcd().unwrap(), |program| {
        let member = member_with_keys(program, &[]);
        let endpoint = &member.endpoint();
        let mut cases = common_cases(&member, endpoint);

        let mut health = start(endpoint, "/grpc.health.v1.Health/Watch", &());
        cases.push(("health watch", health.read_messages(1).shape()));
        cases.push(("health check", finite(endpoint, "/grpc.health.v1.Health/Check", &())));
        named(cases)
    });
}

#[test]
fn calls_at_a_proxy_have_gos_shape() {
    compare("proxy", &GoRelease::V3_5.etcd().unwrap(), |program| {
        let member = member_with_keys(program, &[]);
        let proxy = Proxy::start(program, &member);
        named(common_cases(&member, &proxy.endpoint))
    });
}

#[test]
#[ignore = "third-party programs"]
fn range_streams_have_gos_shape() {
    compare("member", &GoRelease::V3_7.etcd().unwrap(), |program| {
        let member = member_with_keys(program, &[]);
        let stream = |key| finite(&member.endpoint(), "/etcdserverpb.KV/RangeStream", &range(key));
        named(vec![
            ("small range stream", stream("small")),
            ("range stream of 1 MB", stream("1m")),
            ("range stream with an error", stream("")),
        ])
    });
}

#[test]
fn user_agent_decides_on_early_headers_and_joined_messages() {
    e2e::require_oxetcd("Go etcd treats all clients alike");
    let member = Member::started("agents", server_under_test(), &[]);
    for (agent, has_early_headers, is_joined) in [
        ("grpc-go/1.82.1", true, true),
        ("kube-apiserver grpc-go/1.82.1", true, true),
        ("tonic/0.14.2", true, true),
        ("my-program tonic/0.9.0", true, true),
        ("grpc-python/1.60.0 grpc-c/37.0.0 (linux; chttp2)", true, true),
        ("grpc-java-netty/1.60.0", true, true),
        ("grpc-node-js/1.9.0", true, true),
        ("grpc-elixir/0.5.0", true, false),
        ("grpc-python-grpclib/0.4.7", true, false),
        ("", false, false),
    ] {
        let headers = if agent.is_empty() { vec![] } else { vec![("user-agent", agent)] };
        let mut call = Call::open(&member.endpoint(), KEEP_ALIVE, &headers);
        assert_eq!(call.shape().starts_with("headers"), has_early_headers, "{agent}");

        call.send(&[LeaseKeepAliveRequest { id: LEASE }; BURST]).read_messages(BURST);
        assert_eq!(call.shape().contains("in the same frame"), is_joined, "{agent}");
    }
}
