//! Connections that never finish a handshake affect no other connection.

use std::time::Instant;

use harness::poll::DEADLINE;
use tls::{HANDSHAKE_TIMEOUT, HANDSHAKES_MAX};
use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};
use tokio::net::TcpStream;

use super::support::member::{Member, wait_for_log};
use super::support::raw::{RawClient, request};
use super::support::{Pki, acceptor, connect, pipe, serve, take_warnings};

#[tokio::test]
async fn at_the_cap_only_the_oldest_stalled_handshake_is_evicted() {
    let pki = Pki::new();
    let acceptor = acceptor(&pki.options("server"));
    let mut stalled = Vec::new();
    for _ in 0..HANDSHAKES_MAX {
        let (acceptor, (near, far)) = (acceptor.clone(), duplex(64));
        stalled.push((near, tokio::spawn(async move { serve(&acceptor, far, None).await })));
        tokio::task::yield_now().await;
    }
    for _ in 0..2 {
        connect(&acceptor, &pki.options("client")).await.assert_accepted();
    }
    let (_near, oldest) = stalled.remove(0);
    assert_eq!(oldest.await.unwrap().unwrap_err(), "tls: too many unfinished handshakes");
    assert!(stalled.iter().all(|(_, task)| !task.is_finished()));
}

#[tokio::test]
async fn probe_that_connects_and_closes_is_no_warning() {
    let pki = Pki::new();
    let (_, far) = pipe();
    assert_eq!(serve(&acceptor(&pki.options("server")), far, None).await.unwrap_err(), "EOF");
    assert!(take_warnings().is_empty());
}

#[tokio::test]
async fn plain_text_and_stalled_handshakes_affect_only_their_connections() {
    let pki = Pki::new();
    let (member, client) = (Member::new(&pki), RawClient::of(&pki.client));
    let server = member.start();
    let mut established = client.dial(member.port()).await.unwrap();
    assert_eq!(request(&mut established, "/version", "").await.unwrap().status, 200);
    let start = Instant::now();
    let mut stalled = Vec::new();
    for port in [member.port(), member.peer.number()] {
        // Nothing at all, and the first bytes of a ClientHello.
        for prefix in [&[][..], &[22, 3, 1, 2, 0, 1]] {
            let mut stream = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
            stream.write_all(prefix).await.unwrap();
            stalled.push(stream);
        }
        let mut plain = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
        assert!(request(&mut plain, "/version", "").await.is_err());
        assert!(client.is_served(port).await);
    }
    wait_for_log(&server, "tls: first record does not look like a TLS handshake").await;
    for mut stream in stalled {
        // The established connection stays in use, since idle HTTP/1 connections are closed.
        while tokio::time::timeout(HANDSHAKE_TIMEOUT / 20, stream.read_u8()).await.is_err() {
            assert_eq!(request(&mut established, "/version", "").await.unwrap().status, 200);
            assert!(start.elapsed() < DEADLINE, "a stalled handshake stays open");
        }
        assert!(start.elapsed() >= HANDSHAKE_TIMEOUT);
    }
    wait_for_log(&server, "i/o timeout").await;
    assert_eq!(request(&mut established, "/version", "").await.unwrap().status, 200);
}
