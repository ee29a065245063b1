//! Decides after each batch interval whether the applied writes are worth a commit.
//!
//! The WAL makes a write durable, so a commit only bounds memory and the replay after a crash. Keys
//! and leases therefore wait until they are old enough, or reach the backend's size limits.
//! Members, versions, alarms and users do not wait: a start and the offline tools read them from
//! the file.

use std::time::Duration;

use apply::Quota;
use backend::Sizes;
use env::Monotonic;
use proto::RequestKind;

/// The most that a commit adds to the file, as a multiple of the buffered bytes.
const GROWTH_MAX: u64 = 4;

/// What is due at the end of an interval.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Due {
    Nothing,
    /// Write the WAL's commit index, because no append has done so. Without that index, Go's
    /// `--force-new-cluster` would drop the last write of a killed member.
    CommitIndex,
    Commit,
}

/// The writes since the last commit began.
pub(super) struct Batch {
    age_max: Duration,
    quota: Quota,
    /// When the first entry was applied.
    began: Option<Monotonic>,
    is_urgent: bool,
    /// The intervals that have ended since the last entry.
    intervals: u32,
}

impl Batch {
    /// The first batch is urgent, for the writes of the start.
    pub(super) const fn new(age_max: Duration, quota: Quota) -> Self {
        Self { age_max, quota, began: None, is_urgent: true, intervals: 0 }
    }

    /// Records an applied entry.
    pub(super) fn add(&mut self, now: Monotonic, applied: &apply::Applied) {
        use RequestKind as Kind;
        self.began.get_or_insert(now);
        self.intervals = 0;
        self.is_urgent |= match applied.kind {
            Some(Kind::Put | Kind::DeleteRange | Kind::Txn | Kind::Range) => false,
            Some(Kind::LeaseGrant | Kind::LeaseRevoke | Kind::LeaseCheckpoint) => false,
            Some(Kind::Authenticate | Kind::AuthStatus) => false,
            // Health checks list the alarms.
            Some(Kind::Alarm) => !applied.effects.is_empty(),
            _ => true,
        };
    }

    /// Records a write outside an entry.
    pub(super) const fn make_urgent(&mut self) {
        self.is_urgent = true;
    }

    /// Records that a commit has taken the writes.
    pub(super) const fn clear(&mut self) {
        self.began = None;
        self.is_urgent = false;
    }

    pub(super) fn end_interval(&mut self, now: Monotonic, sizes: &Sizes) -> Due {
        self.intervals = self.intervals.saturating_add(1);

        // Only a commit shows the exact size.
        let is_near_quota = !self.quota.has_room(sizes.size(), GROWTH_MAX * sizes.buffered());
        let age = now.since(self.began.unwrap_or(now));

        if self.is_urgent || is_near_quota || age >= self.age_max {
            Due::Commit
        } else if self.began.is_some() && self.intervals == 2 {
            // The second interval is the first whole one without an entry.
            Due::CommitIndex
        } else {
            Due::Nothing
        }
    }
}
