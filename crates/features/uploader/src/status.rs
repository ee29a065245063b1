//! The state of the backup, as one member last saw it.

use std::collections::BTreeMap;
use std::time::Duration;

use backup::Settings;
use backup::layout::{Gaps, Head, Ledger, Reason, Timeline};
use env::Monotonic;
use proto::oxetcd::v1;

use super::forks::{Fork, Standing};
use super::job::Kind;

/// The newest point is stale after this many log intervals, but never before [`GRACE`].
const STALE_INTERVALS: u32 = 6;
const GRACE: Duration = Duration::from_secs(30);

/// The time of a restorable point, and when the member first saw it.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Dated {
    /// Milliseconds since 1970. While there is no point, `seen_at` is the member's start.
    time_ms: Option<u64>,
    seen_at: Monotonic,
}

impl Dated {
    fn observe(&mut self, time_ms: u64, now: Monotonic) {
        if self.time_ms != Some(time_ms) {
            self.time_ms = Some(time_ms);
            self.seen_at = now;
        }
    }

    /// The point's age. It grows even if the point's time is in the future.
    pub fn age(self, now: Monotonic, now_ms: u64) -> Duration {
        let by_clock = self.time_ms.map_or(0, |time_ms| now_ms.saturating_sub(time_ms));
        Duration::from_millis(by_clock).max(now.since(self.seen_at))
    }
}

/// What the uploader has seen.
#[derive(Debug, Default)]
pub struct Status {
    timeline: Option<Timeline>,
    /// The member that wrote the head.
    uploader: u64,
    /// The newest restorable revision; 0 if there is none.
    revision: i64,
    /// The newest restorable point, and the newest full snapshot.
    pub(super) point: Dated,
    pub(super) full: Dated,
    /// Why this member's keys do not restore the newest point.
    key_problem: Option<String>,
    /// Whether the newest full snapshot is not encrypted.
    has_plain_full: bool,
    /// Whether the head names no full snapshot, although an earlier one did.
    awaits_full: bool,
    gaps: Gaps,
    /// The result of the last listing.
    pub(super) standing: Standing,
    /// Why the last listing gave no such result. A restore reads the same objects.
    comparison_error: Option<String>,
    /// Why the store may not be the one that the member has backed up to.
    pub(super) loss: Option<String>,
    /// When and from which point the cluster was restored.
    restored: Option<String>,
    /// The causes of the last failures: of a round under `None`, and of each kind of job.
    pub(super) errors: BTreeMap<Option<Kind>, String>,
    /// How many of the member's attempts have failed.
    pub failures: u64,
}

impl Status {
    pub fn new(start: Monotonic) -> Self {
        let none = Dated { time_ms: None, seen_at: start };
        Self { point: none, full: none, ..Self::default() }
    }

    /// Records how a round or a job has ended. Rounds are frequent, so only the first of their
    /// failures in a row is logged.
    pub(super) fn report(&mut self, kind: Option<Kind>, error: Option<String>) {
        let had_failed = self.errors.remove(&kind).is_some();
        match &error {
            Some(error) if !had_failed || kind.is_some() => {
                tracing::warn!(error, "backup failed; retrying");
            }
            None if had_failed => tracing::info!("backup recovered from its failure"),
            _ => {}
        }

        self.failures += u64::from(error.is_some());
        self.errors.extend(error.map(|error| (kind, error)));
    }

    /// `own` is the fingerprint of this member's keys.
    pub(super) fn observe_ledger(&mut self, own: &str, head: &Head, ledger: &Ledger) {
        self.restored.clone_from(&ledger.restored);
        self.gaps.clone_from(&ledger.gaps);

        let is_changing = ledger.needed_full.is_some_and(|it| it.reason == Reason::ChangedKeys);
        self.key_problem = if ledger.keys.as_ref().is_some_and(|keys| keys != own) {
            Some(format!(
                "--backup-recipient differs from that of the last upload, by member {:x}",
                head.member
            ))
        } else {
            let text = "--backup-recipient has changed, and no full snapshot has followed yet";
            is_changing.then(|| text.to_owned())
        };
    }

    /// Logs a lost timeline when it appears and when it ends.
    pub(super) fn observe_loss(&mut self, loss: Option<String>) {
        match &loss {
            _ if loss == self.loss => {}
            Some(error) => tracing::warn!(error, "the backup may be in the wrong place"),
            None => tracing::info!("no backup timeline is missing any more"),
        }
        self.loss = loss;
    }

    /// Logs only the first of several failures in a row.
    pub(super) fn observe_comparison_error(&mut self, error: &std::io::Error) {
        let error = format!("read the store's timelines, as a restore would: {error}");
        if self.comparison_error.is_none() {
            tracing::warn!(error, "backup failed; retrying");
        }
        self.failures += 1;
        self.comparison_error = Some(error);
    }

    /// Logs a fork when it appears and when it ends.
    pub(super) fn observe_standing(&mut self, timeline: Timeline, standing: Standing) {
        let kind = |it: &Standing| it.fork.as_ref().map(|fork| (fork.is_replacement, fork.other));
        match &standing.fork {
            _ if kind(&standing) == kind(&self.standing) => {}
            Some(Fork { is_replacement: true, evidence, .. }) => {
                tracing::error!(%timeline, evidence,
                "the cluster's history was replaced; run `etcdctl doctor` to choose the one to keep")
            }
            Some(Fork { evidence, .. }) => tracing::warn!(%timeline, evidence,
                "the backup holds another history; run `etcdctl doctor`"),
            None => tracing::info!(%timeline, "no other history competes with this one any more"),
        }
        self.timeline = Some(timeline);
        self.standing = standing;
        self.comparison_error = None;
    }

    pub fn observe(&mut self, timeline: Timeline, head: &Head, now: Monotonic) {
        self.timeline = Some(timeline);
        self.uploader = head.member;
        // Logs restore nothing without a full snapshot.
        self.awaits_full = head.full.is_none() && self.revision != 0;
        if let Some(full) = head.full {
            self.revision = head.revision;
            self.has_plain_full = !full.encrypted;
            self.point.observe(head.time_ms, now);
            self.full.observe(full.time_ms, now);
        }
    }

    /// The first reason for which an upload has failed, or a restore of the newest point would.
    fn problem(&self) -> Option<&str> {
        let is_in_gap = self.awaits_full || self.gaps.has_open();
        let problems = [
            self.errors.values().next().map(String::as_str),
            self.loss.as_deref(),
            self.comparison_error.as_deref(),
            self.standing.corrupt_choice.as_deref(),
            self.key_problem.as_deref(),
            is_in_gap.then_some("the newest point is not restorable until the next full snapshot"),
        ];
        problems.into_iter().flatten().next()
    }

    pub fn to_wire(&self, settings: &Settings, now: Monotonic, now_ms: u64) -> v1::Backup {
        let timeline = self.timeline.map(|it| it.to_string()).unwrap_or_default();
        let mut backup = v1::Backup {
            timeline,
            uploader: self.uploader,
            revision: self.revision,
            ..Default::default()
        };

        backup.age_ms = self.point.age(now, now_ms).as_millis() as u64;
        backup.full_age_ms = self.full.age(now, now_ms).as_millis() as u64;
        let age_max = GRACE.max(settings.log_interval * STALE_INTERVALS);
        backup.stale = Duration::from_millis(backup.age_ms) > age_max
            || Duration::from_millis(backup.full_age_ms) > settings.full_interval * 2 + age_max;

        let mut gaps = self.gaps.clone();
        gaps.expire(settings.retention, now_ms);
        backup.gaps = gaps.describe();

        backup.error = self.problem().unwrap_or_default().to_owned();
        backup.encrypted = settings.recipients.encrypts() && !self.has_plain_full;
        backup.restored = self.restored.clone().unwrap_or_default();

        if let Some(Fork { is_replacement, other, evidence }) = self.standing.fork.clone() {
            if is_replacement {
                backup.replaced = evidence;
            } else {
                backup.forked = evidence;
            }
            backup.other_timeline = other.map(|it| it.to_string()).unwrap_or_default();
        }
        backup
    }
}
