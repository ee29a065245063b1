//! Serves an HTTP/2 request with the service that also serves HTTP/1.

use std::marker::PhantomData;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::SystemTime;

use bytes::Bytes;
use flow::SMALL_REQUEST_BYTES;
use http::header::{CONTENT_LENGTH, DATE, HOST};
use http::uri::{Authority, PathAndQuery};
use http::{
    HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode, Uri, Version,
};
use http_body::Body;
use http_body_util::BodyExt;
use http_body_util::combinators::UnsyncBoxBody;
use http2::{Connection, ErrorCode, Exchange, Head, Meaning, Stream, block};

use super::body::{BodySender, RequestBody};
use crate::reply;

/// The most frames of a response body that one poll sends.
const FRAMES_MAX: usize = 64;
/// Headers that HTTP/2 forbids.
const HOP_BY_HOP: [&str; 6] =
    ["connection", "keep-alive", "proxy-connection", "te", "transfer-encoding", "upgrade"];

pub(crate) type BoxError = Box<dyn std::error::Error + Send + Sync>;
type ResponseBody = UnsyncBoxBody<Bytes, BoxError>;
pub(crate) type ResponseFuture = Pin<Box<dyn Future<Output = Response<ResponseBody>> + Send>>;
/// The HTTP service of a connection.
pub(crate) type HttpService = Box<dyn Fn(Request<RequestBody>) -> ResponseFuture + Send>;

/// One request to the HTTP service.
pub(super) struct Bridge<M> {
    request_body: BodySender,
    /// The bytes of the body that the service has read.
    consumed: usize,
    state: State,
    has_started: bool,
    /// The request's method is HEAD.
    omits_body: bool,
    /// The client waits for `100 Continue`. Java's does so even if it has no body to send.
    expects_continue: bool,
    meaning: PhantomData<fn() -> M>,
}

enum State {
    Waiting(ResponseFuture),
    Sending(ResponseBody),
}

impl<M: Meaning> Bridge<M> {
    pub(super) fn new(head: Head<'_, M>, is_bodiless: bool, service: &HttpService) -> Self {
        let length = head.fields().find(|field| field.name == b"content-length");
        let length = length.and_then(|field| str::from_utf8(field.value).ok()?.parse().ok());
        let (request_body, body) = BodySender::new(if is_bodiless { Some(0) } else { length });

        let response: ResponseFuture = match request(head, body) {
            Some(request) => service(request),
            None => {
                let reply = reply::bare(StatusCode::BAD_REQUEST, "400 Bad Request");
                let reply = reply.map(|body| body.map_err(BoxError::from).boxed_unsync());
                Box::pin(std::future::ready(reply))
            }
        };
        let state = State::Waiting(response);

        let omits_body = head.method() == b"HEAD";
        let expect = head.fields().find(|field| field.name == b"expect");
        let expects_continue =
            expect.is_some_and(|it| it.value.eq_ignore_ascii_case(b"100-continue"));
        Self {
            request_body,
            consumed: 0,
            state,
            has_started: false,
            omits_body,
            expects_continue,
            meaning: PhantomData,
        }
    }
}

impl<M: Meaning + Send + 'static> Exchange for Bridge<M> {
    type Meaning = M;

    fn receive(&mut self, data: &[u8], end: bool) {
        self.request_body.send(data, end);
    }

    fn poll(&mut self, connection: &mut Connection<M>, stream: Stream, context: &mut Context<'_>) {
        self.has_started = true;

        // Sent first, because a streaming response starts before its handler reads the body.
        if self.expects_continue {
            self.expects_continue = false;
            let mut head = Vec::new();
            block::status(&mut head, StatusCode::CONTINUE.as_u16());
            let is_last = false;
            connection.send_headers(stream, &head, is_last);
        }

        if let State::Waiting(response) = &mut self.state
            && let Poll::Ready(response) = response.as_mut().poll(context)
        {
            let is_last = self.omits_body || response.body().is_end_stream();
            connection.send_headers(stream, &response_head(&response), is_last);
            self.state = State::Sending(response.into_body());
        }
        if let State::Sending(body) = &mut self.state {
            send_body(body, connection, stream, context);
        }

        let consumed = self.request_body.take_consumed(context);
        // A service reads beyond the size of a small request only once it has reserved memory for
        // the whole body, so the client may now send faster.
        if consumed > 0 && self.consumed > SMALL_REQUEST_BYTES {
            connection.widen(stream);
        }
        self.consumed += consumed;
        connection.release(stream, consumed);
        // While a large body waits for memory, its unread data must not block the connection's
        // other streams.
        if self.consumed > SMALL_REQUEST_BYTES {
            connection.set_aside(stream);
        }
    }

    fn has_started(&self) -> bool {
        self.has_started
    }
}

/// Converts a request head. `None` if its method, target or a header is malformed.
fn request<M: Meaning>(head: Head<'_, M>, body: RequestBody) -> Option<Request<RequestBody>> {
    let mut request = Request::new(body);
    *request.version_mut() = Version::HTTP_2;
    *request.method_mut() = Method::from_bytes(head.method()).ok()?;
    for field in head.fields().filter(|field| !field.name.starts_with(b":")) {
        let name = HeaderName::from_bytes(field.name).ok()?;
        let value = HeaderValue::from_bytes(field.value).ok()?;
        request.headers_mut().try_append(name, value).ok()?;
    }

    let mut uri = http::uri::Parts::default();
    if !head.path().is_empty() {
        uri.path_and_query = Some(PathAndQuery::try_from(head.path()).ok()?);
    }
    if let Some(authority) = head.authority() {
        uri.authority = Authority::try_from(authority).ok();
        if uri.authority.is_none() {
            // Such as the escaped path of a unix socket, which `Uri` cannot hold.
            let host = HeaderValue::from_bytes(authority).ok()?;
            request.headers_mut().try_insert(HOST, host).ok()?;
        } else if uri.path_and_query.is_some() {
            uri.scheme = Some(head.scheme().try_into().ok()?);
        }
    }
    *request.uri_mut() = Uri::from_parts(uri).ok()?;
    Some(request)
}

/// Encodes the head of a response. Adds `date`, and a known `content-length` above zero, if they
/// are missing.
fn response_head(response: &Response<ResponseBody>) -> Vec<u8> {
    let status = response.status();
    let headers = response.headers();
    let mut head = Vec::new();
    block::status(&mut head, status.as_u16());
    append_fields(&mut head, headers);

    if !headers.contains_key(DATE) {
        block::field(&mut head, b"date", httpdate::fmt_http_date(SystemTime::now()).as_bytes());
    }
    if let Some(length @ 1..) = response.body().size_hint().exact()
        && !headers.contains_key(CONTENT_LENGTH)
    {
        block::field(&mut head, b"content-length", length.to_string().as_bytes());
    }
    head
}

fn append_fields(head: &mut Vec<u8>, headers: &HeaderMap) {
    for (name, value) in headers.iter().filter(|(name, _)| !HOP_BY_HOP.contains(&name.as_str())) {
        block::field(head, name.as_str().as_bytes(), value.as_bytes());
    }
}

/// Sends the frames that are ready, as far as the client reads them.
fn send_body<M: Meaning>(
    body: &mut ResponseBody,
    connection: &mut Connection<M>,
    stream: Stream,
    context: &mut Context<'_>,
) {
    for _ in 0..FRAMES_MAX {
        if body.is_end_stream() {
            return connection.send_end(stream);
        }
        if !connection.is_writable(stream) {
            return;
        }

        let Poll::Ready(frame) = Pin::new(&mut *body).poll_frame(context) else { return };
        let frame = match frame {
            Some(Ok(frame)) => frame,
            Some(Err(error)) => {
                tracing::debug!(%error, "response body failed");
                return connection.reset(stream, ErrorCode::INTERNAL_ERROR);
            }
            None => return connection.send_end(stream),
        };

        match frame.into_data() {
            Ok(data) => {
                // As in Go, each line of a stream has its own frame, like its own chunk in HTTP/1.
                connection.end_frame(stream);
                connection.send_shared(stream, data);
            }
            Err(trailers) => {
                let mut fields = Vec::new();
                append_fields(&mut fields, &trailers.into_trailers().unwrap_or_default());
                return connection.send_trailers(stream, &fields);
            }
        }
    }

    // More frames may be ready. They wait for the next poll, so that other streams get a turn.
    context.waker().wake_by_ref();
}
