//! The crate's error type.

use backend::Bucket;
use backend::schema::Malformed;
use types::RecordKey;

/// Why a store operation failed. Every variant but `Backend` is a client error, and leaves the
/// store unchanged. `Backend` is fatal: the process exits with the error.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The revision is below the compact revision or, for a compaction, not above it.
    #[error("mvcc: required revision has been compacted")]
    Compacted,
    /// The revision is above the store's current revision.
    #[error("mvcc: required revision is a future revision")]
    FutureRevision,
    /// A put with `ignore_value` or `ignore_lease` names a key that does not exist.
    #[error("etcdserver: key not found")]
    KeyNotFound,
    /// A put names a lease that does not exist.
    #[error("lease not found")]
    LeaseNotFound,
    /// The read needs more than its caller allowed: more bytes than the
    /// [read limit](crate::ReadView::with_read_limit), or a wait for the device in a
    /// [non-blocking](crate::ReadView::non_blocking) view. These share a variant, because a caller
    /// that tries a read inline handles both by repeating it on a blocking thread.
    #[error("etcdserver: request is too large")]
    OverBudget,
    /// The backend cannot be read, or holds a malformed record.
    #[error(transparent)]
    Backend(#[from] backend::Error),
}

/// The result of a store operation.
pub type Result<T, E = Error> = std::result::Result<T, E>;

impl Error {
    /// The error to return to the client, or `None` if the error is fatal.
    #[must_use]
    pub const fn client_error(&self) -> Option<proto::error::Error> {
        match self {
            Self::Compacted => Some(proto::error::Error::Compacted),
            Self::FutureRevision => Some(proto::error::Error::FutureRev),
            Self::KeyNotFound => Some(proto::error::Error::KeyNotFound),
            Self::LeaseNotFound => Some(proto::error::Error::LeaseNotFound),
            Self::OverBudget => Some(proto::error::Error::RequestTooLarge),
            Self::Backend(_) => None,
        }
    }
}

/// The corruption error for a malformed record in the database of `state`.
pub(crate) fn corrupted(
    state: &backend::Committed,
    key: RecordKey,
    expected: &'static str,
    found: &[u8],
) -> backend::Error {
    let bytes = key.to_bytes();
    state.corrupted(Malformed::new(Bucket::Key, &bytes[..key.len()], expected, found))
}
