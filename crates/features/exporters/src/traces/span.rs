//! The span of one gRPC call, with the attributes that Go's `otelgrpc` sets.
//!
//! Invariant: the span ends exactly once, when the call's status is sent or the call is dropped.

use opentelemetry::KeyValue;
use opentelemetry::trace::{Span as _, Status as SpanStatus};
use opentelemetry_sdk::trace::Span;
use tonic::Code;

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

    /// Ends the span with the call's status: the number of its code, and its text.
    pub fn finish(mut self, code: i32, message: &str) {
        self.end(Code::from_i32(code), message);
    }

    fn end(&mut self, code: Code, message: &str) {
        let Some(mut span) = self.0.take() else { return };
        span.set_attribute(KeyValue::new("rpc.response.status_code", name(code)));
        if is_server_error(code) {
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

/// The code's name in the gRPC specification.
const fn name(code: Code) -> &'static str {
    match code {
        Code::Ok => "OK",
        Code::Cancelled => "CANCELLED",
        Code::Unknown => "UNKNOWN",
        Code::InvalidArgument => "INVALID_ARGUMENT",
        Code::DeadlineExceeded => "DEADLINE_EXCEEDED",
        Code::NotFound => "NOT_FOUND",
        Code::AlreadyExists => "ALREADY_EXISTS",
        Code::PermissionDenied => "PERMISSION_DENIED",
        Code::ResourceExhausted => "RESOURCE_EXHAUSTED",
        Code::FailedPrecondition => "FAILED_PRECONDITION",
        Code::Aborted => "ABORTED",
        Code::OutOfRange => "OUT_OF_RANGE",
        Code::Unimplemented => "UNIMPLEMENTED",
        Code::Internal => "INTERNAL",
        Code::Unavailable => "UNAVAILABLE",
        Code::DataLoss => "DATA_LOSS",
        Code::Unauthenticated => "UNAUTHENTICATED",
    }
}

/// Whether OpenTelemetry blames the server for the code.
const fn is_server_error(code: Code) -> bool {
    matches!(
        code,
        Code::Unknown
            | Code::DeadlineExceeded
            | Code::Unimplemented
            | Code::Internal
            | Code::Unavailable
            | Code::DataLoss
    )
}
