//! A minimal HTTP client for health checks and metrics.

use crate::poll::DEADLINE;
use anyhow::{Context, Result};
use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::time::Duration;

/// An HTTP response.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HttpReply {
    /// The status code.
    pub status: u16,
    /// The raw body as text, including the chunk sizes of a chunked body.
    pub body: String,
}

/// Sends a GET request to a port on 127.0.0.1.
///
/// # Errors
/// If the request fails or times out after [`DEADLINE`].
pub fn http_get(port: u16, path: &str) -> Result<HttpReply> {
    http_get_at(SocketAddr::from((Ipv4Addr::LOCALHOST, port)), path)
}

/// Sends a GET request to any address.
///
/// # Errors
/// If the request fails or times out after [`DEADLINE`].
pub fn http_get_at(address: SocketAddr, path: &str) -> Result<HttpReply> {
    http_get_within(address, path, DEADLINE)
}

pub fn http_get_within(address: SocketAddr, path: &str, timeout: Duration) -> Result<HttpReply> {
    let mut stream = TcpStream::connect_timeout(&address, timeout).context("connect")?;
    stream.set_read_timeout(Some(timeout)).context("set a timeout")?;
    let request = format!("GET {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).context("send the request")?;
    let mut reply = Vec::new();
    stream.read_to_end(&mut reply).context("read the response")?;
    let reply = String::from_utf8_lossy(&reply);
    let (head, body) = reply.split_once("\r\n\r\n").context("the response head is incomplete")?;
    let status = head.split(' ').nth(1).and_then(|status| status.parse().ok());
    Ok(HttpReply { status: status.context("the response has no status")?, body: body.to_owned() })
}
