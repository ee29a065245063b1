//! The probes of a peer, over in-memory connections.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};

use harness::poll::until_async;
use peer::{Connector, Io, PeerUrl};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, DuplexStream};
use types::MemberId;

use crate::support::Member;

const PEER: MemberId = MemberId(2);

/// A peer that responds only to probes.
#[derive(Default)]
struct Probed {
    refuses_dials: AtomicBool,
    /// The most probes that one connection has had.
    probes: Arc<AtomicUsize>,
}

impl Connector for Probed {
    fn connect<'a>(
        &'a self,
        _: &'a PeerUrl,
    ) -> Pin<Box<dyn Future<Output = io::Result<Box<dyn Io>>> + Send + 'a>> {
        Box::pin(async {
            if self.refuses_dials.load(Relaxed) {
                return Err(io::ErrorKind::ConnectionRefused.into());
            }
            let (near, far) = tokio::io::duplex(4096);
            tokio::spawn(respond(far, Arc::clone(&self.probes)));
            Ok(Box::new(near) as Box<dyn Io>)
        })
    }
}

async fn respond(stream: DuplexStream, probes: Arc<AtomicUsize>) {
    let body = r#"{"OK":true,"Now":"2026-11-28T10:20:30Z"}"#;
    let response = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    let mut lines = BufReader::new(stream).lines();
    let mut count = 0;
    while let Ok(Some(line)) = lines.next_line().await {
        if line.starts_with("GET /raft/probing") {
            count += 1;
            probes.fetch_max(count, Relaxed);
            lines.get_mut().write_all(response.as_bytes()).await.unwrap();
        }
    }
}

async fn after_first_probes() -> (Member, Arc<Probed>) {
    let peer = Arc::new(Probed::default());
    let member = Member::start_with(1, |options| options.connector = Arc::clone(&peer) as _).await;
    member.transport.add_peer(PEER, &["http://peer.invalid:2380".to_owned()]);
    until_async("a round trip", async || member.transport.round_trip(PEER).is_some()).await;
    (member, peer)
}

#[tokio::test]
async fn first_request_of_a_connection_gives_no_round_trip_time() {
    let (_member, peer) = after_first_probes().await;
    assert!(peer.probes.load(Relaxed) >= 2);
}

#[tokio::test]
#[ignore = "waits for a minute"]
async fn open_connections_do_not_hide_failing_dials() {
    let (member, peer) = after_first_probes().await;
    until_async("both routes have dialed", async || peer.probes.load(Relaxed) >= 3).await;
    assert!(!member.transport.has_failed_probe(PEER));

    peer.refuses_dials.store(true, Relaxed);
    for count in 4..=15 {
        until_async("the next probe", async || peer.probes.load(Relaxed) >= count).await;
    }
    until_async("a failed probe", async || member.transport.has_failed_probe(PEER)).await;
    assert!(member.transport.round_trip(PEER).is_some());

    peer.refuses_dials.store(false, Relaxed);
    until_async("no failed probe", async || !member.transport.has_failed_probe(PEER)).await;
}
