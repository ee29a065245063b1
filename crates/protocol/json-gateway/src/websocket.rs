//! Calls over WebSocket, compatible with Go's grpc-websocket-proxy.
//!
//! The client's messages form the request body, and each JSON value of the response body is sent as
//! one text message. The server closes the socket when the call is over.
//!
//! Invariant: the socket is read only while at most one message waits for the call.

use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{self, BoxStream};
use futures_util::{FutureExt, SinkExt, StreamExt};
use http::header::{
    CONNECTION, COOKIE, SEC_WEBSOCKET_ACCEPT, SEC_WEBSOCKET_KEY, SEC_WEBSOCKET_PROTOCOL,
    SEC_WEBSOCKET_VERSION, UPGRADE,
};
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode};
use hyper::upgrade::{OnUpgrade, Upgraded};
use hyper_util::rt::TokioIo;
use proto::error::Code;
use service::{Caller, Error};
use tokio::sync::mpsc;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;
use tokio_tungstenite::tungstenite::protocol::frame::Frame;
use tokio_tungstenite::tungstenite::protocol::frame::coding::{CloseCode, Data, OpCode};
use tokio_tungstenite::tungstenite::protocol::{CloseFrame, Role, WebSocketConfig};
use tokio_tungstenite::tungstenite::{self, Message};

use crate::input::{self, Transport};
use crate::metadata::Metadata;
use crate::metered::Metered;
use crate::response::{self, Body, Part};
use crate::{Gateway, Route, call};

/// How long a client has for the closing handshake, and for reading after the server has stopped.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
const READ_BUFFER_BYTES: usize = 8 << 10;

type Socket = WebSocketStream<Metered<TokioIo<Upgraded>>>;

/// Whether the request asks for a WebSocket upgrade.
pub(crate) fn is_upgrade(headers: &HeaderMap) -> bool {
    has_token(headers, &CONNECTION, "upgrade") && has_token(headers, &UPGRADE, "websocket")
}

/// Responds to the opening handshake and serves the socket in a task of its own.
pub(crate) fn accept<B>(
    gateway: Gateway,
    route: &'static Route,
    remote: service::Remote,
    mut request: Request<B>,
) -> Result<Response<Body>, Error> {
    let upgrade = request.extensions_mut().remove::<OnUpgrade>();
    let headers = request.headers();
    let is_valid =
        request.method() == Method::GET && has_token(headers, &SEC_WEBSOCKET_VERSION, "13");
    let key = headers.get(SEC_WEBSOCKET_KEY).filter(|key| is_valid && !key.is_empty());
    let (Some(key), Some(upgrade)) = (key, upgrade) else {
        let error = Error::new(Code::InvalidArgument, "invalid WebSocket handshake");
        let mut response = response::unary_error(&error);
        response.headers_mut().insert(SEC_WEBSOCKET_VERSION, HeaderValue::from_static("13"));
        return Ok(response);
    };

    let mut metadata = Metadata::parse(headers, remote)?;
    if let Some(token) = browser_token(headers) {
        metadata.caller.token = Some(token.to_owned());
    }

    let mut response = Response::builder()
        .status(StatusCode::SWITCHING_PROTOCOLS)
        .header(UPGRADE, "websocket")
        .header(CONNECTION, "Upgrade")
        .header(SEC_WEBSOCKET_ACCEPT, derive_accept_key(key.as_bytes()));
    // A browser fails the connection unless the server selects one of its subprotocols.
    if subprotocols(headers).starts_with("Bearer") {
        response = response.header(SEC_WEBSOCKET_PROTOCOL, "Bearer");
    }

    // The upgrade completes only after this response is sent, so it cannot be awaited here.
    tokio::spawn(serve(gateway, route, metadata, upgrade).boxed());
    Ok(response.body(Body::empty()).expect("the headers are valid"))
}

async fn serve(gateway: Gateway, route: &'static Route, metadata: Metadata, upgrade: OnUpgrade) {
    let Ok(connection) = upgrade.await else { return };
    let bytes_max = Some(input::json_bytes_max(gateway.message_bytes_max));
    let config = WebSocketConfig::default()
        .read_buffer_size(READ_BUFFER_BYTES)
        .max_message_size(bytes_max)
        .max_frame_size(bytes_max);
    let connection =
        Metered::new(TokioIo::new(connection), metadata.remote.allotment(route.method));
    let socket = Socket::from_raw_socket(connection, Role::Server, Some(config)).await;

    let service = std::sync::Arc::clone(&gateway.service);
    let (sender, mut receiver) = mpsc::channel(1);
    // Messages are separated like lines of a body, which also ends a top-level number.
    let chunks = stream::poll_fn(move |context| receiver.poll_recv(context))
        .flat_map(|message| stream::iter([Ok(message), Ok(Bytes::from_static(b"\n"))]));
    let responses = async move {
        let output =
            call::run(gateway, route, metadata, Transport::WebSocket, chunks.boxed()).await;
        response::from_output(route, output).await.into_body().into_parts()
    };

    // The call itself ends at a stop. This also ends a socket whose client does not read.
    let stopped = async {
        service.stream_aborted(&Caller::default()).await;
        tokio::time::sleep(CLOSE_TIMEOUT).await;
    };
    tokio::select! {
        () = relay_and_close(socket, sender, responses.flatten_stream().boxed()) => {}
        () = stopped, if route.method.is_endless() => {}
    }
}

async fn relay_and_close(
    mut socket: Socket,
    requests: mpsc::Sender<Bytes>,
    responses: BoxStream<'static, Part>,
) {
    let code = match relay(&mut socket, requests, responses).await {
        Ok(code) => code,
        Err(tungstenite::Error::Capacity(_)) => CloseCode::Size,
        Err(tungstenite::Error::Utf8(_)) => CloseCode::Invalid,
        Err(_) => CloseCode::Protocol,
    };

    let handshake = async {
        // This fails if the client closed first; reading then sends the reply to its close frame.
        let _ = socket.close(Some(CloseFrame { code, reason: "".into() })).await;
        while let Some(Ok(_)) = socket.next().await {}
    };
    let _ = tokio::time::timeout(CLOSE_TIMEOUT, handshake).await;
}

/// Passes messages both ways until the call is over or the client closes the socket.
async fn relay(
    socket: &mut Socket,
    requests: mpsc::Sender<Bytes>,
    mut responses: BoxStream<'static, Part>,
) -> Result<CloseCode, tungstenite::Error> {
    let mut pending: Option<Bytes> = None;
    // The kind of the next fragment, if the response comes in pieces.
    let mut fragment = Data::Text;

    loop {
        tokio::select! {
            response = responses.next() => match response {
                Some(Part::Value(value)) => {
                    let text = value.slice(..value.trim_ascii_end().len());
                    socket.send(Message::Text(text.try_into()?)).await?;
                }
                Some(Part::Piece(Ok(piece))) => {
                    let kind = OpCode::Data(fragment);
                    fragment = Data::Continue;
                    let is_final = false;
                    socket.send(Message::Frame(Frame::message(piece, kind, is_final))).await?;
                }
                Some(Part::Piece(Err(_))) => return Ok(CloseCode::Error),
                None => {
                    if fragment == Data::Continue {
                        let is_final = true;
                        let last = Frame::message(Bytes::new(), OpCode::Data(fragment), is_final);
                        socket.send(Message::Frame(last)).await?;
                    }
                    return Ok(CloseCode::Normal);
                }
            },
            permit = requests.reserve(), if pending.is_some() => {
                // A call that takes a single request has closed the channel; the rest is ignored.
                if let (Some(message), Ok(permit)) = (pending.take(), permit) {
                    permit.send(message);
                }
                socket.get_mut().release();
            }
            message = socket.next(), if pending.is_none() => match message.transpose()? {
                Some(Message::Text(text)) => pending = Some(text.into()),
                Some(Message::Binary(bytes)) => pending = Some(bytes),
                // Waits for the pong to be written, so that pongs cannot pile up in memory.
                Some(Message::Ping(payload)) => {
                    socket.get_mut().discount(payload.len());
                    socket.flush().await?;
                }
                Some(Message::Pong(payload)) => socket.get_mut().discount(payload.len()),
                Some(Message::Frame(_)) => {}
                Some(Message::Close(_)) | None => return Ok(CloseCode::Normal),
            },
        }
    }
}

/// The token in one of the two forms that a browser can send: the cookie `token`, or the
/// subprotocols `Bearer, <token>`.
fn browser_token(headers: &HeaderMap) -> Option<&str> {
    let lines = headers.get_all(COOKIE).iter().filter_map(|line| line.to_str().ok());
    let mut cookies = lines.flat_map(|line| line.split(';'));
    let cookie = cookies.find_map(|cookie| cookie.trim().strip_prefix("token="));
    let subprotocol = || Some(subprotocols(headers).split_once("Bearer,")?.1.trim());
    cookie.map(|token| token.trim_matches('"')).or_else(subprotocol)
}

fn subprotocols(headers: &HeaderMap) -> &str {
    headers.get(SEC_WEBSOCKET_PROTOCOL).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

/// Whether a comma-separated header lists the token.
fn has_token(headers: &HeaderMap, name: &HeaderName, token: &str) -> bool {
    let lines = headers.get_all(name).iter().filter_map(|line| line.to_str().ok());
    lines.flat_map(|line| line.split(',')).any(|item| item.trim().eq_ignore_ascii_case(token))
}
