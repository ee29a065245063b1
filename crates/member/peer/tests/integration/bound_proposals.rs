//! What a member knows of its peer's support for proposals with a term.

use harness::poll::until_async;
use http::{Method, StatusCode};
use proto::raftpb::MessageType;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;

use crate::support::{Member, STREAM_HEAD, connect, headers, message, send_request, set};

/// Returns a member and its peer, which has exited.
async fn after_the_exit_of_a_peer() -> (Member, Member) {
    let member = Member::start(1).await;
    let mut peer = Member::start(2).await;
    assert!(!member.transport.accepts_bound_proposals(peer.id));
    connect(&[&member, &peer]).await;
    until_async("support", async || member.transport.accepts_bound_proposals(peer.id)).await;

    peer.transport.stop();
    peer.stop_listening().await;
    until_async("the exit", async || member.transport.active_since(peer.id).is_none()).await;
    assert!(member.transport.accepts_bound_proposals(peer.id), "a broken stream says nothing");
    (member, peer)
}

#[tokio::test]
async fn stream_without_the_header_ends_the_support() {
    let (member, peer) = after_the_exit_of_a_peer().await;

    let go_etcd = TcpListener::bind(peer.address).await.unwrap();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = go_etcd.accept().await {
            let _ = stream.read(&mut [0; 4096]).await;
            let _ = stream.write_all(STREAM_HEAD).await;
        }
    });

    until_async("no support", async || !member.transport.accepts_bound_proposals(peer.id)).await;
}

#[tokio::test]
async fn each_post_says_whether_there_is_support() {
    let (member, peer) = after_the_exit_of_a_peer().await;

    for has_header in [false, true] {
        let mut headers = headers(peer.id);
        if has_header {
            set(&mut headers, "x-oxetcd-bound-proposals", "true");
        }
        let heartbeat = message(MessageType::Heartbeat, peer.id, member.id).encode_to_vec();
        let response = send_request(&member, Method::POST, "/raft", headers, heartbeat).await;

        assert_eq!(response.status, StatusCode::NO_CONTENT);
        assert_eq!(member.transport.accepts_bound_proposals(peer.id), has_header);
    }
}
