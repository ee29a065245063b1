//! The peer API and the raft transport endpoints.

use bytes::Bytes;
use http::{HeaderValue, Method, Request};
use http_body_util::Full;
use peer_api::{PeerRequest, PeerResponse};
use prost::Message;
use proto::etcdserverpb as pb;
use proto::raftpb::{self, MessageType};
use types::ClusterId;

use super::{Fixture, RESPONSE_TIMEOUT, serving};
use crate::features::Features;
use crate::input::Input;
use crate::targets::raft_message;

const COPIES: &str = "/members/copies";
const PATHS: [&str; 15] = [
    "/members",
    "/members/promote/5",
    "/members/promote/",
    "/members/hashkv",
    "/version",
    "/downgrade/enabled",
    "/leases",
    "/leases/internal",
    COPIES,
    "/members/copies/",
    "/members/entries/",
    "/nothing",
    "/members/digest",
    "/members/deadlines",
    "/members/status",
];

/// Requests to the peer API: members, versions, leases, hashes and repair.
pub(super) fn peer_api_requests(input: &[u8]) -> u64 {
    let mut input = Input::new(input);
    let mut features = Features::default();
    let mut path = PATHS[input.below(PATHS.len())].to_owned();
    if input.one_in(4) {
        path.push_str(&input.text());
    }
    let Some(method) = peer_api::rule_for(&path).map(|rule| rule.method) else { return 1 };
    let other_cluster = input.one_in(3).then(|| input.one_in(2).then(|| ClusterId(input.number())));
    let token = input.one_in(6).then(|| input.text());
    let offset = input.number();
    let body = Some(("", Bytes::copy_from_slice(input.rest())));
    features.note(PATHS.iter().position(|known| *known == path).unwrap_or(99) as u64);
    serving(|serving| {
        let cluster = other_cluster.unwrap_or(Some(serving.node().cluster_id()));
        let url = String::new();
        let request =
            PeerRequest { url, method, path, cluster, token, body, timeout: RESPONSE_TIMEOUT };
        let response = send(serving, request.clone(), &mut features);
        // The ID of a database copy cannot be guessed, so take it from the response.
        let transfer = response.filter(|response| request.path == COPIES && response.status == 200);
        if let Some(copy) = transfer.and_then(|transfer| transfer.body.first_chunk().copied()) {
            let path = format!("{COPIES}/{:x}/{offset}", u64::from_le_bytes(copy));
            let method = peer_api::Method::Get;
            send(serving, PeerRequest { method, path, ..request }, &mut features);
        }
    });
    features.number()
}

fn send(serving: &Fixture, request: PeerRequest, features: &mut Features) -> Option<PeerResponse> {
    let exchange =
        async { tokio::time::timeout(RESPONSE_TIMEOUT, serving.node().serve_peer(request)).await };
    let response = serving.runtime.block_on(exchange).ok()?;
    features.note(u64::from(response.status));
    features.size(response.body.len());
    Some(response)
}

pub(super) fn peer_api_seeds() -> Vec<Vec<u8>> {
    let with = |path: u8, body: &[u8]| [&[path, 0, 0, 0, 0][..], body].concat();
    let inner = pb::LeaseTimeToLiveRequest { id: 7, keys: true };
    let request = proto::leasepb::LeaseInternalRequest { lease_time_to_live_request: Some(inner) };
    vec![
        with(0, b""),
        with(1, b""),
        with(3, br#"{"revision":1}"#),
        with(4, b""),
        with(5, b""),
        with(6, &pb::LeaseKeepAliveRequest { id: 7 }.encode_to_vec()),
        with(7, &request.encode_to_vec()),
        with(8, b"any 2"),
        with(8, b"settled 2"),
        // With a length-prefixed path suffix.
        [&[9, 1, 3][..], b"1/0"].concat(),
        [&[10, 1, 1][..], b"2"].concat(),
    ]
}

/// Raft transport requests: messages, snapshots followed by a database, and streams.
pub(super) fn peer_requests(input: &[u8]) -> u64 {
    let mut input = Input::new(input);
    let mut features = Features::default();
    let (method, mut path) = match input.below(6) {
        0 | 1 => (Method::POST, "/raft".to_owned()),
        2 | 3 => (Method::POST, "/raft/snapshot".to_owned()),
        4 => (Method::GET, "/raft/probing".to_owned()),
        _ => (Method::GET, format!("/raft/stream/{}/2", ["message", "msgapp"][input.below(2)])),
    };
    if input.one_in(10) {
        path.extend(input.text().chars().filter(char::is_ascii_graphic));
    }
    let method = if input.one_in(12) { Method::PUT } else { method };
    let mut request = Request::builder().method(method).uri(path.as_str());
    for (name, default) in [
        ("x-etcd-cluster-id", "c1"),
        ("x-server-from", "2"),
        ("x-server-version", "3.7.1"),
        ("x-min-cluster-version", "3.0.0"),
        ("x-raft-to", "1"),
        ("x-peerurls", "http://127.0.0.1:1"),
    ] {
        let value = if input.one_in(10) { input.text() } else { default.to_owned() };
        if let Ok(value) = HeaderValue::from_str(&value) {
            request = request.header(name, value);
        }
    }
    let body = Full::new(Bytes::copy_from_slice(input.rest()));
    let Ok(request) = request.body(body) else { return 1 };
    serving(|serving| {
        let result = serving.runtime.block_on(async {
            tokio::time::timeout(RESPONSE_TIMEOUT, serving.transport.serve(request)).await
        });
        if let Ok(response) = result {
            features.note(u64::from(response.status().as_u16()));
        }
    });
    features.size(path.len());
    features.number()
}

pub(super) fn peer_seeds() -> Vec<Vec<u8>> {
    let message = raft_message().encode_to_vec();
    let metadata = raftpb::SnapshotMetadata { index: 9, term: 2, ..Default::default() };
    let snapshot = raftpb::Snapshot { data: Bytes::new(), metadata };
    let snapshot = raftpb::Message {
        message_type: MessageType::Snap,
        entries: Vec::new(),
        snapshot: Some(Box::new(snapshot)),
        ..raft_message()
    };
    let snapshot = snapshot.encode_to_vec();
    let length = (snapshot.len() as u64).to_be_bytes();
    // Zero choices keep the default path, method and headers.
    let defaults = [0; 8];
    vec![
        [&[0][..], &defaults, &message].concat(),
        [&[2][..], &defaults, &length, &snapshot, b"database"].concat(),
        [&[4][..], &defaults].concat(),
        [&[5, 0][..], &defaults].concat(),
        [&[5, 1][..], &defaults].concat(),
    ]
}
