//! Decides which objects have expired. An object must be older than the retention both by the wall
//! clock and by monotonic time.
//!
//! The head adds the monotonic time up across restarts and uploaders. The sum also grows in memory,
//! so objects expire while a full store refuses the head. Time that is lost only delays expiry.

use std::io;
use std::time::Duration;

use backup::Settings;
use backup::layout::{Ages, Head, Sighting, Timeline};
use backup::store::{BackupStore, Failure};
use env::Monotonic;

use super::removal::{remove_before, retire};
use super::schedule::{Backoff, RETRY_MAX};

/// The most full snapshots, and the most earlier timelines, whose ages a head holds.
const SIGHTINGS_MAX: usize = 64;
/// The longest time between two reads of the earlier timelines' heads.
const EARLIER_INTERVAL_MAX: Duration = Duration::from_hours(1);

/// The ages of one timeline, and when to remove objects.
#[derive(Default)]
pub struct Retention {
    /// The ages that the head had when it was last read or written.
    stored: Option<(Timeline, Ages)>,
    ages: Ages,
    /// When `ages.elapsed_ms` was current.
    counted_at: Monotonic,
    /// The full snapshot before which nothing is left.
    expired: Option<Sighting>,
    /// The earlier timelines that are down to their last point.
    retired: Vec<(Timeline, Sighting)>,
    earlier_at: Monotonic,
    retry: Backoff,
}

impl Retention {
    /// Takes the ages of a head that was read or written.
    pub fn observe(&mut self, timeline: Timeline, ages: &Ages, now: Monotonic) {
        let stored = Some((timeline, ages.clone()));
        // A head that is read again, or that has this member's own ages, must not reset the count.
        if self.stored.is_none() || (stored != self.stored && *ages != self.ages) {
            self.ages = ages.clone();
            self.counted_at = now;
        }
        self.stored = stored;
    }

    /// The ages now, which include the head's full snapshot.
    pub fn ages(&mut self, head: &Head, now: Monotonic) -> Ages {
        let at_ms = self.count(now);
        let fulls = &mut self.ages.fulls;
        if let Some(full) = head.full {
            let of = full.id();
            if fulls.last().is_none_or(|last| last.of != of) {
                fulls.push(Sighting { of, at_ms });
            }
        }

        // Drop the sighting whose neighbors are closest, so that the rest stay evenly spread.
        if fulls.len() > SIGHTINGS_MAX {
            let gap = |it: &usize| fulls[it + 1].at_ms.saturating_sub(fulls[it - 1].at_ms);
            fulls.remove((1..SIGHTINGS_MAX).min_by_key(gap).unwrap_or(1));
        }
        self.ages.clone()
    }

    fn count(&mut self, now: Monotonic) -> u64 {
        let passed_ms = now.since(self.counted_at).as_millis() as u64;
        self.counted_at = self.counted_at + Duration::from_millis(passed_ms);
        self.ages.elapsed_ms = self.ages.elapsed_ms.saturating_add(passed_ms);
        self.ages.elapsed_ms
    }

    /// The removal that is due at `now`, which is `now_ms` since 1970.
    pub fn due(
        &mut self,
        settings: &Settings,
        head: &Head,
        now: Monotonic,
        now_ms: u64,
    ) -> Option<Expiry> {
        let retention_ms = settings.retention.as_millis() as u64;
        if retention_ms == 0 || !self.retry.is_over(now) {
            return None;
        }

        let Ages { elapsed_ms, fulls, mut earlier } = self.ages(head, now);
        let is_old = |sighting: &Sighting| {
            let (_, time_ms) = sighting.of;
            let monotonic_age_ms = elapsed_ms.saturating_sub(sighting.at_ms);
            let wall_age_ms = now_ms.saturating_sub(time_ms);
            monotonic_age_ms.min(wall_age_ms) >= retention_ms
        };

        let base = fulls.into_iter().rfind(is_old).filter(|base| Some(*base) != self.expired);
        // Until this timeline is restorable, the earlier one is the only backup.
        let is_earlier_due = head.full.is_some() && now >= self.earlier_at;
        let continues = if is_earlier_due { head.continues } else { None };
        earlier.retain(|entry @ (_, sighting)| is_old(sighting) && !self.retired.contains(entry));
        let expiry = Expiry { base, continues, still: earlier, heads: Vec::new() };
        (base.is_some() || continues.is_some()).then_some(expiry)
    }

    /// Records a removal. `expiry` is `None` if it failed.
    pub fn finish(&mut self, settings: &Settings, expiry: Option<Expiry>, now: Monotonic) {
        let Some(Expiry { base, continues, still, heads }) = expiry else {
            return self.retry.extend(now, settings.log_interval, RETRY_MAX);
        };

        self.retry = Backoff::default();
        self.expired = base.or(self.expired);
        self.ages.fulls.retain(|full| base.is_none_or(|base| full.at_ms >= base.at_ms));

        if continues.is_some() {
            let at_ms = self.count(now);
            let sighting = |(timeline, of)| {
                let known = self.ages.earlier.iter().find(|it| (it.0, it.1.of) == (timeline, of));
                known.copied().unwrap_or((timeline, Sighting { of, at_ms }))
            };
            self.ages.earlier = heads.into_iter().map(sighting).collect();
            self.retired.extend(still);
            self.retired.retain(|it| self.ages.earlier.contains(it));
            let wait = (settings.retention / 4).min(EARLIER_INTERVAL_MAX);
            self.earlier_at = now + wait.max(settings.log_interval * 2);
        }
    }
}

/// The work of one removal.
#[derive(Default)]
pub struct Expiry {
    /// The full snapshot whose predecessors have expired.
    base: Option<Sighting>,
    /// The first of the earlier timelines to read.
    continues: Option<Timeline>,
    /// The earlier timelines that have expired, if their heads are still these.
    still: Vec<(Timeline, Sighting)>,
    /// The result: the index and the time of each earlier timeline's head.
    heads: Vec<(Timeline, (u64, u64))>,
}

impl Expiry {
    /// Blocks on the store.
    pub fn run(mut self, store: &dyn BackupStore, own: Timeline) -> io::Result<Self> {
        if let Some(Sighting { of: (index, time_ms), .. }) = self.base {
            remove_before(store, own, index, time_ms, "no point within the retention needs them")?;
        }

        let mut later = own;
        let mut next = self.continues;
        while let Some(timeline) = next.filter(|it| it.generation < later.generation)
            && self.heads.len() < SIGHTINGS_MAX
        {
            let head = match Head::read(store, timeline) {
                Ok(head) => head,
                Err(error) if Failure::is(&error) => return Err(error),
                Err(_) => break,
            };

            // An upload since the last read restarts that timeline's retention.
            let seen = (timeline, (head.link.index, head.time_ms));
            if self.still.iter().any(|it| (it.0, it.1.of) == seen) {
                retire(store, timeline, &head)?;
            }
            self.heads.push(seen);
            later = timeline;
            next = head.continues;
        }
        Ok(self)
    }
}
