//! Fits transactions with many writes to the limits of a cluster, for `import`, `revert` and
//! `make-mirror`. No RPC reports those limits, so they are learned from refusals.

use cli::errln;
use client::{Error, EtcdError};
use prost::Message as _;
use proto::etcdserverpb::TxnRequest;
use std::cell::Cell;
use std::time::Duration;

/// The size of keys and values that completes a batch. The server's default limit is 1.5 MiB.
pub const BATCH_BYTES: usize = 1 << 20;
/// The most changes in a batch: the default of the server's `--max-txn-ops`.
pub(crate) const BATCH_CHANGES_MAX: usize = 128;

/// The pause after a rate limit has refused a request.
const RATE_PAUSE: Duration = Duration::from_millis(250);
/// A rate limit does not shrink transactions below this, since other clients may be its cause.
const RATE_LIMITED_OPS_MIN: usize = 8;

/// The limits of a transaction with several writes. They only fall. Concurrent requests share them.
pub struct Limits {
    ops_max: Cell<usize>,
    bytes_max: Cell<usize>,
    /// Whether the user has been told of a rate limit.
    has_waited: Cell<bool>,
}

impl Default for Limits {
    fn default() -> Self {
        Self { ops_max: usize::MAX.into(), bytes_max: BATCH_BYTES.into(), has_waited: false.into() }
    }
}

impl Limits {
    /// Whether `request` may be sent without splitting it. A single write always may.
    pub fn allow(&self, request: &TxnRequest) -> bool {
        let ops = request.success.len();
        ops == 1 || (ops <= self.ops_max.get() && request.encoded_len() <= self.bytes_max.get())
    }

    /// The number of transactions that may be in flight.
    pub(crate) fn concurrency(&self) -> usize {
        if self.has_waited.get() { RATE_LIMITED_OPS_MIN } else { BATCH_CHANGES_MAX }
    }

    /// If `error` refuses `request` for its size, lowers the limits and returns true.
    pub fn lower_after(&self, request: &TxnRequest, error: &Error) -> bool {
        let ops = request.success.len();
        if error.known() == Some(EtcdError::TooManyOps) && ops > 1 {
            self.ops_max.update(|max| max.min(ops.div_ceil(2)));
            return true;
        }
        if error.known() == Some(EtcdError::RequestTooLarge) || error.is_too_large() {
            self.bytes_max.update(|max| max.min(request.encoded_len() * 3 / 4));
            return true;
        }
        false
    }

    /// Repeats `send`, which sends `request`, while a rate limit refuses it.
    ///
    /// # Errors
    /// Any other error of `send`.
    pub async fn throttled<T>(
        &self,
        request: &TxnRequest,
        mut send: impl AsyncFnMut() -> Result<T, Error>,
    ) -> Result<T, Error> {
        loop {
            let error = match Box::pin(send()).await {
                Err(error) if error.is_rate_limited() => error,
                result => return result,
            };
            if !self.has_waited.replace(true) {
                errln!("Slowing down for a rate limit: {error}");
            }

            // A large transaction takes the turns of the prefix's other clients for seconds.
            let ops_max = (request.success.len() / 2).max(RATE_LIMITED_OPS_MIN);
            self.ops_max.update(|max| max.min(ops_max));
            tokio::time::sleep(RATE_PAUSE).await;
        }
    }
}
