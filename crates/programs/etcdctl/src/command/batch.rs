//! Fits transactions with many writes to the limits of a cluster, for `import`, `revert` and
//! `make-mirror`. No RPC reports those limits, so they are learned from refusals.

use cli::errln;
use client::{Error, EtcdError};
use prost::Message as _;
use proto::etcdserverpb::TxnRequest;
use std::time::Duration;

/// The size of keys and values that completes a batch. The server's default limit is 1.5 MiB.
pub const BATCH_BYTES: usize = 1 << 20;

/// The pause after a rate limit has refused a request.
const RATE_PAUSE: Duration = Duration::from_millis(250);
/// A rate limit does not shrink transactions below this, since other clients may be its cause.
const RATE_LIMITED_OPS_MIN: usize = 8;

/// The limits of a transaction with several writes. They only fall.
pub struct Limits {
    ops_max: usize,
    bytes_max: usize,
    /// Whether the user has been told of a rate limit.
    has_waited: bool,
}

impl Default for Limits {
    fn default() -> Self {
        Self { ops_max: usize::MAX, bytes_max: BATCH_BYTES, has_waited: false }
    }
}

impl Limits {
    /// Whether `request` may be sent without splitting it. A single write always may.
    pub fn allow(&self, request: &TxnRequest) -> bool {
        let ops = request.success.len();
        ops == 1 || (ops <= self.ops_max && request.encoded_len() <= self.bytes_max)
    }

    /// If `error` refuses `request` for its size, lowers the limits and returns true.
    pub fn lower_after(&mut self, request: &TxnRequest, error: &Error) -> bool {
        let ops = request.success.len();
        if error.known() == Some(EtcdError::TooManyOps) && ops > 1 {
            self.ops_max = ops.div_ceil(2);
            return true;
        }
        if error.known() == Some(EtcdError::RequestTooLarge) || error.is_too_large() {
            self.bytes_max = self.bytes_max.min(request.encoded_len() * 3 / 4);
            return true;
        }
        false
    }

    /// Repeats `send`, which sends `request`, while a rate limit refuses it.
    ///
    /// # Errors
    /// Any other error of `send`.
    pub async fn throttled<T>(
        &mut self,
        request: &TxnRequest,
        mut send: impl AsyncFnMut() -> Result<T, Error>,
    ) -> Result<T, Error> {
        loop {
            let error = match Box::pin(send()).await {
                Err(error) if error.is_rate_limited() => error,
                result => return result,
            };
            if !self.has_waited {
                errln!("Slowing down for a rate limit: {error}");
                self.has_waited = true;
            }

            // A large transaction takes the turns of the prefix's other clients for seconds.
            let ops_max = (request.success.len() / 2).max(RATE_LIMITED_OPS_MIN);
            self.ops_max = self.ops_max.min(ops_max);
            tokio::time::sleep(RATE_PAUSE).await;
        }
    }
}
