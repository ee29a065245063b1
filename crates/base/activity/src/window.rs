//! A member's activity: the tables of the last seconds, and the latest slow requests.
//!
//! Each thread counts the current second in its own shard. The shard's first request in a later
//! second, or a report, moves those counts into the ring of seconds that all threads share.
//!
//! Invariant: a shard is locked before the ring.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use env::{Clock, Monotonic};
use proto::oxetcd::v1::{ActivityDetailsResponse, Voter};
use types::locked;

use crate::counts::{self, Counts, Totals};
use crate::held::{Cause, HeldBack, HeldBackTable, Outcome};
use crate::report::Report;
use crate::slow::Slow;
use crate::tables::{Sender, Tables};
use crate::{Stalls, Timeline, row_limit};

/// The whole seconds that a report covers, besides the current one.
const WINDOW_SECONDS: u64 = 10;
const SECOND_NANOS: u64 = 1_000_000_000;
/// Further threads share shards.
const SHARDS: usize = 16;

static NEXT_SHARD: AtomicUsize = AtomicUsize::new(0);

thread_local! {
    static SHARD: usize = NEXT_SHARD.fetch_add(1, Ordering::Relaxed) % SHARDS;
}

#[derive(Default)]
struct Shard {
    tables: Tables,
    /// Since the start. The counts do not include those that are still in `tables`.
    totals: Totals,
}

/// The recent traffic of one member.
pub struct Activity {
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) started: Monotonic,
    shards: Vec<Mutex<Shard>>,
    /// Indexed by the second, modulo the length.
    ring: Mutex<Vec<Tables>>,
    /// Newest first, and one more than a report lists.
    pub(crate) slow: Mutex<VecDeque<Slow>>,
    stalls: Stalls,
    voters: OnceLock<Box<dyn Fn() -> Vec<Voter> + Send + Sync>>,
    held: Mutex<HeldBackTable>,
    timeline: Timeline,
}

impl Activity {
    /// Starts counting.
    #[must_use]
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        Self {
            started: clock.now(),
            clock,
            shards: (0..SHARDS).map(|_| Mutex::default()).collect(),
            ring: Mutex::new((0..=WINDOW_SECONDS).map(|_| Tables::default()).collect()),
            slow: Mutex::default(),
            stalls: Stalls::default(),
            voters: OnceLock::new(),
            held: Mutex::default(),
            timeline: Timeline::default(),
        }
    }

    /// Sets the duration beyond which a call is slow, and so which stalls matter.
    pub const fn set_slow_call(&mut self, slow_call: Duration) {
        self.stalls.slow_call = slow_call;
    }

    /// Sets the source of the cluster's voters. It must not block.
    pub fn find_voters_with(&self, voters: impl Fn() -> Vec<Voter> + Send + Sync + 'static) {
        self.voters.get_or_init(|| Box::new(voters));
    }

    pub(crate) fn voters(&self) -> Vec<Voter> {
        self.voters.get().map(|voters| voters()).unwrap_or_default()
    }

    /// Where the member's threads report their long work.
    #[must_use]
    pub const fn stalls(&self) -> &Stalls {
        &self.stalls
    }

    /// Where the member's threads mark their batches.
    #[must_use]
    pub const fn timeline(&self) -> &Timeline {
        &self.timeline
    }

    /// All traffic since the start.
    #[must_use]
    pub fn totals(&self) -> Totals {
        let mut totals = Totals::default();
        for shard in &self.shards {
            let shard = locked(shard);
            totals.add(&shard.totals);
            counts::add(&mut totals.counts, &shard.tables.total);
        }
        totals
    }

    /// The traffic in the window and the slow requests, with at most [`row_limit`] rows of each
    /// list. The header and the watchers are left to the caller.
    #[must_use]
    pub fn report(&self, limit: u32) -> ActivityDetailsResponse {
        for shard in &self.shards {
            let mut shard = locked(shard);
            let second = shard.tables.second;
            self.flush(&mut shard, second);
        }

        let now = self.clock.now();
        let limit = row_limit(limit);
        let first = (now.0 / SECOND_NANOS).saturating_sub(WINDOW_SECONDS);
        let mut report = Report::default();
        // One second at a time, so that no request waits for the whole report.
        for slot in 0..=WINDOW_SECONDS as usize {
            let tables = &locked(&self.ring)[slot];
            if tables.second >= first {
                report.add(tables);
            }
        }

        let mut details = report.finish(limit);
        let activity = details.activity.get_or_insert_default();
        activity.window_nanos = now.0.saturating_sub(self.started.0.max(first * SECOND_NANOS));
        self.report_slow(limit, activity);
        details
    }

    /// Counts a request for which there was no room, under its client's address.
    pub fn hold_back(&self, client: &Arc<str>, cause: Cause, outcome: Outcome) {
        let now = self.clock.now();
        locked(&self.held).count(now, client, cause, outcome);
    }

    /// The clients that were held back in the last minute, most requests first.
    #[must_use]
    pub fn held_back(&self) -> Vec<HeldBack> {
        locked(&self.held).rows(self.clock.now())
    }

    /// Counts one call, or some messages of a stream.
    pub(crate) fn count(
        &self,
        now: Monotonic,
        sender: Sender<'_>,
        key: Option<&[u8]>,
        counts: &Counts,
    ) {
        let mut shard = locked(&self.shards[SHARD.with(|shard| *shard)]);
        let second = now.0 / SECOND_NANOS;
        if second > shard.tables.second {
            self.flush(&mut shard, second);
        }
        if counts.timed > 0 {
            shard.totals.observe(counts.latency_nanos);
        }
        shard.tables.count(sender, key, counts);
    }

    /// Moves a shard's counts into the ring, and lets the shard count `second` next.
    #[cold]
    fn flush(&self, Shard { tables, totals }: &mut Shard, second: u64) {
        counts::add(&mut totals.counts, &tables.total);
        let slot = &mut locked(&self.ring)[(tables.second % (WINDOW_SECONDS + 1)) as usize];
        if slot.second < tables.second {
            slot.reset(tables.second);
        }
        // A shard that was idle may hold a second that has left the ring.
        if slot.second == tables.second {
            slot.merge(tables);
        }
        tables.reset(second);
    }
}
