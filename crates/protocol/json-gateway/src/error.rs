//! Errors as HTTP statuses and JSON bodies.
//!
//! A body has the fields of both grpc-gateway v1 (etcd 3.5) and v2 (etcd 3.6 and later), because
//! clients such as older Patroni versions read only the v1 fields.

use bytes::Bytes;
use http::StatusCode;
use proto::error::Code;
use serde_json::json;
use service::Error;

/// grpc-gateway's mapping from gRPC codes to HTTP statuses.
pub(crate) fn http_status(code: Code) -> StatusCode {
    match code {
        Code::Ok => StatusCode::OK,
        Code::Canceled => StatusCode::from_u16(499).expect("499 is in the valid range"),
        Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => {
            StatusCode::BAD_REQUEST
        }
        Code::DeadlineExceeded => StatusCode::GATEWAY_TIMEOUT,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::AlreadyExists | Code::Aborted => StatusCode::CONFLICT,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        Code::Unknown | Code::Internal | Code::DataLoss => StatusCode::INTERNAL_SERVER_ERROR,
    }
}

/// The body of a failed unary call.
pub(crate) fn unary_body(error: &Error) -> Bytes {
    let code = error.code.number();
    let message = &error.message;
    json!({ "code": code, "error": message, "message": message }).to_string().into()
}

/// The last line of a failed stream.
pub(crate) fn stream_line(error: &Error) -> Bytes {
    let status = http_status(error.code);
    let fields = json!({
        "code": error.code.number(),
        "grpc_code": error.code.number(),
        "http_code": status.as_u16(),
        "http_status": status.canonical_reason().unwrap_or_default(),
        "message": error.message,
    });
    format!("{{\"error\":{fields}}}\n").into()
}
