//! Times unary calls and counts them in the member's activity. Logs them with their content, and
//! warns of slow ones, with their sender, their waits and their cause.
//!
//! As in etcd, only KV messages are described; other calls are logged with just their method.

use std::any::Any;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use go_format::GoDuration;
use prost::Message;
use proto::etcdserverpb as pb;
use proto::raw;
use proto::redacted::Redacted;
use service::{Chunked, Method};
use telemetry::Timestamp;

use crate::scope::Scope;
use crate::wire::codec::decode;

/// A unary call in progress. It is counted and logged when it is dropped, so a call that its client
/// gave up on is too.
pub(crate) struct Stats {
    pub(crate) scope: Arc<Scope>,
    method: Method,
    /// The API consumes the request, so the logger decodes it again.
    message: Bytes,
    call: activity::Call,
    reply: LoggedReply,
    /// `None` unless the call has succeeded.
    reply_bytes: Option<usize>,
}

/// What is logged of a response, besides its size.
#[derive(Clone, Copy, Default)]
struct LoggedReply {
    /// The keys in the range, or the keys deleted.
    count: i64,
    /// A transaction took its `success` branch.
    succeeded: bool,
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
    #[inline(always)]
    pub(crate) fn begin(
        scope: Arc<Scope>,
        method: Method,
        request: &dyn Any,
        message: Bytes,
    ) -> Self {
        let call = scope.source.begin(request, message.len());
        Self { scope, method, message, call, reply: LoggedReply::default(), reply_bytes: None }
    }

    /// Takes note of the response, before it is encoded.
    #[inline(always)]
    pub(crate) fn replied(&mut self, reply: &dyn Any) {
        if let Some(range) = reply.downcast_ref::<raw::RangeResponse>() {
            self.reply.count = range.count;
        } else if let Some(&Chunked { count, succeeded, .. }) = reply.downcast_ref() {
            self.reply = LoggedReply { count, succeeded };
            self.scope.source.start_sending(&mut self.call);
        } else if let Some(delete) = reply.downcast_ref::<raw::DeleteRangeResponse>() {
            self.reply.count = delete.deleted;
        } else if let Some(txn) = reply.downcast_ref::<raw::TxnResponse>() {
            self.reply.succeeded = txn.succeeded;
        }
    }

    /// Finishes a call whose response of `bytes` is ready for the connection.
    #[inline]
    pub(crate) fn succeed(mut self, bytes: usize) {
        self.reply_bytes = Some(bytes);
    }

    #[cold]
    fn log(&self, took: Duration, is_slow: bool) {
        let source = &self.scope.source;
        let path = self.method.path();
        let waits = source.waits(&self.call, took);
        let record =
            || source.record_slow(&self.call, self.method.name(), (took, waits), self.reply_bytes);
        let slow = is_slow.then(record).flatten().unwrap_or_default();
        let [cause, cpu] = [&slow.cause, &slow.cpu].map(|it| (!it.is_empty()).then_some(&it[..]));

        let request = LoggedRequest::decode(self.method, self.message.clone());
        let Numbers { request_count, request_bytes, reply_count, reply_bytes } =
            numbers(&request, self.reply_bytes.map(|bytes| (self.reply, bytes)));
        let remote = source.address();
        let user = source.user();
        let content = request.redacted();
        let start = start(took);
        let took = GoDuration::from(took);
        let wait = |nanos| GoDuration::from(Duration::from_nanos(nanos));

        // `tracing` needs the level as a constant, so a macro shares the fields between two levels.
        macro_rules! log_stats {
            ($level:ident) => {
                tracing::$level!(
                    "start time" = %start, "time spent" = %took, remote,
                    "response type" = %path, "request count" = request_count,
                    "request size" = request_bytes, "response count" = reply_count,
                    "response size" = reply_bytes, "request content" = %content, user,
                    queue = %wait(waits.queue_nanos), fsync = %wait(waits.fsync_nanos),
                    peers = %wait(waits.peers_nanos), apply = %wait(waits.apply_nanos),
                    send = %wait(waits.send_nanos), cause, cpu,
                    "request stats"
                )
            };
        }
        if is_slow { log_stats!(warn) } else { log_stats!(debug) }
    }
}

impl Drop for Stats {
    fn drop(&mut self) {
        let took = self.scope.source.finish(&mut self.call, self.reply_bytes);
        // A check waits for silent peers, and its warning would blame this member's `apply`.
        let is_slow = took > self.scope.shared.settings.slow_call
            && !matches!(self.method, Method::Report | Method::SelfCheck);
        if is_slow || tracing::enabled!(tracing::Level::DEBUG) {
            self.log(took, is_slow);
        }
    }
}

/// The start time of a call that has run for `took`.
fn start(took: Duration) -> Timestamp {
    let start = SystemTime::now().checked_sub(took).unwrap_or(UNIX_EPOCH);
    let nanos = start.duration_since(UNIX_EPOCH).map_or(0, |since| since.as_nanos());
    Timestamp { unix_nanos: u64::try_from(nanos).unwrap_or(u64::MAX), offset_seconds: 0 }
}

impl LoggedRequest {
    fn decode(method: Method, message: Bytes) -> Self {
        let request = match method {
            Method::Range => decode(message).map(Self::Range),
            Method::Put => decode(message).map(Self::Put),
            Method::DeleteRange => decode(message).map(Self::DeleteRange),
            Method::Txn => decode(message).map(Self::Txn),
            _ => Ok(Self::Other),
        };
        request.unwrap_or(Self::Other)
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
fn numbers(request: &LoggedRequest, reply: Option<(LoggedReply, usize)>) -> Numbers {
    let of_reply = reply.map_or((0, 0), |(reply, bytes)| (reply.count, bytes as i64));
    let ((request_count, request_bytes), (reply_count, reply_bytes)) = match (request, reply) {
        (LoggedRequest::Range(range), _) => ((0, range.encoded_len() as i64), of_reply),
        (LoggedRequest::Put(put), _) => ((1, put.encoded_len() as i64), of_reply),
        (LoggedRequest::DeleteRange(delete), _) => ((0, delete.encoded_len() as i64), of_reply),
        (LoggedRequest::Txn(_), None) => Default::default(),
        (LoggedRequest::Txn(txn), Some((reply, _))) => {
            let ops = if reply.succeeded { &txn.success } else { &txn.failure };
            ((ops.len() as i64, ops.iter().map(|op| op.encoded_len() as i64).sum()), of_reply)
        }
        (LoggedRequest::Other, _) => ((-1, -1), (-1, -1)),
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
        let txn = pb::TxnRequest { success, ..Default::default() };
        let txn = LoggedRequest::decode(Method::Txn, txn.encode_to_vec().into());
        let reply = |succeeded| Some((LoggedReply { count: 0, succeeded }, 30));
        let taken = numbers(&txn, reply(true));
        assert_eq!((taken.request_count, taken.request_bytes), (2, 2 * bytes));
        assert_eq!(numbers(&txn, reply(false)).request_count, 0);
    }

    #[test]
    fn other_methods_have_no_numbers() {
        let status = LoggedRequest::decode(Method::Status, Bytes::new());
        let counts = numbers(&status, Some((LoggedReply::default(), 30)));
        let unknown =
            Numbers { request_count: -1, request_bytes: -1, reply_count: -1, reply_bytes: -1 };
        assert_eq!(counts, unknown);
        assert_eq!(status.redacted(), "");
    }
}
