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
