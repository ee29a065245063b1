//! Standing progress requests: a request stays in force until its client may send the next.
//!
//! An API server with several endpoints sends most of its [probes](super::probes) to other members,
//! and requests progress at most every 100 ms. So for a little longer than that after a request,
//! the stream's watchers that qualify for probes are notified of new revisions, in rounds.
//!
//! Other clients do not expect that. etcd's `cache` package ignores a notification that is one
//! revision ahead of the last, and then waits in vain. So the watcher must also have `prev_kv`,
//! which Kubernetes sets before 1.38, or keep matching probes. That package sends no probe: it
//! reads `K/`, not `K`. And no request stands on a sole member, which gets all probes: Kubernetes'
//! own tests require there that a cache advances only on request.
//!
//! Invariants: a notification follows all events up to its revision, and is above every revision
//! that its watcher had reached; a round is due only after both a request and a new revision.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use env::Monotonic;

use super::Hub;
use super::probes::target_of;
use crate::change::History;
use crate::event::{Action, StreamId};

/// How long a request stays in force.
const LIFETIME: Duration = Duration::from_millis(110);
/// The shortest time between two rounds.
const INTERVAL_MIN: Duration = Duration::from_millis(2);
/// Rounds with many watchers are rarer, which limits the hub to 20,000 notifications a second.
const INTERVAL_PER_WATCHER: Duration = Duration::from_micros(50);

#[derive(Debug, Default)]
pub(super) struct StandingRequests {
    /// Whether the cluster has other members.
    has_peers: bool,
    /// The streams whose latest request is not in `expiries` yet.
    received: BTreeSet<StreamId>,
    /// By watcher. Each round drops the expired ones.
    expiries: BTreeMap<u64, Monotonic>,
    /// The hub's revision at the last round.
    revision: i64,
    /// The earliest time for the next round.
    next_round: Monotonic,
}

impl StandingRequests {
    pub(super) fn record(&mut self, stream: StreamId) {
        if self.has_peers {
            self.received.insert(stream);
        }
    }

    pub(super) fn remove(&mut self, watcher: u64) {
        self.expiries.remove(&watcher);
    }
}

impl<H: History> Hub<H> {
    /// Sets whether the cluster has other members. Only then do new progress requests stay in
    /// force.
    pub const fn set_has_peers(&mut self, has_peers: bool) {
        self.standing.has_peers = has_peers;
    }

    /// When [`respond_to_standing_requests`](Self::respond_to_standing_requests) has work to do, if
    /// no further event arrives.
    #[must_use]
    pub fn standing_requests_due(&self) -> Option<Monotonic> {
        let StandingRequests { expiries, revision, next_round, .. } = &self.standing;
        (!expiries.is_empty() && *revision < self.revision).then_some(*next_round)
    }

    /// Sends a round of notifications if one is due. The caller must call this after each batch of
    /// events, because the lifetime of new requests starts here.
    pub fn respond_to_standing_requests(&mut self, now: Monotonic) -> Vec<Action> {
        self.start_standing_requests(now);
        let mut actions = Vec::new();
        let is_due = self.standing_requests_due().is_some_and(|due| due <= now);
        if !is_due {
            return actions;
        }

        self.standing.expiries.retain(|_, expiry| now < *expiry);
        let ids: Vec<u64> = self.standing.expiries.keys().copied().collect();
        self.standing.revision = self.revision;
        self.standing.next_round = now + INTERVAL_MIN.max(INTERVAL_PER_WATCHER * ids.len() as u32);

        for id in ids {
            let watcher = &self.watchers[&id];
            // A paused watcher is not synced.
            if watcher.synced && watcher.reported < self.revision {
                self.notify(id, self.revision, &mut actions);
            }
        }
        actions
    }

    fn start_standing_requests(&mut self, now: Monotonic) {
        while let Some(stream) = self.standing.received.pop_first() {
            let Some(stream) = self.streams.get(&stream) else { continue };
            for id in stream.watchers.values() {
                let watcher = self.watchers.get_mut(id).expect("a stream has only live watchers");
                let is_api_server = watcher.prev_kv || watcher.probe_credit.is_high();
                watcher.probe_credit.record_request();

                if is_api_server && target_of(stream.connection, watcher).is_some() {
                    self.standing.expiries.insert(*id, now + LIFETIME);
                }
            }
        }
    }
}
