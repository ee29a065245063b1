//! A gRPC server that hands each call to the test, which decides on every message and every failure.

use bytes::{BufMut as _, Bytes};
use client::{Client, Config, EtcdError, User};
use h2::server::SendResponse;
use h2::{RecvStream, SendStream};
use http::{HeaderMap, Request, Response};
use prost::Message;
use proto::etcdserverpb::{AuthenticateResponse, LeaseKeepAliveResponse};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc::{Receiver, Sender, channel};
use tonic::Status;

use crate::support::options;
use crate::waits::soon;

/// The flag and the length before each gRPC message.
const PREFIX_BYTES: usize = 5;
/// The most calls that wait for the test.
const CALLS_MAX: usize = 16;
/// A TTL in seconds with which the next renewal is due only after the test.
pub const LONG_TTL: i64 = 3600;

pub struct ScriptedServer {
    calls: Receiver<Call>,
    /// The number of logins, which is also the newest token.
    pub logins: usize,
}

impl ScriptedServer {
    /// Returns the server and a client that has logged in.
    pub async fn start() -> (Self, Client) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoints = vec![listener.local_addr().unwrap().to_string()];
        let (sender, calls) = channel(CALLS_MAX);
        tokio::spawn(async move {
            loop {
                let (socket, _) = tokio::select! {
                    accepted = listener.accept() => accepted.unwrap(),
                    () = sender.closed() => return,
                };
                tokio::spawn(serve(socket, sender.clone()));
            }
        });

        let mut server = Self { calls, logins: 0 };
        let user = Some(User { name: "ann".to_owned(), password: "secret".to_owned() });
        let client = tokio::spawn(
            Config { endpoints, options: options(), user }.connect().sticky().into_future(),
        );
        let login = server.accept("Authenticate").await;
        server.log_in(login);
        (server, client.await.unwrap().unwrap())
    }

    /// Waits for a call of `method`. Only logins and lease renewals may precede it, and they succeed.
    pub async fn accept(&mut self, method: &str) -> Call {
        loop {
            let call = soon(self.calls.recv()).await.unwrap();
            if call.method() == method {
                return call;
            }
            match call.method() {
                "Authenticate" => self.log_in(call),
                "LeaseKeepAlive" => call.respond(&renewed(LONG_TTL)),
                other => panic!("expected {method}, got {other}"),
            }
        }
    }

    fn log_in(&mut self, call: Call) {
        self.logins += 1;
        call.respond(&AuthenticateResponse { header: None, token: self.logins.to_string() });
    }
}

pub fn renewed(ttl: i64) -> LeaseKeepAliveResponse {
    LeaseKeepAliveResponse { ttl, ..LeaseKeepAliveResponse::default() }
}

async fn serve(socket: TcpStream, calls: Sender<Call>) {
    socket.set_nodelay(true).unwrap();
    let Ok(mut connection) = h2::server::handshake(socket).await else { return };
    let (closer, mut closed) = channel(1);
    loop {
        let accepted = tokio::select! {
            accepted = connection.accept() => accepted,
            _ = closed.recv() => return,
        };
        let Some(Ok((request, responder))) = accepted else { return };
        let closer = closer.clone();
        let mut call = Call { request, unread: Vec::new(), responder, body: None, closer };
        if call.method() == "Check" {
            call.finish(&Status::unimplemented("no health service"));
        } else if calls.try_send(call).is_err() {
            return;
        }
    }
}

/// The server's side of one call.
pub struct Call {
    request: Request<RecvStream>,
    unread: Vec<u8>,
    responder: SendResponse<Bytes>,
    /// `None` until the response's headers are sent.
    body: Option<SendStream<Bytes>>,
    closer: Sender<()>,
}

impl Call {
    fn method(&self) -> &str {
        self.request.uri().path().rsplit('/').next().unwrap()
    }

    pub fn metadata(&self, name: &str) -> &str {
        self.request.headers()[name].to_str().unwrap()
    }

    pub fn shares_connection_with(&self, other: &Self) -> bool {
        self.closer.same_channel(&other.closer)
    }

    /// The next request message, or `None` once the client has closed its side.
    pub async fn receive<M: Message + Default>(&mut self) -> Option<M> {
        loop {
            if let Some([_, length @ ..]) = self.unread.first_chunk::<PREFIX_BYTES>() {
                let end = PREFIX_BYTES + u32::from_be_bytes(*length) as usize;
                if self.unread.len() >= end {
                    let frame: Vec<u8> = self.unread.drain(..end).collect();
                    return Some(M::decode(&frame[PREFIX_BYTES..]).unwrap());
                }
            }
            let data = soon(self.request.body_mut().data()).await?.ok()?;
            self.unread.extend(data);
        }
    }

    pub fn send_headers(&mut self) -> &mut SendStream<Bytes> {
        self.body.get_or_insert_with(|| self.responder.send_response(head(), false).unwrap())
    }

    pub fn send(&mut self, message: &impl Message) {
        self.send_headers().send_data(frame(message), false).unwrap();
    }

    pub fn send_half(&mut self, message: &impl Message) {
        let frame = frame(message);
        self.send_headers().send_data(frame.slice(..frame.len() / 2), false).unwrap();
    }

    /// Completes a unary call.
    pub fn respond(mut self, message: &impl Message) {
        self.send(message);
        self.finish(&Status::ok(""));
    }

    pub fn fail(&mut self, error: EtcdError) {
        self.finish(&Status::new((error.code() as i32).into(), error.text()));
    }

    /// Sends the status. The client receives all earlier messages first.
    pub fn finish(&mut self, status: &Status) {
        let mut trailers = HeaderMap::new();
        status.add_header(&mut trailers).unwrap();
        if let Some(body) = &mut self.body {
            body.send_trailers(trailers).unwrap();
        } else {
            let mut head = head();
            head.headers_mut().extend(trailers);
            self.responder.send_response(head, true).unwrap();
        }
    }

    pub fn reset(&mut self) {
        self.responder.send_reset(h2::Reason::INTERNAL_ERROR);
    }

    pub fn close_connection(&self) {
        self.closer.try_send(()).unwrap();
    }
}

fn head() -> Response<()> {
    Response::builder().header("content-type", "application/grpc").body(()).unwrap()
}

fn frame(message: &impl Message) -> Bytes {
    let mut frame = vec![0];
    frame.put_u32(message.encoded_len() as u32);
    message.encode(&mut frame).unwrap();
    frame.into()
}
