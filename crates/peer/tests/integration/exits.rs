//! A peer's exit is reported however its address fails afterwards.

use std::future::Future;
use std::io::{self, ErrorKind};
use std::pin::Pin;
use std::sync::Arc;

use harness::poll::DEADLINE;
use peer::{Connector, Io, PeerUrl, Plain};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::support::{Member, connect};

/// What a dial meets once the peer's port is closed.
#[derive(Clone, Copy)]
enum DeadAddress {
    Fails(ErrorKind),
    Silent,
    /// A TCP relay accepts the connection, and closes it.
    Relay,
    /// An HTTP proxy responds with an error of its own.
    BadGateway,
}

impl Connector for DeadAddress {
    fn connect<'a>(
        &'a self,
        url: &'a PeerUrl,
    ) -> Pin<Box<dyn Future<Output = io::Result<Box<dyn Io>>> + Send + 'a>> {
        Box::pin(async move {
            if let Ok(connection) = Plain.connect(url).await {
                return Ok(connection);
            }
            match self {
                Self::Fails(kind) => Err((*kind).into()),
                Self::Silent => std::future::pending().await,
                Self::Relay => Ok(Box::new(tokio::io::duplex(1).0) as Box<dyn Io>),
                Self::BadGateway => Ok(bad_gateway()),
            }
        })
    }
}

/// A connection on which the first request gets a 502 response.
fn bad_gateway() -> Box<dyn Io> {
    let (near, mut far) = tokio::io::duplex(4096);
    tokio::spawn(async move {
        far.read_u8().await?;
        far.write_all(b"HTTP/1.1 502 Bad Gateway\r\ncontent-length: 0\r\n\r\n").await?;
        far.read_to_end(&mut Vec::new()).await
    });
    Box::new(near)
}

async fn assert_exit_is_reported(address: DeadAddress) {
    let survivor = Member::start_with(1, |options| options.connector = Arc::new(address)).await;
    let mut dead = Member::start(2).await;
    connect(&[&survivor, &dead]).await;

    dead.transport.stop();
    dead.stop_listening().await;

    let exit = tokio::time::timeout(DEADLINE, survivor.transport.next_exit()).await;
    assert_eq!(exit, Ok(dead.id));
}

#[tokio::test]
async fn exit_is_reported_if_the_name_no_longer_resolves() {
    assert_exit_is_reported(DeadAddress::Fails(ErrorKind::NotFound)).await;
}

#[tokio::test]
async fn exit_is_reported_if_the_other_address_family_has_no_route() {
    assert_exit_is_reported(DeadAddress::Fails(ErrorKind::NetworkUnreachable)).await;
}

#[tokio::test]
async fn exit_is_reported_if_the_address_drops_packets() {
    assert_exit_is_reported(DeadAddress::Silent).await;
}

#[tokio::test]
async fn exit_is_reported_behind_a_tcp_relay() {
    assert_exit_is_reported(DeadAddress::Relay).await;
}

#[tokio::test]
async fn exit_is_reported_behind_an_http_proxy() {
    assert_exit_is_reported(DeadAddress::BadGateway).await;
}
