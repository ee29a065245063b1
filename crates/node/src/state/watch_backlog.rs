//! Tells writers when the watch thread cannot keep up with them.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use env::Monotonic;

/// A shorter backlog is ordinary batching.
const LONG: Duration = Duration::from_millis(50);

/// Since when the watch thread has been working without catching up. Only that thread changes it.
#[derive(Default)]
pub(crate) struct WatchBacklog {
    /// The time at which the backlog becomes long; 0 if there is none.
    long_at: AtomicU64,
}

impl WatchBacklog {
    /// Records that there is work, unless a backlog has already begun.
    pub(crate) fn begin(&self, now: Monotonic) {
        if self.long_at.load(Relaxed) == 0 {
            self.long_at.store((now + LONG).0, Relaxed);
        }
    }

    /// Records that the thread has caught up.
    pub(crate) fn end(&self) {
        self.long_at.store(0, Relaxed);
    }

    /// Reads the clock only if there is a backlog.
    pub(crate) fn is_long(&self, now: impl FnOnce() -> Monotonic) -> bool {
        let long_at = self.long_at.load(Relaxed);
        long_at != 0 && Monotonic(long_at) <= now()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backlog_is_long_only_if_it_lasts() {
        let at = |millis| Monotonic::default() + Duration::from_millis(millis);
        let backlog = WatchBacklog::default();
        assert!(!backlog.is_long(|| at(1000)));
        backlog.begin(at(0));
        backlog.begin(at(40));
        assert!(!backlog.is_long(|| at(49)) && backlog.is_long(|| at(50)));
        backlog.end();
        backlog.begin(at(60));
        assert!(!backlog.is_long(|| at(100)));
    }
}
