//! The order in which lagging watchers are served: a sweep runs from the oldest position to the
//! current revision, then restarts at the oldest position at that time.
//!
//! A watcher that lags by a few revisions thus waits for at most one sweep through the history,
//! however often other watchers start at the oldest revision. Watchers that need compacted
//! revisions cannot wait that long and bypass the sweep. So do those for which writes slow down.

/// The position of the current sweep.
#[derive(Debug, Default)]
pub(crate) struct Sweep {
    /// The first revision that the sweep has not reached.
    next: i64,
    /// The sweep's last revision: the newest one when it started, so that it finishes under
    /// continuous writes.
    end: i64,
}

impl Sweep {
    /// The first revision that the sweep has not reached.
    pub(crate) const fn next(&self) -> i64 {
        self.next
    }

    /// The revision to continue from, given the `oldest` position of the lagging watchers, and the
    /// first that is `ahead`: at or after [`next`](Self::next). `None` if there are no watchers.
    pub(crate) fn position(
        &mut self,
        oldest: Option<i64>,
        ahead: Option<i64>,
        newest: i64,
    ) -> Option<i64> {
        if ahead.is_some_and(|ahead| ahead <= self.end) {
            return ahead;
        }

        // This sweep has served all its watchers, so the next one begins.
        self.end = newest;
        oldest
    }

    /// Records that the watchers at or after the sweep's position were served through `through`.
    pub(crate) fn advance(&mut self, through: i64) {
        self.next = through + 1;
    }
}
