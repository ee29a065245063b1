//! HTTP responses to peers.

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use http::header::{ALLOW, CONTENT_TYPE};
use http::{HeaderValue, Response, StatusCode};
use http_body::{Body, Frame, SizeHint};
use http_body_util::Full;

use crate::stream_writer::StreamBody;

/// The body of a response: a few bytes, or a stream of messages.
pub struct ReplyBody(Kind);

enum Kind {
    Whole(Full<Bytes>),
    Stream(Box<StreamBody>),
}

/// A response to a peer.
pub(crate) type Reply = Response<ReplyBody>;

impl ReplyBody {
    pub(crate) fn stream(stream: StreamBody) -> Self {
        Self(Kind::Stream(Box::new(stream)))
    }
}

impl Body for ReplyBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        match &mut self.get_mut().0 {
            Kind::Whole(body) => Pin::new(body).poll_frame(context),
            Kind::Stream(body) => Pin::new(&mut **body).poll_frame(context),
        }
    }

    fn is_end_stream(&self) -> bool {
        match &self.0 {
            Kind::Whole(body) => body.is_end_stream(),
            Kind::Stream(body) => body.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match &self.0 {
            Kind::Whole(body) => body.size_hint(),
            Kind::Stream(body) => body.size_hint(),
        }
    }
}

/// A 200 response with this body.
pub(crate) fn with_body(bytes: impl Into<Bytes>) -> Reply {
    Response::new(ReplyBody(Kind::Whole(Full::new(bytes.into()))))
}

/// A 204 response.
pub(crate) fn no_content() -> Reply {
    let mut reply = with_body(Bytes::new());
    *reply.status_mut() = StatusCode::NO_CONTENT;
    reply
}

/// A line of text, as Go's `http.Error` sends it.
pub(crate) fn text(status: StatusCode, line: &str) -> Reply {
    let mut reply = with_body(format!("{line}\n"));
    *reply.status_mut() = status;
    let headers = reply.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    headers.insert("x-content-type-options", HeaderValue::from_static("nosniff"));
    reply
}

/// A 404 response, for a path that is not served.
pub(crate) fn not_found() -> Reply {
    text(StatusCode::NOT_FOUND, "404 page not found")
}

/// A 405 response that names the allowed method.
pub(crate) fn wrong_method(allowed: &'static str) -> Reply {
    let mut reply = text(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed");
    reply.headers_mut().insert(ALLOW, HeaderValue::from_static(allowed));
    reply
}
