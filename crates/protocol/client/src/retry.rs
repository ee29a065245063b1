//! Which failed requests may be sent again. A client and a relay follow the same rules.
//!
//! Invariant: a request that may have changed state is never sent twice.

use proto::error::{Error as EtcdError, REPEATS_KEY};
use proto::outage::Outage;
use tonic::Request;
use tonic::metadata::MetadataValue;

use crate::error::Error;
use crate::pool::delay;

/// The attempts of a balanced call that may be refused. Concurrent calls share the rotation, so
/// several attempts in a row can reach the same member.
const BALANCED_REFUSALS_MAX: usize = 16;

/// Whether a request may be retried when its outcome is unknown.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Safety {
    /// Has no side effects, so it is retried, on other members too.
    Read,
    /// May have changed state, so it is never retried.
    Write,
}

/// The properties of a pool that decide on retries.
#[derive(Clone, Copy)]
pub(crate) struct RetryRules {
    pub endpoints: usize,
    pub is_balanced: bool,
}

impl RetryRules {
    /// Whether another attempt is safe, and may succeed.
    pub(crate) fn may_repeat(self, safety: Safety, error: &Error) -> bool {
        match safety {
            Safety::Read => self.is_transient(error),
            Safety::Write => self.was_not_executed(error),
        }
    }

    /// Whether another member or a later attempt may succeed.
    pub(crate) fn is_transient(self, error: &Error) -> bool {
        error.is_unavailable()
            || (self.is_balanced && error.is_from_transport())
            || self.was_not_executed(error)
    }

    /// Whether a learner or a member that is out of service rejected the request, and there is
    /// another endpoint to try.
    pub(crate) fn skips_member(self, error: &Error) -> bool {
        let is_learner = error.known() == Some(EtcdError::NotSupportedForLearner);
        self.endpoints > 1 && (is_learner || error.outage().is_some())
    }

    /// Whether attempt number `attempt`, from 0, lets a member without a leader refuse it. Later
    /// attempts wait for a leader, because the quorum is probably lost.
    pub(crate) const fn accepts_refusal(self, attempt: usize) -> bool {
        let refusals_max =
            if self.is_balanced { BALANCED_REFUSALS_MAX } else { self.endpoints - 1 };
        self.endpoints > 1 && attempt < refusals_max
    }

    /// Whether to try the next connection of the rotation, and keep this one. Without a quorum all
    /// members refuse, and must still serve serializable reads and watches.
    pub(crate) fn repeats_at_once(self, error: &Error) -> bool {
        self.is_balanced && error.is_cut_off()
    }

    /// Announces in `request` whether the attempt [accepts a refusal](Self::accepts_refusal).
    pub(crate) fn announce<T>(self, attempt: usize, request: &mut Request<T>) {
        if self.accepts_refusal(attempt) {
            request.metadata_mut().insert(REPEATS_KEY, MetadataValue::from_static("true"));
        }
    }

    /// Whether a request was certainly not executed, and another attempt may succeed. It went to a
    /// member that is skipped, is cut off or has not joined yet, or to a connection that was dead or
    /// closing.
    fn was_not_executed(self, error: &Error) -> bool {
        self.skips_member(error)
            || error.is_cut_off()
            || error.outage() == Some(Outage::Joining)
            || (self.is_balanced && error.is_unsent())
            || error.missed_connection()
    }
}

/// Repeats `attempt`, which must be safe to execute twice, while its error is temporary.
pub(crate) async fn repeat<T, F: Future<Output = Result<T, Error>>>(
    attempt: impl Fn() -> F,
) -> Result<T, Error> {
    let mut failures = 0u32;
    loop {
        match Box::pin(attempt()).await {
            Err(error) if error.is_temporary() => tokio::time::sleep(delay(failures)).await,
            result => return result,
        }
        failures = failures.saturating_add(1);
    }
}

#[cfg(test)]
#[path = "retry_test.rs"]
mod tests;
