//! Auto-compaction: when to compact, and to which revision (`docs/dev/formats/apply.md`).
//!
//! [`Compactor`] is a state machine over the monotonic clock: a background task polls it at the
//! time it requests and reports each successful compaction.
//!
//! Invariant: `last < target`, and a target is at least 1.

use std::collections::VecDeque;
use std::time::Duration;

use apply::Response;
use env::Monotonic;
use jobs::Job;
use member_base::Retention;
use proto::error::Error as EtcdError;
use proto::etcdserverpb::{CompactionRequest, InternalRaftRequest};

use super::MaintenanceService;

const HOUR: Duration = Duration::from_hours(1);
/// A periodic compactor samples, and retries, this many times per interval.
const SAMPLES_PER_INTERVAL: u32 = 10;
/// How often a revision-based compactor checks.
const REVISION_INTERVAL: Duration = Duration::from_mins(5);

/// Decides when to compact.
#[derive(Debug)]
pub struct Compactor {
    retention: Retention,
    /// One revision per sample, oldest first. Used in periodic mode only.
    samples: VecDeque<i64>,
    /// The target of the last successful compaction.
    last: i64,
    /// The time of that compaction, or of start-up.
    last_at: Monotonic,
    /// The minimum time from `last_at` to the next compaction.
    wait: Duration,
    next_poll: Monotonic,
    started: bool,
}

impl Compactor {
    /// Creates a compactor whose first period starts at `now`.
    #[must_use]
    pub fn new(retention: Retention, now: Monotonic) -> Self {
        let wait = match retention {
            Retention::Period(period) => period,
            Retention::Off | Retention::Revisions(_) => Duration::ZERO,
        };
        Self {
            retention,
            samples: VecDeque::new(),
            last: 0,
            last_at: now,
            wait,
            next_poll: now,
            started: false,
        }
    }

    /// When to call [`poll`](Self::poll) next; `None` for never.
    #[must_use]
    pub fn next_poll(&self) -> Option<Monotonic> {
        (self.retention != Retention::Off).then_some(self.next_poll)
    }

    /// Samples the current revision; returns the revision to compact to, if one is due and this
    /// member `leads`.
    pub fn poll(&mut self, now: Monotonic, revision: i64, leads: bool) -> Option<i64> {
        if now < self.next_poll {
            return None;
        }
        let target = match self.retention {
            Retention::Off => None,
            Retention::Period(period) => self.poll_period(now, period, revision),
            Retention::Revisions(keep) => self.poll_revisions(now, keep, revision),
        };
        self.started = true;
        target.filter(|&target| leads && target > 0 && target != self.last)
    }

    /// Records that the compaction to `target` succeeded or had already been done.
    pub fn done(&mut self, now: Monotonic, target: i64) {
        self.last = target;
        self.last_at = now;
        if let Retention::Period(period) = self.retention {
            self.wait = period.min(HOUR);
        }
    }

    fn poll_period(&mut self, now: Monotonic, period: Duration, revision: i64) -> Option<i64> {
        let sampling = period.min(HOUR) / SAMPLES_PER_INTERVAL;
        self.next_poll = now + sampling;

        // Decide on the earlier samples only: the current one belongs to the window that starts
        // now.
        let oldest = self.samples.front().copied();
        let due = now.since(self.last_at) >= self.wait;

        let samples_max = (period.as_nanos() / sampling.as_nanos().max(1)) as usize + 1;
        self.samples.push_back(revision);
        if self.samples.len() > samples_max {
            self.samples.pop_front();
        }
        if due && self.started { oldest } else { None }
    }

    fn poll_revisions(&mut self, now: Monotonic, keep: i64, revision: i64) -> Option<i64> {
        self.next_poll = now + REVISION_INTERVAL;
        self.started.then(|| revision.saturating_sub(keep))
    }
}

impl MaintenanceService {
    /// The time between two automatic compactions; zero if there are none.
    #[must_use]
    pub fn compaction_interval(retention: Retention) -> Duration {
        match retention {
            Retention::Off => Duration::ZERO,
            Retention::Period(period) => period.min(HOUR),
            Retention::Revisions(_) => REVISION_INTERVAL,
        }
    }

    /// Proposes a compaction whenever one is due and this member leads.
    pub(crate) async fn auto_compact(self, retention: Retention, job: Job) {
        let mut compactor = Compactor::new(retention, self.context.now());
        while let Some(next) = compactor.next_poll() {
            self.context.sleep(next.since(self.context.now())).await;
            let now = self.context.now();
            let revision = self.state.view().read.revision();
            let leads = self.state.raft_status().is_leader;
            let Some(target) = compactor.poll(now, revision, leads) else {
                job.succeeded();
                continue;
            };

            tracing::info!(revision = target, "starting auto compaction");
            let compaction = CompactionRequest { revision: target, physical: false };
            let request = InternalRaftRequest {
                compaction: Some(compaction),
                ..InternalRaftRequest::default()
            };
            match self.raft.propose_as_root(request).await {
                Ok(result) => {
                    debug_assert!(matches!(result.response, Response::Empty));
                    compactor.done(self.context.now(), target);
                    job.succeeded();
                    tracing::info!(revision = target, "completed auto compaction");
                }
                // A client or an earlier leader has compacted at least as far.
                Err(error) if error == EtcdError::Compacted.into() => {
                    compactor.done(self.context.now(), target);
                    job.succeeded();
                }
                Err(error) => tracing::warn!(revision = target, %error, "failed auto compaction"),
            }
        }
        self.lifecycle.stopped().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: Monotonic = Monotonic(1_000);

    /// Polls whenever due, adding one revision per poll. Returns (seconds, target) for each
    /// compaction.
    fn run(
        compactor: &mut Compactor,
        polls: usize,
        leads: impl Fn(usize) -> bool,
    ) -> Vec<(u64, i64)> {
        let mut decisions = Vec::new();
        for count in 0..polls {
            let now = compactor.next_poll().expect("it is on");
            if let Some(target) = compactor.poll(now, count as i64 + 1, leads(count)) {
                decisions.push((now.since(START).as_secs(), target));
                compactor.done(now, target);
            }
        }
        decisions
    }

    #[test]
    fn short_period_compacts_once_per_period() {
        let period = Duration::from_mins(10);
        let mut compactor = Compactor::new(Retention::Period(period), START);
        assert_eq!(run(&mut compactor, 31, |_| true), [(600, 1), (1200, 10), (1800, 20)]);
    }

    #[test]
    fn long_period_compacts_hourly_after_the_first_period() {
        let period = Duration::from_hours(2);
        let mut compactor = Compactor::new(Retention::Period(period), START);
        let hours: Vec<u64> =
            run(&mut compactor, 41, |_| true).into_iter().map(|(at, _)| at / 3600).collect();
        assert_eq!(hours, [2, 3, 4]);
    }

    #[test]
    fn a_follower_samples_but_does_not_compact() {
        let period = Duration::from_mins(10);
        let mut compactor = Compactor::new(Retention::Period(period), START);
        assert_eq!(run(&mut compactor, 25, |count| count > 15), [(960, 6)]);
    }

    #[test]
    fn revision_mode_compacts_every_five_minutes() {
        let mut compactor = Compactor::new(Retention::Revisions(2), START);
        assert_eq!(run(&mut compactor, 5, |_| true), [(600, 1), (900, 2), (1200, 3)]);
    }

    #[test]
    fn a_failed_compaction_is_tried_again_at_the_next_sample() {
        let period = Duration::from_mins(10);
        let mut compactor = Compactor::new(Retention::Period(period), START);
        let mut at = Vec::new();
        for count in 0..13 {
            let now = compactor.next_poll().expect("it is on");
            if compactor.poll(now, count + 1, true).is_some() {
                at.push(now.since(START).as_secs());
            }
        }
        assert_eq!(at, [600, 660, 720]);
    }

    #[test]
    fn off_is_never_polled() {
        assert_eq!(Compactor::new(Retention::Off, START).next_poll(), None);
    }
}
