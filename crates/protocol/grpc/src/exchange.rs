//! The life of one call: its request, the API's future, its responses and its status.
//!
//! Invariant: a call is counted from the moment its request is decoded. Dropping it cancels the
//! API's work.

use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use bytes::Bytes;
use http2::{Connection, ErrorCode, Exchange, Stream};
use proto::error::{CUT_OFF, Code, Error as EtcdError, Status};
use service::{Attempt, Kind, Method, Outage, Retry};

use crate::handlers::{self, Channel, Compression, Reply, ReplyFuture, ResponseStream};
use crate::metrics::calls::Call;
use crate::scope::Scope;
use crate::wire::codec::PREFIX_BYTES;
use crate::wire::framing::Framing;
use crate::wire::go_compat;
use crate::wire::inbox::Inbox;
use crate::wire::metadata::{CallHead, Library, Metadata};

/// The largest request of a brief call, which may still have to check and encode it.
const BRIEF_REQUEST_BYTES_MAX: usize = 64 << 10;

type Observer = Box<dyn FnOnce(&Status) + Send>;

/// One gRPC call on an HTTP/2 stream.
pub struct GrpcExchange {
    scope: Arc<Scope>,
    state: State,
    inbox: Inbox,
    timeout: Option<Duration>,
    /// `None` until the API is called.
    call: Option<Call>,
    /// The method, if the client is grpc-go.
    go_call: Option<Method>,
    /// The client repeats a call that a member without a leader refuses.
    repeats: bool,
    /// The method's handler leaves its long work to the runtime, if it is [borrowed](lend).
    has_brief_method: bool,
    request_bytes: usize,
    framing: Framing,
    observer: Option<Observer>,
}

enum State {
    /// The metadata is invalid, or names no method.
    Refused(Status),
    /// Waits for the request message, and then for the end of the body.
    Receiving(Method, Option<Bytes>),
    Running(Kind, ReplyFuture),
    Streaming(Kind, ResponseStream, Compression),
}

impl GrpcExchange {
    pub(crate) fn new(
        scope: Arc<Scope>,
        method: Result<Method, Status>,
        inbox: Inbox,
        head: &CallHead<'_>,
    ) -> Self {
        let timeout = head.timeout;
        let go_call = match method {
            Ok(method) if head.library() == Library::GrpcGo => Some(method),
            _ => None,
        };
        let has_brief_method = matches!(method, Ok(Method::Range | Method::Put | Method::Txn));
        let state = match method {
            Ok(method) => State::Receiving(method, None),
            Err(refusal) => State::Refused(refusal),
        };

        Self {
            scope,
            state,
            inbox,
            timeout,
            go_call,
            repeats: head.repeats(),
            has_brief_method,
            request_bytes: 0,
            call: None,
            framing: Framing::new(head),
            observer: None,
        }
    }

    /// Passes the call's status to `observer`, unless the client cancels the call first.
    pub fn on_status(&mut self, observer: impl FnOnce(&Status) + Send + 'static) {
        self.observer = Some(Box::new(observer));
    }

    /// Advances the call's state as far as possible. Ready when only the status is left to be sent.
    fn advance(
        &mut self,
        connection: &mut Connection<Metadata>,
        stream: Stream,
        context: &mut Context<'_>,
    ) -> Poll<Result<(), Status>> {
        let traffic = &self.scope.shared.traffic;
        loop {
            self.state = match &mut self.state {
                State::Refused(refusal) => return Poll::Ready(Err(refusal.clone())),
                State::Receiving(method, message) => {
                    // A bidirectional stream starts at once, and its handler reads the requests.
                    let has_request = method.kind() != Kind::BidiStream;
                    if has_request {
                        ready!(receive_request(&mut self.inbox, message, context))?;
                    }

                    let message = message.take().unwrap_or_default();
                    self.request_bytes = message.len();
                    traffic.received.add(message.len() as u64);

                    let mut hold = None;
                    if self.repeats && method.kind() == Kind::Unary {
                        let attempt = Attempt {
                            caller: &self.scope.caller,
                            method: *method,
                            request: &message,
                            timeout: self.timeout,
                            is_limited: self.go_call.is_some(),
                        };
                        hold = self.scope.service().hold_without_leader(&attempt);
                    }

                    let mut future = handlers::start(*method, Arc::clone(&self.scope), message)?;
                    if let Some(hold) = hold {
                        future = Box::pin(async move {
                            hold.await?;
                            future.await
                        });
                    }

                    let call = self.call.insert(self.scope.shared.calls.start(*method));
                    if has_request {
                        call.received();
                    }
                    State::Running(method.kind(), future)
                }
                State::Running(kind, future) => {
                    let reply = future.as_mut().poll(context)?;
                    if let (Kind::Unary, Some(call)) = (*kind, &mut self.call) {
                        if reply.is_ready() {
                            // As in Go, the client's download is not part of the call.
                            call.finish(Code::Ok);
                        } else if let Some(timeout) = self.timeout {
                            call.waits(timeout);
                        }
                    }

                    match ready!(reply) {
                        Reply::Stream(responses) => {
                            self.framing.begin_stream(connection, stream);
                            State::Streaming(*kind, responses, None)
                        }
                        Reply::Message(framed) if self.framing.is_gzip => {
                            State::Streaming(*kind, ResponseStream::of_message(framed), None)
                        }
                        Reply::Message(framed) => {
                            traffic.sent.add((framed.len() - PREFIX_BYTES) as u64);
                            if let Some(call) = &self.call {
                                call.sent();
                            }
                            self.framing.begin_message(connection, stream);
                            connection.send_shared(stream, framed);
                            return Poll::Ready(Ok(()));
                        }
                    }
                }
                State::Streaming(_, responses, compression) => {
                    let mut channel = Channel::new(
                        connection,
                        stream,
                        &mut self.inbox,
                        &mut self.framing,
                        compression,
                        &self.scope,
                    );
                    let outcome = responses.poll(&mut channel, context);
                    let (received, sent) = channel.finish(context);
                    if let Some(call) = &self.call {
                        call.count(received, sent);
                    }
                    return outcome;
                }
            };
        }
    }

    /// Whether the API has returned a response that takes several polls. The call has then been
    /// executed, although its headers may still wait for the first message.
    const fn has_begun_response(&self) -> bool {
        matches!(self.state, State::Streaming(..))
    }

    /// Sends an error in place of a response. Go's client repeats no write after `Unavailable`, so
    /// it gets an [`Outage`] or [`CUT_OFF`], which mean that the call was not executed, in a form
    /// that it repeats.
    fn refuse(&self, connection: &mut Connection<Metadata>, stream: Stream, error: &Status) {
        let is_outage =
            error.code == Code::Unavailable && Outage::from_text(&error.message).is_some();
        let method = self.go_call.filter(|method| is_outage && method.kind() == Kind::Unary);
        let is_leaving = || {
            let outage = self.scope.service().health().outage;
            outage.is_some_and(|outage| !outage.is_startup())
        };

        let error = match method {
            _ if self.go_call.is_some() && error.message == CUT_OFF => &go_compat::unsent(),
            None | Some(Method::HealthCheck | Method::HealthList) => error,
            // grpc-go itself repeats this, so it also helps programs without clientv3's retries.
            // GOAWAY must come first, or the second attempt could use this connection too.
            Some(_) if self.request_bytes <= go_compat::REPLAY_BYTES_MAX && is_leaving() => {
                connection.shut_down(Instant::now());
                return connection.reset(stream, ErrorCode::REFUSED_STREAM);
            }
            Some(method) if method.retry() == Retry::Once => &go_compat::unsent(),
            Some(_) => error,
        };
        self.framing.send_status(connection, stream, error);
    }

    /// Sends and records the status.
    fn finish(
        &mut self,
        connection: &mut Connection<Metadata>,
        stream: Stream,
        outcome: Result<(), Status>,
    ) {
        match &outcome {
            Ok(()) => self.framing.send_ok(connection, stream),
            Err(error) if self.has_begun_response() => {
                self.framing.send_status(connection, stream, error);
            }
            Err(error) => self.refuse(connection, stream, error),
        }

        let status = outcome.err().unwrap_or_else(|| Status::new(Code::Ok, ""));
        if let Some(call) = &mut self.call {
            call.finish(status.code);
        }
        if let Some(observer) = self.observer.take() {
            observer(&status);
        }
    }
}

/// Reads the only message of a request. Ready once the body has ended; further messages are
/// ignored.
fn receive_request(
    inbox: &mut Inbox,
    message: &mut Option<Bytes>,
    context: &mut Context<'_>,
) -> Poll<Result<(), Status>> {
    if message.is_none() {
        let Some(received) = ready!(inbox.single(context)) else {
            return Poll::Ready(Err(Status::new(Code::Internal, "Missing request message.")));
        };
        *message = Some(received?);
    }
    inbox.discard()
}

impl Exchange for GrpcExchange {
    type Meaning = Metadata;

    fn receive(&mut self, data: &[u8], end: bool) {
        self.inbox.push(data, end);
    }

    fn poll(
        &mut self,
        connection: &mut Connection<Metadata>,
        stream: Stream,
        context: &mut Context<'_>,
    ) {
        match self.advance(connection, stream, context) {
            Poll::Ready(outcome) => self.finish(connection, stream, outcome),
            Poll::Pending => match self.inbox.watch(context) {
                Ok(()) => self.inbox.give_credit(connection, stream),
                Err(refusal) => self.finish(connection, stream, Err(refusal)),
            },
        }
    }

    fn has_started(&self) -> bool {
        self.call.is_some() || self.inbox.is_reserving()
    }

    fn is_brief(&self) -> bool {
        let has_brief_state = match &self.state {
            State::Running(..) => {
                self.has_brief_method && self.request_bytes <= BRIEF_REQUEST_BYTES_MAX
            }
            State::Streaming(_, responses, _) => responses.is_brief(),
            State::Refused(_) | State::Receiving(..) => false,
        };
        has_brief_state && self.inbox.is_empty() && !self.framing.is_gzip
    }

    fn timeout(&self) -> Option<Duration> {
        self.timeout
    }

    /// Some clients, such as tonic, leave the deadline of a stream to the server. The status follows
    /// the messages that are queued. As in Go, the download of a unary response has no deadline.
    fn expire(&mut self, connection: &mut Connection<Metadata>, stream: Stream) {
        if !matches!(self.state, State::Streaming(Kind::Unary, ..)) {
            self.finish(connection, stream, Err(EtcdError::ContextDeadlineExceeded.into()));
        }
    }
}
