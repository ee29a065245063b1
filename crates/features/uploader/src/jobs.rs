//! Decides which job runs next, and when the callers of `backup now` get their response. No I/O.

use std::time::Duration;

use backup::Settings;
use backup::layout::{Head, Ledger, Timeline};
use env::Monotonic;
use tokio::sync::oneshot;

use super::check::Check;
use super::job::{Done, Job, Kind};
use super::pending::Pending;
use super::retention::{Expiry, Retention};
use super::schedule::{Cause, Schedule};

/// A hash reads the whole database. One per second and MiB costs about 0.2 % of a core.
const HASHED_BYTES_PER_SECOND: u64 = 1 << 20;

/// Receives the outcome of `backup now`.
pub type Reply = oneshot::Sender<Result<(), String>>;

/// One member's jobs. At most one runs at a time.
#[derive(Default)]
pub struct Jobs {
    /// The running job's kind, timeline and cause.
    pub running: Option<(Kind, Timeline, Option<Cause>)>,
    pub schedule: Schedule,
    pub retention: Retention,
    hash_at: Monotonic,
    /// The callers whose full snapshot has yet to start, and those whose has started.
    requested: Vec<Reply>,
    started: Vec<Reply>,
}

impl Jobs {
    pub fn request_full(&mut self, reply: Reply) {
        self.requested.retain(|reply| !reply.is_closed());
        self.requested.push(reply);
    }

    pub const fn is_requested(&self) -> bool {
        !self.requested.is_empty()
    }

    /// The removal that is due at `now`, which is `wall_ms` since 1970.
    pub fn expiry(
        &mut self,
        settings: &Settings,
        (timeline, head): (Timeline, Head),
        now: Monotonic,
        wall_ms: u64,
    ) -> Option<Job> {
        if self.running.is_some() || self.is_requested() {
            return None;
        }
        let expiry = self.retention.due(settings, &head, now, wall_ms)?;
        let kind = Kind::Expire;
        self.running = Some((kind, timeline, None));
        Some(Job { kind, timeline, head, cause: None, expiry, check: Check::default() })
    }

    /// The other job that is due, if the head's full snapshot is `full_age` old.
    pub fn next(
        &mut self,
        settings: &Settings,
        (timeline, head): (Timeline, Head),
        ledger: &Ledger,
        now: Monotonic,
        full_age: Duration,
    ) -> Option<Job> {
        let due = self.schedule.full_due(settings, &head, now, full_age, ledger.needed_full);
        // A requested snapshot has no cause, so it does not change the backoff of extra snapshots.
        let cause = due.filter(|_| !self.is_requested());
        let is_hashed = head.hash.is_some_and(|hash| hash.index >= head.link.index);
        let reads_full = head.full.is_some_and(|full| self.schedule.must_read(full, ledger));

        let kind = if self.running.is_some() {
            return None;
        } else if self.is_requested() || cause.is_some() {
            self.started.append(&mut self.requested);
            Kind::Full
        } else if head.full.is_some() && self.schedule.is_check_due(now, reads_full) {
            Kind::Check
        } else if head.full.is_some() && !is_hashed && now >= self.hash_at {
            Kind::Hash
        } else {
            return None;
        };
        self.running = Some((kind, timeline, cause));
        let check = Check { stored: ledger.stored.clone(), logs: ledger.logs, reads_full };
        Some(Job { kind, timeline, head, cause, expiry: Expiry::default(), check })
    }

    /// Moves a job's results to `pending`. The database now has `size` bytes in use.
    pub fn finish(
        &mut self,
        settings: &Settings,
        done: Done,
        pending: &mut Pending,
        now: Monotonic,
        size: u64,
    ) {
        let Some((kind, timeline, cause)) = self.running.take() else { return };
        let Done { full, hash, checked, expired, error } = done;
        pending.full = full.map(|(full, checksum)| (timeline, full, checksum)).or(pending.full);
        pending.hash = hash.map(|hash| (timeline, hash)).or(pending.hash);

        match (kind, full) {
            (Kind::Full, Some(_)) => self.schedule.full_uploaded(settings, cause, now),
            (Kind::Full, None) => {
                self.schedule.full_failed(settings, now);
                respond(&mut self.started, &Err(error.unwrap_or_default()));
            }
            (Kind::Check, _) => {
                self.schedule.checked(settings, checked.as_ref(), now);
                pending.checked = checked;
            }
            (Kind::Expire, _) => self.retention.finish(settings, expired, now),
            (Kind::Hash, _) => {}
        }

        // Other jobs may be more frequent than hashes, and must not put them off.
        if matches!(kind, Kind::Full | Kind::Hash) {
            let hash_interval = Duration::from_secs(size / HASHED_BYTES_PER_SECOND);
            self.hash_at = now + hash_interval.max(settings.log_interval);
        }
    }

    /// Responds once a head names the finished snapshot. If the head cannot, another is taken.
    pub fn settle_full(&mut self, is_named: bool) {
        if is_named {
            respond(&mut self.started, &Ok(()));
        } else {
            self.requested.append(&mut self.started);
        }
    }

    /// Passes a round's failure to the callers, unless their snapshot is still running.
    pub fn fail_requests(&mut self, error: String) {
        let outcome = Err(error);
        respond(&mut self.requested, &outcome);
        if self.running.is_none() {
            respond(&mut self.started, &outcome);
        }
    }
}

fn respond(callers: &mut Vec<Reply>, outcome: &Result<(), String>) {
    // A caller may have left.
    callers.drain(..).for_each(|reply| _ = reply.send(outcome.clone()));
}
