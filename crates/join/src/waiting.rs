//! The pauses between attempts, and the log of their reasons.

use std::time::Duration;

use crate::host::Host;

const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// An unchanged reason is logged again after this many attempts.
const REPEAT_ATTEMPTS: u32 = 30;

/// A series of failed attempts.
#[derive(Default)]
pub struct Waiting {
    reason: String,
    attempts: u32,
}

impl Waiting {
    /// Logs `message` unless the reason is the last one, and sleeps.
    pub async fn pause(&mut self, host: &dyn Host, message: &str, reason: String) {
        if reason != self.reason || self.attempts.is_multiple_of(REPEAT_ATTEMPTS) {
            tracing::info!(reason, "{message}");
            self.reason = reason;
        }
        self.attempts = self.attempts.wrapping_add(1);
        host.sleep(PAUSE_MIN.saturating_mul(self.attempts).min(PAUSE_MAX)).await;
    }
}
