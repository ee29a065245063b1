//! When the cluster reached its revisions, for `etcdctl history` and `revert --to-time`.
//!
//! Entries carry no time, so the member samples its revision. That shows only by when a revision
//! existed, since the member may lag without knowing it. A read index shows that no later one did.
//! An idle member needs it too: without it, nothing would date the next write.
//!
//! Invariants: each [`RevisionTime`] is true by itself, so lag, an election or a dropped sample only
//! costs precision; a write does no work here; at most [`SAMPLES_MAX`] samples are kept.

use std::collections::VecDeque;
use std::time::Duration;

use jobs::Job;
use proto::oxetcd::v1::RevisionTime;
use types::locked;

use super::InspectionService;

const SAMPLE_INTERVAL: Duration = Duration::from_millis(250);
/// A confirmation costs a round of heartbeats, so it is rarer than a sample.
const CONFIRM_INTERVAL: Duration = Duration::from_secs(1);
/// A slower confirmation would date nothing to the second.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(2);
/// 3.6 hours of constant writes, in 2 MiB.
const SAMPLES_MAX: usize = 1 << 16;
/// A larger change between the wall clock and the monotonic clock is a step, or a suspended host.
const STEP_MS: u64 = 500;

/// Both clocks at one moment.
#[derive(Clone, Copy)]
struct Reading {
    wall_ms: u64,
    /// The wall clock minus the monotonic clock.
    offset_ms: i64,
}

impl Reading {
    const fn has_offset(self, offset_ms: i64) -> bool {
        self.offset_ms.abs_diff(offset_ms) <= STEP_MS
    }
}

#[derive(Clone, Copy)]
struct Sample {
    time: RevisionTime,
    /// That of the clocks which dated it.
    offset_ms: i64,
}

/// The samples at which the revision had changed, oldest first.
#[derive(Default)]
pub(super) struct RevisionTimes(VecDeque<Sample>);

impl RevisionTimes {
    /// The member has `revision` at `now`. The cluster had no later one at `current`.
    fn record(&mut self, revision: i64, now: Reading, current: Option<Reading>) {
        let mut sample = self.sample(revision, now);
        if let Some(current) = current.filter(|it| it.has_offset(now.offset_ms)) {
            sample.time.current_unix_ms = current.wall_ms;
        }

        match self.0.back_mut() {
            Some(last) if last.time.revision == revision && now.has_offset(last.offset_ms) => {
                last.time.current_unix_ms = sample.time.current_unix_ms;
            }
            _ => {
                if self.0.len() == SAMPLES_MAX {
                    self.0.pop_front();
                }
                self.0.push_back(sample);
            }
        }
    }

    /// What was confirmed for a lower revision holds for this one too.
    fn sample(&self, revision: i64, now: Reading) -> Sample {
        let last = self.0.back().filter(|last| now.has_offset(last.offset_ms));
        let current_unix_ms = last.map_or(0, |last| last.time.current_unix_ms);
        let time = RevisionTime { revision, reached_unix_ms: now.wall_ms, current_unix_ms };
        Sample { time, offset_ms: now.offset_ms }
    }

    /// Leaves out the samples of a clock that has been set since: either clock may be the wrong one.
    /// The last time is not stored, so that callers cannot push out older ones.
    fn report(&self, revision: i64, now: Reading) -> Vec<RevisionTime> {
        let samples = self.0.iter().copied().filter(|it| now.has_offset(it.offset_ms));
        samples.chain([self.sample(revision, now)]).map(|it| it.time).collect()
    }
}

impl InspectionService {
    /// The known times, up to the present revision.
    #[must_use]
    pub fn revision_times(&self) -> Vec<RevisionTime> {
        let times = locked(&self.revision_times);
        times.report(self.state.view().read.revision(), self.read_clocks())
    }

    /// Samples the revision while entries are applied, and confirms it at all times.
    pub(crate) async fn date_revisions(self, job: Job) {
        let sample = async {
            let mut applied = self.state.watch_applied();
            loop {
                applied.mark_unchanged();
                self.record_revision(None);
                self.context.tick(SAMPLE_INTERVAL).await;
                // Cannot fail: `self.state` owns the sender.
                let _ = applied.changed().await;
            }
        };
        let confirm = async {
            loop {
                job.succeeded();
                let elected = self.context.timeout(CONFIRM_INTERVAL, self.state.wait_for_leader());
                if elected.await.is_ok() {
                    let _ = self.context.timeout(CONFIRM_TIMEOUT, self.confirm_revision()).await;
                    self.context.tick(CONFIRM_INTERVAL).await;
                }
            }
        };
        futures_util::future::join(sample, confirm).await;
    }

    /// Unlike a client's read, a failure here is not counted in the metrics.
    async fn confirm_revision(&self) {
        let began = self.read_clocks();
        if let Ok(index) = self.raft.read_index().await
            && self.state.wait_applied(index).await.is_ok()
        {
            self.record_revision(Some(began));
        }
    }

    fn record_revision(&self, current: Option<Reading>) {
        // The revision is read under the lock and before the clock, so that it was reached by then.
        let mut times = locked(&self.revision_times);
        times.record(self.state.view().read.revision(), self.read_clocks(), current);
    }

    fn read_clocks(&self) -> Reading {
        let wall_ms = self.context.clock().wall().unix_millis();
        let monotonic_ms = self.context.now().0 / 1_000_000;
        Reading { wall_ms, offset_ms: wall_ms.cast_signed() - monotonic_ms.cast_signed() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: u64 = 86_400_000;

    /// The clocks at a monotonic time, with the wall clock set forward by `step_ms`.
    fn at(ms: u64, step_ms: u64) -> Reading {
        Reading { wall_ms: ms + step_ms, offset_ms: step_ms.cast_signed() }
    }

    fn report(times: &RevisionTimes, revision: i64, now: Reading) -> Vec<(i64, u64, u64)> {
        let times = times.report(revision, now).into_iter();
        times.map(|it| (it.revision, it.reached_unix_ms, it.current_unix_ms)).collect()
    }

    #[test]
    fn only_a_confirmation_shows_that_the_revision_was_current() {
        let times = &mut RevisionTimes::default();
        times.record(5, at(100, 0), None);
        times.record(5, at(210, 0), Some(at(200, 0)));
        times.record(5, at(5000, 0), None);
        times.record(7, at(6000, 0), None);
        let expected = [(5, 100, 200), (7, 6000, 200), (8, 6100, 200)];
        assert_eq!(report(times, 8, at(6100, 0)), expected);
    }

    #[test]
    fn times_of_a_clock_that_was_set_are_left_out_until_it_is_set_back() {
        let times = &mut RevisionTimes::default();
        times.record(5, at(110, 0), Some(at(100, 0)));
        times.record(6, at(210, DAY), Some(at(200, 0)));
        assert_eq!(report(times, 6, at(300, DAY)), [(6, DAY + 210, 0), (6, DAY + 300, 0)]);

        times.record(6, at(400, 0), None);
        assert_eq!(report(times, 6, at(500, 0)), [(5, 110, 100), (6, 400, 0), (6, 500, 0)]);
    }

    #[test]
    fn oldest_samples_make_room() {
        let times = &mut RevisionTimes::default();
        (0..SAMPLES_MAX + 3).for_each(|it| times.record(it as i64, at(it as u64, 0), None));
        assert_eq!((times.0.len(), times.0[0].time.revision), (SAMPLES_MAX, 3));
    }
}
