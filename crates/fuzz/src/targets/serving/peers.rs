//! What other members ask of the member, and what they send it.

use bytes::Bytes;
use http::{HeaderValue, Method, Request};
use http_body_util::Full;
use node::peer_api::{PeerRequest, PeerResponse};
use prost::Message;
use proto::etcdserverpb as pb;
use proto::raftpb::{self, MessageType};
use types::ClusterId;

use super::{PATIENCE, Serving, serving};
use crate::features::Features;
use crate::input::Input;
use crate::targets::raft_message;

const COPIES: &str = "/members/copies";
const QUESTIONS: [&str; 12] = [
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
];

/// What members ask each other.
pub(super) fn peer_questions(input: &[u8]) -> u64 {
    let mut input = Input::new(input);
    let mut features = Features::default();
    let mut path = QUESTIONS[input.below(QUESTIONS.len())].to_owned();
    if input.one_in(4) {
        path.push_str(&input.text());
    }
    let Some(method) = node::peer_api::method(&path) else { return 1 };
    let other_cluster = input.one_in(3).then(|| input.one_in(2).then(|| ClusterId(input.number())));
    let token = input.one_in(6).then(|| input.text());
    let offset = input.number();
    let body = Some(("", Bytes::copy_from_slice(input.rest())));
    features.note(QUESTIONS.iter().position(|known| *known == path).unwrap_or(99) as u64);
    serving(|serving| {
        let cluster = other_cluster.unwrap_or(Some(serving.node().ids().0));
        let url = String::new();
        let question = PeerRequest { url, method, path, cluster, token, body, timeout: PATIENCE };
        let answer = ask(serving, question.clone(), &mut features);
        // The number of a copy is not to be guessed.
        let lent = answer.filter(|answer| question.path == COPIES && answer.status == 200);
        if let Some(copy) = lent.and_then(|lent| lent.body.first_chunk().copied()) {
            let path = format!("{COPIES}/{:x}/{offset}", u64::from_le_bytes(copy));
            let method = node::peer_api::Method::Get;
            ask(serving, PeerRequest { method, path, ..question }, &mut features);
        }
    });
    features.number()
}

fn ask(serving: &Serving, question: PeerRequest, features: &mut Features) -> Option<PeerResponse> {
    let asking =
        async { tokio::time::timeout(PATIENCE, serving.node().serve_peer(question)).await };
    let answer = serving.runtime.block_on(asking).ok()?;
    features.note(u64::from(answer.status));
    features.size(answer.body.len());
    Some(answer)
}

pub(super) fn question_seeds() -> Vec<Vec<u8>> {
    let with = |path: u8, body: &[u8]| [&[path, 0, 0, 0, 0][..], body].concat();
    let inner = pb::LeaseTimeToLiveRequest { id: 7, keys: true };
    let asked = proto::leasepb::LeaseInternalRequest { lease_time_to_live_request: Some(inner) };
    vec![
        with(0, b""),
        with(1, b""),
        with(3, br#"{"revision":1}"#),
        with(4, b""),
        with(5, b""),
        with(6, &pb::LeaseKeepAliveRequest { id: 7 }.encode_to_vec()),
        with(7, &asked.encode_to_vec()),
        with(8, b"any 2"),
        with(8, b"settled 2"),
        // With more of the path, and how long that is.
        [&[9, 1, 3][..], b"1/0"].concat(),
        [&[10, 1, 1][..], b"2"].concat(),
    ]
}

/// What members send each other: messages, snapshots with a database behind, streams.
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
    for (name, sound) in [
        ("x-etcd-cluster-id", "c1"),
        ("x-server-from", "2"),
        ("x-server-version", "3.7.1"),
        ("x-min-cluster-version", "3.0.0"),
        ("x-raft-to", "1"),
        ("x-peerurls", "http://127.0.0.1:1"),
    ] {
        let value = if input.one_in(10) { input.text() } else { sound.to_owned() };
        if let Ok(value) = HeaderValue::from_str(&value) {
            request = request.header(name, value);
        }
    }
    let body = Full::new(Bytes::copy_from_slice(input.rest()));
    let Ok(request) = request.body(body) else { return 1 };
    serving(|serving| {
        let answered = serving.runtime.block_on(async {
            tokio::time::timeout(PATIENCE, serving.transport.serve(request)).await
        });
        if let Ok(answer) = answered {
            features.note(u64::from(answer.status().as_u16()));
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
    // No second path, method or header of the input's own.
    let sound = [0; 8];
    vec![
        [&[0][..], &sound, &message].concat(),
        [&[2][..], &sound, &length, &snapshot, b"database"].concat(),
        [&[4][..], &sound].concat(),
        [&[5, 0][..], &sound].concat(),
        [&[5, 1][..], &sound].concat(),
    ]
}
