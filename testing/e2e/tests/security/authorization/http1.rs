//! One HTTP/1.1 request on a connection of its own, with or without TLS.

use std::sync::Arc;

use bytes::Bytes;
use client::TlsOptions;
use env::{RealClock, RealDisk};
use harness::poll::DEADLINE;
use http_body_util::{BodyExt as _, Full};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

/// A status and a body.
pub type Response = (u16, String);

/// How much of a body to read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Until {
    End,
    /// For a stream that stays open.
    FirstLine,
}

/// Sends a request to a port on 127.0.0.1.
pub async fn send(
    (port, tls): (u16, Option<TlsOptions>),
    request: http::request::Builder,
    body: &str,
    until: Until,
) -> Response {
    let request = request.header("host", format!("127.0.0.1:{port}"));
    let request = request.body(Full::new(Bytes::from(body.to_owned()))).unwrap();
    let path = request.uri().to_string();
    let response = tokio::time::timeout(DEADLINE, async {
        let stream = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
        stream.set_nodelay(true).unwrap();
        let Some(options) = tls else { return exchange(stream, request, until).await };
        let context = tls::Context::load(options, Arc::new(RealDisk), Arc::new(RealClock::new()));
        let connector = tls::Connector::new(&context.unwrap(), tls::Protocol::Http1);
        let stream = connector.connect("127.0.0.1", stream).await.unwrap();
        Box::pin(exchange(stream, request, until)).await
    });
    Box::pin(response).await.unwrap_or_else(|_| panic!("{path} timed out"))
}

async fn exchange(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    request: http::Request<Full<Bytes>>,
    until: Until,
) -> Response {
    let (mut sender, connection) =
        hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.unwrap();
    tokio::spawn(connection);
    let (head, mut body) = sender.send_request(request).await.unwrap().into_parts();
    let mut text = String::new();
    while let Some(frame) = body.frame().await {
        text += &String::from_utf8_lossy(&frame.unwrap().into_data().unwrap_or_default());
        if let (Until::FirstLine, Some(end)) = (until, text.find('\n')) {
            text.truncate(end);
            break;
        }
    }
    (head.status.as_u16(), text)
}
