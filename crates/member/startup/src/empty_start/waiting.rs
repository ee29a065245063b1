//! The pauses between attempts, and the log of their reasons.

use std::time::Duration;

use env::Monotonic;

/// Also the interval at which a running member dials its peers.
pub const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// An unchanged reason is logged again after this many attempts.
const REPEAT_ATTEMPTS: u32 = 30;

/// Members that start together wait less than this for their peers, and report nothing.
pub const REPORT_AFTER: Duration = Duration::from_secs(1);
const REPEAT_INTERVAL: Duration = Duration::from_secs(30);

const HINT: &str = "Start those members, or correct what keeps them from responding. A first \
    bootstrap of three needs all three. If this member is certain never to have run, start it once \
    with --allow-empty-start. If it has run and lost its data, that flag can lose acknowledged \
    writes.";

/// A series of failed attempts.
#[derive(Default)]
pub struct Waiting {
    /// The last reason, without its causes.
    reason: String,
    attempts: u32,
}

impl Waiting {
    /// Logs `message` if the reason has changed, or every 30 attempts. Returns the
    /// pause before the next attempt.
    #[must_use]
    pub fn fail(&mut self, message: &str, reason: &str) -> Duration {
        let should_log = self.count_attempt(reason);
        if should_log {
            // Members that start together wait briefly for each other.
            if self.attempts > REPEAT_ATTEMPTS {
                tracing::warn!(reason, "{message}");
            } else {
                tracing::info!(reason, "{message}");
            }
        }
        PAUSE_MIN.saturating_mul(self.attempts).min(PAUSE_MAX)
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

/// The log of the wait for the peers' lists. A new cause matters here, such as a refused certificate.
#[derive(Default)]
pub struct PeersLog(Option<(Monotonic, String)>);

impl PeersLog {
    /// Logs the reason if it has changed, and otherwise at [`REPEAT_INTERVAL`].
    pub fn write(&mut self, now: Monotonic, reason: String) {
        let is_due = self.0.as_ref().is_none_or(|(at, last)| {
            now.since(*at) >= if *last == reason { REPEAT_INTERVAL } else { REPORT_AFTER }
        });
        if is_due {
            tracing::warn!(reason, hint = HINT, "waiting to join the cluster");
            self.0 = Some((now, reason));
        }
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
