//! Client errors, with the same texts as Go's client.

use proto::error::{CUT_OFF, Error as EtcdError, QUOTA_EXCEEDED, QUOTA_RATE_SUFFIX};
use proto::etcdserverpb::WatchResponse;
use proto::outage::Outage;
use tonic::{Code, ConnectError, Status};

/// The metadata key under which the status of a compacted watch carries the compaction's revision.
const COMPACT_REVISION: &str = "compact-revision";

/// A member up to 0.7.0 that waits to join sends this metadata key, and the text of
/// [`Outage::NotReady`].
const JOINING: &str = "oxetcd-joining";

/// Parts of the texts with which grpc-go and tonic refuse a message for its size. They have no
/// status code of their own: quotas and the rate limits of proxies use the same one.
const SIZE_TEXTS: [&str; 4] = ["larger than max", "too large", "size limit", "more than 4GB"];

/// Why a call or a connection failed. `Display` prints what Go's client prints.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The endpoint is not a valid address.
    #[error("{endpoint:?} is not an endpoint: {reason}")]
    Endpoint {
        /// The endpoint as configured.
        endpoint: String,
        /// Why it is invalid.
        reason: String,
    },
    /// The list of endpoints is empty.
    #[error("etcdclient: no available endpoints")]
    NoEndpoints,
    /// The dial failed or timed out.
    #[error("connect to {endpoint}: {}", root_cause(.source))]
    Connect {
        /// The endpoint as configured.
        endpoint: String,
        /// The transport error.
        source: tonic::transport::Error,
    },
    /// The token contains characters that are not allowed in gRPC metadata.
    #[error("the token is not a valid metadata value")]
    Token,
    /// The deadline passed. The request may or may not have taken effect.
    #[error("context deadline exceeded")]
    Deadline,
    /// An error status from the server, or from the transport if no response arrived.
    #[error("{}", status_text(.0))]
    Status(Box<Status>),
    /// The session's lease expired or was revoked, or its key in a lock or election was deleted.
    #[error("mutex: session is expired")]
    SessionExpired,
    /// A watch was canceled before the awaited event arrived.
    #[error("lost watcher waiting for delete")]
    WatchLost,
}

impl From<Status> for Error {
    fn from(status: Status) -> Self {
        if status.code() == Code::DeadlineExceeded {
            Self::Deadline
        } else if status.metadata().contains_key(JOINING) {
            Self::Status(Box::new(Status::new(status.code(), Outage::Joining.text())))
        } else {
            Self::Status(Box::new(status))
        }
    }
}

impl Error {
    /// The matching entry of etcd's error table, if the error is a status with such a message.
    #[must_use]
    pub fn known(&self) -> Option<EtcdError> {
        match self {
            Self::Status(status) => EtcdError::from_text(status.message()),
            _ => None,
        }
    }

    /// The reason, if a member that is out of service refused the request without executing it.
    #[must_use]
    pub fn outage(&self) -> Option<Outage> {
        let Self::Status(status) = self else { return None };
        Outage::from_text(status.message()).filter(|_| status.code() == Code::Unavailable)
    }

    /// Whether a member without a leader refused the request without executing it.
    pub(crate) fn is_cut_off(&self) -> bool {
        matches!(self, Self::Status(it) if it.code() == Code::Unavailable && it.message() == CUT_OFF)
    }

    /// If a watch failed because of a compaction, the oldest revision that can be watched.
    #[must_use]
    pub fn compact_revision(&self) -> Option<i64> {
        let Self::Status(status) = self else { return None };
        status.metadata().get(COMPACT_REVISION)?.to_str().ok()?.parse().ok()
    }

    /// Whether the server does not have the method, as a Go member lacks oxetcd's own.
    #[must_use]
    pub fn is_unimplemented(&self) -> bool {
        matches!(self, Self::Status(status) if status.code() == Code::Unimplemented)
    }

    /// Whether a message exceeded the client's gRPC size limit or the server's.
    #[must_use]
    pub fn is_too_large(&self) -> bool {
        let Self::Status(status) = self else { return false };
        matches!(status.code(), Code::OutOfRange | Code::ResourceExhausted)
            && self.known().is_none()
            && self.quota_text().is_none()
            && SIZE_TEXTS.iter().any(|text| status.message().contains(text))
    }

    /// Whether the member refused the request because too many arrive: by a quota's
    /// `writes-per-second`, or with [`EtcdError::TooManyRequests`]. The request was not executed,
    /// so it may be sent again after a pause.
    #[must_use]
    pub fn is_rate_limited(&self) -> bool {
        self.known() == Some(EtcdError::TooManyRequests)
            || self.quota_text().is_some_and(|text| text.ends_with(QUOTA_RATE_SUFFIX))
    }

    /// The server's message, if a prefix quota refused the request.
    fn quota_text(&self) -> Option<&str> {
        let Self::Status(status) = self else { return None };
        Some(status.message()).filter(|text| text.starts_with(QUOTA_EXCEEDED))
    }

    /// Whether a call failed with an HTTP/2 error code instead of a gRPC status, as it does when a
    /// client without TLS reads a TLS alert.
    #[must_use]
    pub fn is_http2_error(&self) -> bool {
        let mut errors = self.causes().filter_map(|cause| cause.downcast_ref::<h2::Error>());
        errors.any(|error| error.reason().is_some())
    }

    /// Whether the connection or the member failed, and not the request, so that a later attempt
    /// may succeed. A write may have taken effect nevertheless.
    #[must_use]
    pub fn is_temporary(&self) -> bool {
        self.is_interruption() || self.is_unexplained()
    }

    /// Whether the connection failed, or the member is stopping, overloaded or without a leader.
    pub(crate) fn is_interruption(&self) -> bool {
        use EtcdError::{NotPrimaryLessor, TooManyRequests};
        self.is_unavailable()
            || self.is_from_transport()
            || matches!(self, Self::Deadline)
            || matches!(self, Self::Status(status) if status.code() == Code::Cancelled)
            || matches!(self.known(), Some(NotPrimaryLessor | TooManyRequests))
    }

    /// Whether the status has neither a specific code nor an entry in etcd's table. That is all
    /// that shows of a stream that a proxy reset, or of a proposal that a Go leader dropped.
    pub(crate) fn is_unexplained(&self) -> bool {
        let Self::Status(status) = self else { return false };
        matches!(status.code(), Code::Unknown | Code::Internal) && self.known().is_none()
    }

    /// An error of etcd's table, as a server would have returned it.
    pub(crate) fn from_known(known: EtcdError) -> Self {
        status_of(known).into()
    }

    /// Go 3.5's Maintenance service returns the auth store's errors without translating them.
    pub(crate) fn from_maintenance(status: Status) -> Self {
        match status.message() {
            "auth: invalid auth token" => Self::from_known(EtcdError::InvalidAuthToken),
            "auth: revision in header is old" => Self::from_known(EtcdError::AuthOldRevision),
            "auth: user name is empty" => Self::from_known(EtcdError::UserEmpty),
            "auth: permission denied" => Self::from_known(EtcdError::PermissionDenied),
            _ => status.into(),
        }
    }

    /// The reason why the server canceled a watch.
    pub(crate) fn from_canceled_watch(response: &WatchResponse) -> Self {
        if response.compact_revision != 0 {
            let mut status = status_of(EtcdError::Compacted);
            status.metadata_mut().insert(COMPACT_REVISION, response.compact_revision.into());
            return status.into();
        }
        // The reason is an error as Go prints it: `rpc error: code = ... desc = <text>`.
        let reason = response.cancel_reason.rsplit("desc = ").next().unwrap_or_default();
        match EtcdError::from_text(reason) {
            Some(known) => Self::from_known(known),
            None if reason.is_empty() => Self::from_known(EtcdError::WatchCanceled),
            None => Status::failed_precondition(reason).into(),
        }
    }

    /// Whether the error comes from the connection rather than from the server. A server's status
    /// has no source.
    pub(crate) fn is_from_transport(&self) -> bool {
        self.causes().next().is_some()
    }

    /// Whether the request was not sent, because a closed connection could not be reopened.
    pub(crate) fn is_unsent(&self) -> bool {
        let is_refused = |error: &std::io::Error| {
            error.get_ref().is_some_and(|it| it.is::<dial::liveness::Reconnected>())
        };
        self.causes()
            .any(|cause| cause.is::<ConnectError>() || cause.downcast_ref().is_some_and(is_refused))
    }

    /// Whether the request missed a closing connection: hyper still had it queued, the server's
    /// GOAWAY excludes its stream, or the connection has used up its stream IDs.
    pub(crate) fn missed_connection(&self) -> bool {
        let is_excluded = |error: &h2::Error| {
            error.is_go_away() && error.is_remote() && error.reason() == Some(h2::Reason::NO_ERROR)
        };
        // h2 exposes this error only as text. The request that got the last ID may have sent its
        // headers, but hyper drops its message.
        let is_out_of_ids =
            |error: &h2::Error| error.to_string() == "user error: stream ID overflowed";
        self.causes().any(|cause| {
            cause.downcast_ref().is_some_and(hyper::Error::is_canceled)
                || cause.downcast_ref().is_some_and(is_excluded)
                || cause.downcast_ref().is_some_and(is_out_of_ids)
        })
    }

    /// The text of a failed dial, without a status code.
    pub(crate) fn with_cause(&self) -> String {
        match self {
            Self::Status(status) => status.message().to_owned(),
            _ => self.to_string(),
        }
    }

    pub(crate) fn causes(&self) -> impl Iterator<Item = &(dyn std::error::Error + 'static)> {
        let first = match self {
            Self::Status(status) => std::error::Error::source(status),
            other => std::error::Error::source(other),
        };
        std::iter::successors(first, |cause| cause.source())
    }

    /// Whether the member is unreachable or temporarily unavailable, so that a retry may succeed.
    pub(crate) fn is_unavailable(&self) -> bool {
        match self {
            Self::Connect { .. } => true,
            Self::Status(status) => {
                status.code() == Code::Unavailable || broken_connection(status).is_some()
            }
            _ => false,
        }
    }
}

/// The innermost source. tonic's own text is only "transport error".
pub(crate) fn root_cause<'a>(
    error: &'a (dyn std::error::Error + 'static),
) -> &'a (dyn std::error::Error + 'static) {
    error.source().map_or(error, root_cause)
}

fn status_of(known: EtcdError) -> Status {
    Status::new(Code::from_i32(known.code().number()), known.text())
}

/// Formats a status as Go's client does: etcd's own errors verbatim, others with their code.
#[must_use]
pub fn status_text(status: &Status) -> String {
    let message = status.message();
    if let Some(cause) = broken_connection(status) {
        return format!("rpc error: code = Unavailable desc = error reading from server: {cause}");
    }
    // Go's client does not recognize the table's errors that lack this prefix.
    if message.starts_with("etcdserver: ") && EtcdError::from_text(message).is_some() {
        return message.to_owned();
    }
    format!("rpc error: code = {} desc = {message}", code_name(status.code()))
}

/// Returns the cause if the status means that the connection broke before the server responded.
/// tonic has no dedicated code for that case.
fn broken_connection(status: &Status) -> Option<&'static str> {
    let source = std::error::Error::source(status)?;
    // hyper cancels the requests that are still queued when a connection closes.
    let was_queued = std::iter::successors(Some(source), |cause| cause.source())
        .any(|cause| cause.downcast_ref().is_some_and(hyper::Error::is_canceled));
    if status.code() != Code::Unknown && !was_queued {
        return None;
    }
    let io = root_cause(source).downcast_ref::<std::io::Error>();
    Some(match io.map(std::io::Error::kind) {
        Some(std::io::ErrorKind::ConnectionReset) => "connection reset by peer",
        Some(std::io::ErrorKind::TimedOut) => "connection timed out",
        _ => "EOF",
    })
}

fn code_name(code: Code) -> String {
    match code {
        Code::Ok => "OK".to_owned(),
        Code::Cancelled => "Canceled".to_owned(),
        other => format!("{other:?}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn http2_errors_are_recognized_by_their_source() {
        let garbled = h2::Error::from(h2::Reason::FRAME_SIZE_ERROR);
        assert!(Error::from(Status::from_error(garbled.into())).is_http2_error());
        assert!(!Error::from(Status::internal("h2 protocol error")).is_http2_error());
    }

    #[test]
    fn joining_member_of_0_7_0_is_recognized_by_its_metadata() {
        let mut status = Status::unavailable(Outage::NotReady.text());
        status.metadata_mut().insert("oxetcd-joining", "true".parse().unwrap());
        assert_eq!(Error::from(status).outage(), Some(Outage::Joining));
    }

    #[test]
    fn only_size_errors_are_too_large() {
        let exhausted = |text: &str| Error::from(Status::resource_exhausted(text));
        let decoded = "Error, decoded message length too large: found 9 bytes, the limit is: 8";
        assert!(Error::from(Status::out_of_range(decoded)).is_too_large());
        assert!(exhausted("grpc: received message larger than max (9 vs. 8)").is_too_large());
        assert!(exhausted("trying to send message larger than max (9 vs. 8)").is_too_large());

        let quota = r#"etcdserver: quota exceeded: prefix "too large" uses"#;
        let full = exhausted(&format!("{quota} 1 of 1 keys, and the request adds 1"));
        let fast = exhausted(&format!("{quota} all of its 20 writes per second on this member"));
        assert!(!full.is_too_large() && !full.is_rate_limited());
        assert!(!fast.is_too_large() && fast.is_rate_limited());
        assert!(!exhausted("local_rate_limited").is_too_large());
        assert!(!Error::from_known(EtcdError::LeaseTtlTooLarge).is_too_large());
    }

    #[test]
    fn error_texts_match_go() {
        let known = Status::invalid_argument("etcdserver: user name is empty");
        assert_eq!(Error::from(known).to_string(), "etcdserver: user name is empty");
        let other = Status::cancelled("stream gone");
        let text = "rpc error: code = Canceled desc = stream gone";
        assert_eq!(Error::from(other).to_string(), text);
        let unknown = Status::unknown("mutex: session is expired");
        let text = "rpc error: code = Unknown desc = mutex: session is expired";
        assert_eq!(Error::from(unknown).to_string(), text);
        let late = Status::deadline_exceeded("whatever");
        assert_eq!(Error::from(late).to_string(), "context deadline exceeded");
    }
}
