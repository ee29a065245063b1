//! The appends that the WAL thread has not completed, and whether it is stalled.

use std::collections::VecDeque;
use std::time::Duration;

use env::Monotonic;

/// A follower stops applying ahead of a WAL that has completed nothing for this long.
pub(super) const STALL: Duration = Duration::from_secs(5);

/// The caller supplies the time.
#[derive(Debug, Default)]
pub(super) struct Appending {
    /// When each append was sent to the WAL thread, oldest first.
    sent: VecDeque<Monotonic>,
    completed: Monotonic,
}

impl Appending {
    pub(super) fn on_sent(&mut self, now: Monotonic) {
        self.sent.push_back(now);
    }

    pub(super) fn on_completed(&mut self, now: Monotonic) {
        self.sent.pop_front();
        self.completed = now;
    }

    /// When the oldest append was sent.
    pub(super) fn oldest(&self) -> Option<Monotonic> {
        self.sent.front().copied()
    }

    /// The wait for an earlier sync does not count, so a slow disk is not mistaken for a hung one.
    pub(super) fn is_stalled(&self, now: Monotonic) -> bool {
        self.oldest().is_some_and(|sent| now >= sent.max(self.completed) + STALL)
    }
}
