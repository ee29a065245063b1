//! The span of one gRPC call, with the attributes that Go's `otelgrpc` sets.
//!
//! Invariant: the span ends exactly once, when the call's status is sent or the call is dropped.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use http::{HeaderMap, Response};
use http_body::{Body, Frame, SizeHint};
use opentelemetry::KeyValue;
use opentelemetry::trace::{Span as _, Status as SpanStatus};
use opentelemetry_sdk::trace::Span;
use tonic::{Code, Status};

/// The span of a sampled call. If it is dropped before the call has a status, the client has
/// canceled the call.
#[derive(Debug)]
pub struct CallSpan(Option<Span>);

impl CallSpan {
    pub(super) fn new(mut span: Span, method: &str) -> Self {
        span.set_attribute(KeyValue::new("rpc.system.name", "grpc"));
        span.set_attribute(KeyValue::new("rpc.method", method.to_owned()));
        Self(Some(span))
    }

    /// Keeps the span open until the response, which may be a stream, has sent its status.
    pub fn attach<B>(mut self, response: Response<B>) -> Response<TracedBody<B>> {
        self.end_on_status(response.headers());
        response.map(|body| TracedBody { body, span: self })
    }

    fn end_on_status(&mut self, headers: &HeaderMap) {
        if let Some(status) = Status::from_header_map(headers) {
            self.end(status.code(), status.message());
        }
    }

    fn end(&mut self, code: Code, message: &str) {
        let Some(mut span) = self.0.take() else { return };
        let (name, is_server_error) = describe(code);
        span.set_attribute(KeyValue::new("rpc.response.status_code", name));
        if is_server_error {
            span.set_status(SpanStatus::error(message.to_owned()));
        }
        span.end();
    }
}

impl Drop for CallSpan {
    fn drop(&mut self) {
        self.end(Code::Cancelled, "");
    }
}

/// The code's name in the gRPC specification, and whether OpenTelemetry blames the server for it.
const fn describe(code: Code) -> (&'static str, bool) {
    match code {
        Code::Ok => ("OK", false),
        Code::Cancelled => ("CANCELLED", false),
        Code::Unknown => ("UNKNOWN", true),
        Code::InvalidArgument => ("INVALID_ARGUMENT", false),
        Code::DeadlineExceeded => ("DEADLINE_EXCEEDED", true),
        Code::NotFound => ("NOT_FOUND", false),
        Code::AlreadyExists => ("ALREADY_EXISTS", false),
        Code::PermissionDenied => ("PERMISSION_DENIED", false),
        Code::ResourceExhausted => ("RESOURCE_EXHAUSTED", false),
        Code::FailedPrecondition => ("FAILED_PRECONDITION", false),
        Code::Aborted => ("ABORTED", false),
        Code::OutOfRange => ("OUT_OF_RANGE", false),
        Code::Unimplemented => ("UNIMPLEMENTED", true),
        Code::Internal => ("INTERNAL", true),
        Code::Unavailable => ("UNAVAILABLE", true),
        Code::DataLoss => ("DATA_LOSS", true),
        Code::Unauthenticated => ("UNAUTHENTICATED", false),
    }
}

/// A response body that ends its call's span with the status in its trailers.
#[derive(Debug)]
pub struct TracedBody<B> {
    body: B,
    span: CallSpan,
}

impl<B: Body + Unpin> Body for TracedBody<B> {
    type Data = B::Data;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<B::Data>, B::Error>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(context));
        match frame.as_ref().map(|frame| frame.as_ref().map(Frame::trailers_ref)) {
            Some(Ok(Some(trailers))) => self.span.end_on_status(trailers),
            Some(Err(_)) => self.span.end(Code::Internal, "the response stream failed"),
            Some(Ok(None)) | None => {}
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
