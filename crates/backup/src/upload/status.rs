//! The state of the backup, as one member last saw it.

use std::time::Duration;

use proto::oxetcd::v1;

use super::Settings;
use crate::layout::{Head, Timeline};

/// The newest point is stale after this many log intervals, but never before [`GRACE`].
const STALE_INTERVALS: u32 = 6;
const GRACE: Duration = Duration::from_secs(30);

/// What the uploader has seen. Times are milliseconds since 1970.
#[derive(Debug, Default)]
pub struct Status {
    timeline: Option<Timeline>,
    /// The member that wrote the head.
    uploader: u64,
    /// The newest restorable revision; 0 if there is none.
    revision: i64,
    /// The times of the newest restorable point and of the newest full snapshot. Each is the
    /// member's start while there is none.
    time_ms: u64,
    full_time_ms: u64,
    /// Whether the newest full snapshot is not encrypted.
    has_plain_full: bool,
    /// Why the member's last attempt at any part of the backup failed.
    pub error: Option<String>,
    /// How many of the member's attempts have failed.
    pub failures: u64,
}

impl Status {
    pub fn new(start_ms: u64) -> Self {
        Self { time_ms: start_ms, full_time_ms: start_ms, ..Self::default() }
    }

    pub const fn observe(&mut self, timeline: Timeline, head: &Head) {
        (self.timeline, self.uploader) = (Some(timeline), head.member);
        // Logs restore nothing without a full snapshot.
        if let Some(full) = head.full {
            (self.revision, self.has_plain_full) = (head.revision, !full.encrypted);
            (self.time_ms, self.full_time_ms) = (head.time_ms, full.time_ms);
        }
    }

    pub fn to_wire(&self, settings: &Settings, now_ms: u64) -> v1::Backup {
        let mut backup = v1::Backup::default();
        backup.timeline = self.timeline.map(|it| it.to_string()).unwrap_or_default();
        (backup.uploader, backup.revision) = (self.uploader, self.revision);
        backup.age_ms = now_ms.saturating_sub(self.time_ms);
        backup.full_age_ms = now_ms.saturating_sub(self.full_time_ms);
        let age_max = GRACE.max(settings.log_interval * STALE_INTERVALS);
        backup.stale = Duration::from_millis(backup.age_ms) > age_max
            || Duration::from_millis(backup.full_age_ms) > settings.full_interval * 2 + age_max;
        backup.error = self.error.clone().unwrap_or_default();
        backup.encrypted = settings.recipients.encrypts() && !self.has_plain_full;
        backup
    }
}
