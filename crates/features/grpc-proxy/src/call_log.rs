//! `--experimental-enable-grpc-logging`: a line for each request and each response.
//!
//! Invariant: no value, password or token is logged. Only KV requests are described, without their
//! values.

use std::any::Any;

use proto::etcdserverpb as pb;
use proto::redacted::Redacted;
use service::{Error, Method};

#[derive(Clone, Copy)]
pub struct CallLog {
    pub is_enabled: bool,
}

impl CallLog {
    /// Logs a request with its redacted content.
    pub fn request(self, method: Method, request: &dyn Any) {
        if self.is_enabled {
            tracing::info!(
                grpc.service = method.service(),
                grpc.method = method.name(),
                grpc.request.content = content(request),
                "received payload logged as grpc.request.content field"
            );
        }
    }

    /// Logs a response, which is an error if `error` is given.
    pub fn response(self, method: Method, error: Option<&Error>) {
        if self.is_enabled {
            tracing::info!(
                grpc.service = method.service(),
                grpc.method = method.name(),
                grpc.response.content = error.map_or_else(|| "OK".to_owned(), Error::to_string),
                "returned response payload logged as grpc.response.content field"
            );
        }
    }
}

fn content(request: &dyn Any) -> String {
    fn redacted<T: Redacted + 'static>(request: &dyn Any) -> Option<String> {
        request.downcast_ref::<T>().map(T::redacted)
    }
    redacted::<pb::RangeRequest>(request)
        .or_else(|| redacted::<pb::PutRequest>(request))
        .or_else(|| redacted::<pb::DeleteRangeRequest>(request))
        .or_else(|| redacted::<pb::TxnRequest>(request))
        .unwrap_or_default()
}
