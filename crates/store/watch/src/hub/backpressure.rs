//! Decides for which lagging watchers the member slows its writes.
//!
//! Only an *overflowed* watcher counts: one that was synced until its stream had no room. That
//! happens to a slow client, but also to a fast one when a busy hub sends a large batch. A stream's
//! [`Credit`] tells them apart. It grows while the stream waits for the hub, and shrinks while the
//! stream waits for its client. A stream that has credit is *owed* its events.
//!
//! Only the wait for the hub is *earned* credit. Every stream gets the rest, also a slow one, so
//! writes wait on that part only while the [`SharedCredit`] lasts. A stream stays owed without it,
//! so slow clients cannot make a fast one count as a replay.
//!
//! Invariants: a replay is never owed; a stream is not owed once it has been full for
//! [`CREDIT_MAX`]; a stalled stream then costs no work; all streams together spend no more unearned
//! credit than one can.

use std::collections::BTreeSet;
use std::time::Duration;

use env::Monotonic;

use super::Hub;
use crate::event::StreamId;

/// The credit of a new stream, and the most that a stream can save.
const CREDIT_MAX: Duration = Duration::from_millis(300);
/// A stream's credit grows by the time for which it is synced, divided by this. With a full refill,
/// a slow client would catch up during each slowdown, and so set the write rate.
const SYNCED_DIVISOR: u32 = 10;
/// A stream that has used up its credit is owed again once it has earned all of it back, unless it
/// lags by more than this. After so long a pause, its client is replaying history.
const RECENT_REVISIONS: i64 = 20_000;

/// How much longer writes may wait for a stream's client.
#[derive(Debug)]
pub(crate) struct Credit {
    left: Duration,
    /// The part of `left` that the stream has got by waiting for the hub. It is spent first.
    earned: Duration,
    updated: Monotonic,
}

impl Default for Credit {
    fn default() -> Self {
        Self { left: CREDIT_MAX, earned: Duration::ZERO, updated: Monotonic::default() }
    }
}

impl Credit {
    /// Accounts for a period in which the stream was synced.
    fn refill(&mut self, now: Monotonic, hub_time: Duration) {
        let regained = now.since(self.updated) / SYNCED_DIVISOR;
        self.left = (self.left + hub_time + regained).min(CREDIT_MAX);
        self.earned = (self.earned + hub_time).min(CREDIT_MAX);
        self.updated = now;
    }

    /// Accounts for a period in which the stream waited `hub_time` for the hub, and otherwise for
    /// its client. Returns the part of the latter wait that unearned credit has covered.
    fn update(&mut self, now: Monotonic, hub_time: Duration) -> Duration {
        let unearned = self.left.saturating_sub(self.earned);
        let elapsed = now.since(self.updated);
        let hub_time = hub_time.min(elapsed);
        let client_time = elapsed.saturating_sub(hub_time);
        self.left = (self.left + hub_time).saturating_sub(client_time).min(CREDIT_MAX);
        self.updated = now;

        let earned = self.earned + hub_time;
        self.earned = earned.saturating_sub(client_time).min(CREDIT_MAX);
        client_time.saturating_sub(earned).min(unearned)
    }
}

/// The unearned credit of all streams together. It has the size and the refill of one stream's.
#[derive(Debug, Default)]
struct SharedCredit {
    /// At most [`CREDIT_MAX`].
    spent: Duration,
    updated: Monotonic,
}

impl SharedCredit {
    /// Accounts for a period in which streams were owed for `unearned` without earned credit.
    fn update(&mut self, now: Monotonic, unearned: Duration) {
        let regained = now.since(self.updated).saturating_sub(unearned) / SYNCED_DIVISOR;
        self.spent = (self.spent + unearned).saturating_sub(regained).min(CREDIT_MAX);
        self.updated = now;
    }
}

/// The streams for which writes slow down. The sets may name streams that have closed since the
/// last update.
#[derive(Debug, Default)]
pub(super) struct Backpressure {
    owed: BTreeSet<StreamId>,
    /// The streams that have got their first overflowed watcher since the last update.
    overflowing: BTreeSet<StreamId>,
    shared: SharedCredit,
    is_owed_turn: bool,
}

impl<H> Hub<H> {
    /// Whether writes should slow down for a lagging watcher.
    #[must_use]
    pub fn owes_events(&self) -> bool {
        let has_shared = self.backpressure.shared.spent < CREDIT_MAX;
        let can_spend = |credit: &Credit| has_shared || !credit.earned.is_zero();
        let mut owed = self.backpressure.owed.iter().filter_map(|id| self.streams.get(id));
        owed.any(|stream| !stream.overflowed.is_empty() && can_spend(&stream.credit))
    }

    /// Updates the streams' credits. `busy` is how long the hub has had work since the last call.
    /// Call this between a batch of events and [`catch_up`](Self::catch_up), and periodically while
    /// the hub [owes events](Self::owes_events).
    pub fn update_credits(&mut self, now: Monotonic, busy: Duration) {
        let mut was_owed = std::mem::take(&mut self.backpressure.owed);
        for id in std::mem::take(&mut self.backpressure.overflowing) {
            if let Some(stream) = self.streams.get_mut(&id) {
                stream.credit.refill(now, busy);
                was_owed.insert(id);
            }
        }

        // Writes wait for all streams at once, so only the longest wait counts.
        let mut longest_unearned = Duration::ZERO;
        for id in was_owed.union(&self.ready) {
            let Some(stream) = self.streams.get_mut(id) else { continue };
            if stream.overflowed.is_empty() {
                continue;
            }
            // A stream with room waits for the hub. Any other waits for its client.
            let hub_time = if self.ready.contains(id) { busy } else { Duration::ZERO };
            let unearned = stream.credit.update(now, hub_time);
            if was_owed.contains(id) {
                longest_unearned = longest_unearned.max(unearned);
            }

            let is_recent =
                |id: &u64| stream.lagging.position(*id) > Some(self.revision - RECENT_REVISIONS);
            let is_owed = if was_owed.contains(id) {
                !stream.credit.left.is_zero()
            } else {
                stream.credit.left == CREDIT_MAX && stream.overflowed.iter().all(is_recent)
            };
            if is_owed {
                self.backpressure.owed.insert(*id);
            }
        }
        self.backpressure.shared.update(now, longest_unearned);
    }

    /// Records that a synced watcher has begun to lag because its stream had no room.
    pub(super) fn mark_overflowed(&mut self, id: u64) {
        let stream = self.watchers[&id].stream;
        let entry = self.streams.get_mut(&stream).expect("a watcher's stream is open");
        if entry.overflowed.is_empty() {
            self.backpressure.overflowing.insert(stream);
        }
        entry.overflowed.insert(id);
    }

    /// At every second call, the first position of a group of watchers that are owed their events.
    /// If such watchers waited for the sweep, writes would wait for replays. If they had every
    /// turn, the writes of other members could starve replays.
    pub(super) fn take_owed_turn(&mut self) -> Option<i64> {
        let Backpressure { owed, is_owed_turn, .. } = &mut self.backpressure;
        if *is_owed_turn || owed.is_empty() {
            *is_owed_turn = false;
            return None;
        }
        *is_owed_turn = true;

        let streams = owed.intersection(&self.ready).map(|id| &self.streams[id]);
        let groups = streams.flat_map(|stream| stream.overflowed_group(self.limits.group_size()));
        groups.map(|(position, _)| position).min()
    }
}
