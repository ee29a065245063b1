//! When a full snapshot is due, and when to check that the store still restores the newest point.
//!
//! The head does not show that an object was removed, for example by a lifecycle rule, so the
//! uploader lists its timeline now and then. A loss or a change of encryption makes an extra full
//! snapshot due. Extra snapshots back off, since a store that keeps losing objects, or two uploaders
//! with different flags, would cause them without limit.

use std::time::Duration;

use backup::Settings;
use backup::layout::{Head, Ledger, NeededFull, Object, Reason, StoredFull};
use env::Monotonic;

use super::check::Checked;

/// The longest wait after a failed job.
pub const RETRY_MAX: Duration = Duration::from_mins(10);
/// The time between checks, in log intervals and at most.
const CHECK_INTERVALS: u32 = 60;
const CHECK_INTERVAL_MAX: Duration = Duration::from_mins(5);
/// A long listing is repeated less often: on average, 1,000 names are listed in 5 seconds.
const CHECK_WAIT_PER_OBJECT: Duration = Duration::from_millis(5);

/// Why a full snapshot is due.
#[derive(Clone, Copy)]
pub enum Cause {
    /// The head has none, or it is a full interval old.
    Regular,
    /// The head's snapshot is recent, but does not serve for this reason.
    Extra(&'static str),
}

/// A wait that doubles.
#[derive(Default)]
pub struct Backoff {
    wait: Duration,
    until: Option<Monotonic>,
}

impl Backoff {
    pub fn extend(&mut self, now: Monotonic, min: Duration, max: Duration) {
        self.wait = (self.wait * 2).max(min).min(max);
        self.until = Some(now + self.wait);
    }

    pub fn is_over(&self, now: Monotonic) -> bool {
        self.until.is_none_or(|until| now >= until)
    }
}

/// The times of one member's full snapshots and checks. The first check is due at once.
#[derive(Default)]
pub struct Schedule {
    full_retry: Backoff,
    extra: Backoff,
    check_retry: Backoff,
    check_at: Option<Monotonic>,
    /// The head's full snapshot at the last check, and the same if it needs a successor.
    checked: Option<Object>,
    broken: Option<Object>,
}

impl Schedule {
    /// Why a full snapshot is due, if one is. `age` is that of the head's.
    pub fn full_due(
        &self,
        settings: &Settings,
        head: &Head,
        now: Monotonic,
        age: Duration,
        needed: Option<NeededFull>,
    ) -> Option<Cause> {
        if !self.full_retry.is_over(now) {
            return None;
        }
        let full = match head.full {
            Some(full) if age < settings.full_interval => full,
            _ => return Some(Cause::Regular),
        };

        let reason = if self.broken == Some(full) {
            "the last one, or a log after it, is lost or has changed"
        } else if full.encrypted != settings.recipients.encrypts() {
            Reason::ChangedKeys.text()
        } else if let Some(needed) = needed {
            needed.reason.text()
        } else {
            return None;
        };
        self.extra.is_over(now).then_some(Cause::Extra(reason))
    }

    /// Records an uploaded full snapshot. A requested one has no cause.
    pub fn full_uploaded(&mut self, settings: &Settings, cause: Option<Cause>, now: Monotonic) {
        self.full_retry = Backoff::default();
        match cause {
            Some(Cause::Regular) => self.extra = Backoff::default(),
            Some(Cause::Extra(_)) => {
                self.extra.extend(now, check_interval(settings), settings.full_interval);
            }
            None => {}
        }
    }

    pub fn full_failed(&mut self, settings: &Settings, now: Monotonic) {
        self.full_retry.extend(now, settings.log_interval, RETRY_MAX);
    }

    /// Whether `full` has a checksum in the ledger that this member has yet to compare.
    pub fn must_read(&self, full: Object, ledger: &Ledger) -> bool {
        self.checked != Some(full) && StoredFull::find(&ledger.stored, full).is_some()
    }

    pub fn is_check_due(&self, now: Monotonic, must_read: bool) -> bool {
        self.check_retry.is_over(now) && (must_read || self.check_at.is_none_or(|at| now >= at))
    }

    /// Records a check; `None` if the store failed.
    pub fn checked(&mut self, settings: &Settings, checked: Option<&Checked>, now: Monotonic) {
        let Some(&Checked { objects, full, needs_full, .. }) = checked else {
            return self.check_retry.extend(now, settings.log_interval, RETRY_MAX);
        };
        let wait = check_interval(settings).max(CHECK_WAIT_PER_OBJECT * objects);
        self.check_retry = Backoff::default();
        self.check_at = Some(now + wait);
        self.checked = full;
        self.broken = full.filter(|_| needs_full);
    }

    /// True once, when `head` has another full snapshot than the one that failed the last check. A
    /// check is then due.
    pub fn take_repair(&mut self, head: &Head) -> bool {
        let is_repaired = self.broken.take_if(|broken| head.full != Some(*broken)).is_some();
        if is_repaired {
            self.check_at = None;
        }
        is_repaired
    }
}

fn check_interval(settings: &Settings) -> Duration {
    settings.log_interval.saturating_mul(CHECK_INTERVALS).min(CHECK_INTERVAL_MAX)
}
