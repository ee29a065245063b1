//! Logs calls with their content and duration, and warns of slow ones.
//!
//! As in etcd, only KV messages are described; other calls are logged with just their method.

use std::any::Any;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use go_format::GoDuration;
use prost::Message;
use proto::etcdserverpb as pb;
use proto::raw;
use proto::redacted::Redacted;
use service::{ChunkedRange, Remote};
use telemetry::Timestamp;

/// The duration of a finished call that is to be logged.
pub(crate) struct Stats {
    took: Duration,
    is_slow: bool,
}

/// A request whose content is logged.
enum LoggedRequest {
    Range(pb::RangeRequest),
    Put(pb::PutRequest),
    DeleteRange(pb::DeleteRangeRequest),
    Txn(pb::TxnRequest),
    Other,
}

/// The logged counts and sizes of a request and its response; -1 means unknown.
#[derive(PartialEq, Eq, Debug)]
struct Numbers {
    request_count: i64,
    request_bytes: i64,
    reply_count: i64,
    reply_bytes: i64,
}

impl Stats {
    /// `None` unless the call took longer than `slow`, or all calls are logged.
    pub(crate) fn if_logged(started_at: Instant, slow: Duration) -> Option<Self> {
        let took = started_at.elapsed();
        let is_slow = took > slow;
        (is_slow || tracing::enabled!(tracing::Level::DEBUG)).then_some(Self { took, is_slow })
    }

    /// Logs the call, with its response if it succeeded.
    pub(crate) fn log(
        self,
        path: &str,
        remote: &Remote,
        request: &dyn Any,
        reply: Option<&dyn Any>,
    ) {
        let (Self { took, is_slow }, request) = (self, LoggedRequest::of(request));
        let Numbers { request_count, request_bytes, reply_count, reply_bytes } =
            numbers(&request, reply);
        let (remote, content) = (remote.as_str(), request.redacted());
        let start = start(took);
        let took = GoDuration::from(took);
        macro_rules! log_stats {
            ($level:ident) => {
                tracing::$level!(
                    "start time" = %start, "time spent" = %took, remote,
                    "response type" = %path, "request count" = request_count,
                    "request size" = request_bytes, "response count" = reply_count,
                    "response size" = reply_bytes, "request content" = %content,
                    "request stats"
                )
            };
        }
        if is_slow { log_stats!(warn) } else { log_stats!(debug) }
    }
}

/// The start time of a call that has run for `took`.
fn start(took: Duration) -> Timestamp {
    let start = SystemTime::now().checked_sub(took).unwrap_or(UNIX_EPOCH);
    let nanos = start.duration_since(UNIX_EPOCH).map_or(0, |since| since.as_nanos());
    Timestamp { unix_nanos: u64::try_from(nanos).unwrap_or(u64::MAX), offset_seconds: 0 }
}

impl LoggedRequest {
    fn of(request: &dyn Any) -> Self {
        if let Some(range) = request.downcast_ref::<pb::RangeRequest>() {
            Self::Range(range.clone())
        } else if let Some(put) = request.downcast_ref::<pb::PutRequest>() {
            Self::Put(put.clone())
        } else if let Some(delete) = request.downcast_ref::<pb::DeleteRangeRequest>() {
            Self::DeleteRange(delete.clone())
        } else if let Some(txn) = request.downcast_ref::<pb::TxnRequest>() {
            Self::Txn(txn.clone())
        } else {
            Self::Other
        }
    }

    fn redacted(&self) -> String {
        match self {
            Self::Range(range) => range.redacted(),
            Self::Put(put) => put.redacted(),
            Self::DeleteRange(delete) => delete.redacted(),
            Self::Txn(txn) => txn.redacted(),
            Self::Other => String::new(),
        }
    }
}

/// Counts as etcd does: a range's keys belong to the response, a put is one request, and a
/// transaction has the operations of the branch taken.
fn numbers(request: &LoggedRequest, reply: Option<&dyn Any>) -> Numbers {
    let reply_as = |count: i64, bytes: usize| (count, bytes as i64);
    let ((request_count, request_bytes), (reply_count, reply_bytes)) = match request {
        LoggedRequest::Range(range) => {
            let whole = reply.and_then(<dyn Any>::downcast_ref::<raw::RangeResponse>);
            let chunked = reply.and_then(<dyn Any>::downcast_ref::<ChunkedRange>);
            let counts = whole.map(|reply| reply_as(reply.count, reply.encoded_len()));
            let counts = counts.or(chunked.map(|reply| reply_as(reply.count, reply.bytes)));
            ((0, range.encoded_len() as i64), counts.unwrap_or_default())
        }
        LoggedRequest::Put(put) => {
            let reply = reply.and_then(<dyn Any>::downcast_ref::<raw::PutResponse>);
            let counts = reply.map(|reply| reply_as(0, reply.encoded_len()));
            ((1, put.encoded_len() as i64), counts.unwrap_or_default())
        }
        LoggedRequest::DeleteRange(delete) => {
            let reply = reply.and_then(<dyn Any>::downcast_ref::<raw::DeleteRangeResponse>);
            let counts = reply.map(|reply| reply_as(reply.deleted, reply.encoded_len()));
            ((0, delete.encoded_len() as i64), counts.unwrap_or_default())
        }
        LoggedRequest::Txn(txn) => {
            match reply.and_then(<dyn Any>::downcast_ref::<raw::TxnResponse>) {
                None => Default::default(),
                Some(reply) => {
                    let ops = if reply.succeeded { &txn.success } else { &txn.failure };
                    let bytes = ops.iter().map(|op| op.encoded_len() as i64).sum();
                    ((ops.len() as i64, bytes), reply_as(0, reply.encoded_len()))
                }
            }
        }
        LoggedRequest::Other => ((-1, -1), (-1, -1)),
    };
    Numbers { request_count, request_bytes, reply_count, reply_bytes }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::etcdserverpb::request_op::Request;

    #[test]
    fn a_transaction_counts_the_branch_taken() {
        let range = pb::RangeRequest { key: "k".into(), ..Default::default() };
        let op = pb::RequestOp { request: Some(Request::RequestRange(range)) };
        let bytes = op.encoded_len() as i64;
        let success = vec![op.clone(), op];
        let txn = LoggedRequest::of(&pb::TxnRequest { success, ..Default::default() });
        let reply = |succeeded| raw::TxnResponse { succeeded, ..Default::default() };
        let taken = numbers(&txn, Some(&reply(true)));
        assert_eq!((taken.request_count, taken.request_bytes), (2, 2 * bytes));
        assert_eq!(numbers(&txn, Some(&reply(false))).request_count, 0);
    }

    #[test]
    fn other_methods_have_no_numbers() {
        let status = LoggedRequest::of(&pb::StatusRequest::default());
        let counts = numbers(&status, Some(&pb::StatusResponse::default()));
        let unknown =
            Numbers { request_count: -1, request_bytes: -1, reply_count: -1, reply_bytes: -1 };
        assert_eq!(counts, unknown);
        assert_eq!(status.redacted(), "");
    }
}
