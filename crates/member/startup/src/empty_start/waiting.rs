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
    /// The last reason, without its causes.
    reason: String,
    attempts: u32,
}

impl Waiting {
    /// Logs `message` if the reason has changed, or every [`REPEAT_ATTEMPTS`] attempts, and sleeps.
    pub async fn pause(&mut self, host: &dyn Host, message: &str, reason: String) {
        let should_log = self.count_attempt(&reason);
        if should_log {
            // Members that start together wait briefly for each other.
            if self.attempts > REPEAT_ATTEMPTS {
                tracing::warn!(reason, "{message}");
            } else {
                tracing::info!(reason, "{message}");
            }
        }
        host.sleep(PAUSE_MIN.saturating_mul(self.attempts).min(PAUSE_MAX)).await;
    }

    /// Counts an attempt and remembers its reason. Returns whether to log it.
    fn count_attempt(&mut self, reason: &str) -> bool {
        let reason = without_causes(reason);
        let is_due = reason != self.reason || self.attempts.is_multiple_of(REPEAT_ATTEMPTS);
        self.reason = reason;
        self.attempts = self.attempts.wrapping_add(1);
        is_due
    }
}

/// Drops the text in parentheses. A reason quotes the transport's errors there, which vary between
/// attempts.
fn without_causes(reason: &str) -> String {
    let mut depth = 0_usize;
    let mut kept = String::new();
    for character in reason.chars() {
        match character {
            '(' => depth += 1,
            ')' => depth = depth.saturating_sub(1),
            _ if depth == 0 => kept.push(character),
            _ => {}
        }
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_transport_error_is_no_new_reason() {
        let mut waiting = Waiting::default();
        let reasons = ["silent (a: EOF; b: EOF)", "silent (a: reset (os error 104); b: refused)"];
        let attempts = reasons.iter().cycle().take(50);
        assert_eq!(attempts.filter(|reason| waiting.count_attempt(reason)).count(), 2);
        assert!(waiting.count_attempt("silent (a: EOF). The store has a backup"));
    }
}
