//! What the member's components pass to the `fitness` core (`decisions/`), and read from it.

use std::sync::Mutex;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use env::Monotonic;
use fitness::{Cause, Conclusions, Own, Resignation, SlowDisk};
use tokio::sync::{Notify, watch};
use types::{MemberId, Term, locked};

/// The pending requests, the speed of the member's disk, and the core's conclusions.
#[derive(Default)]
pub(crate) struct Signals {
    requests: Mutex<Requests>,
    wake: Notify,
    hash_vote: Notify,
    conclusions: watch::Sender<Conclusions>,
    successor: watch::Sender<Option<MemberId>>,
    slow_until: Mutex<Monotonic>,
    sync_micros: AtomicU64,
    is_wal_stalled: AtomicBool,
}

/// The fields of [`Own`] that components set. A stop has a slot of its own, so that it is never
/// lost.
#[derive(Default)]
pub(crate) struct Requests {
    stop: Option<Resignation>,
    slow_disk: Option<Resignation>,
    pub(crate) resync: Option<Vec<MemberId>>,
    pub(crate) is_prompted: bool,
}

impl Signals {
    /// Makes the core step, because one of its inputs has changed.
    pub(crate) fn wake(&self) {
        self.wake.notify_one();
    }

    pub(crate) async fn woken(&self) {
        self.wake.notified().await;
    }

    /// Reports an applied entry with which Go members may have reached another state.
    pub(crate) fn request_hash_vote(&self) {
        self.hash_vote.notify_one();
    }

    pub(crate) async fn hash_vote_requested(&self) {
        self.hash_vote.notified().await;
    }

    pub(crate) fn request(&self, change: impl FnOnce(&mut Requests)) {
        change(&mut locked(&self.requests));
        self.wake();
    }

    /// Moves the requests to the core's input. A request for a resync stays until the restart.
    pub(crate) fn deliver(&self, own: &mut Own) {
        let requests = &mut *locked(&self.requests);
        // Both slots are emptied: a stop supersedes a hand-over for a slow disk.
        own.resignation = requests.stop.take().or(requests.slow_disk.take());
        own.is_prompted = std::mem::take(&mut requests.is_prompted);
        own.resync.clone_from(&requests.resync);
    }

    /// Has the core choose the successor of a leader that is about to stop.
    pub(crate) async fn successor(&self, resignation: Resignation) -> Option<MemberId> {
        let mut successor = self.successor.subscribe();
        self.request(|it| it.stop = Some(resignation));
        successor.changed().await.ok()?;
        *successor.borrow()
    }

    pub(crate) fn announce_successor(&self, successor: Option<MemberId>) {
        self.successor.send_replace(successor);
    }

    pub(crate) fn publish(&self, conclusions: &Conclusions) {
        self.conclusions.send_replace(conclusions.clone());
    }

    pub(crate) fn conclusions(&self) -> Conclusions {
        self.conclusions.borrow().clone()
    }

    /// Resolves after the core's next step.
    pub(crate) async fn stepped(&self) {
        // Cannot fail: `self` owns the sender.
        let _ = self.conclusions.subscribe().changed().await;
    }

    /// Requests one attempt to hand over, which is void after `term`.
    pub(crate) fn resign(&self, term: Term, SlowDisk { faster, own, others }: SlowDisk) {
        let cause = Cause::SlowDisk(own, others);
        self.request(|it| it.slow_disk = Some(Resignation { term, cause, candidates: faster }));
    }

    /// Resolves once the core lets leases age.
    pub(crate) async fn leases_resumed(&self) {
        let _ = self.conclusions.subscribe().wait_for(|it| !it.pauses_leases()).await;
    }

    /// Keeps a priority from moving the leadership here during the cooldown.
    pub(crate) fn mark_slow(&self, now: Monotonic, election: Duration) {
        *locked(&self.slow_until) = now + election * fitness::SLOW_COOLDOWN;
    }

    pub(crate) fn is_slow(&self, now: Monotonic) -> bool {
        now < *locked(&self.slow_until)
    }

    /// Adds a synced WAL write to the moving average. Only the WAL thread calls it.
    pub(crate) fn on_sync(&self, now: Monotonic, took: Duration, election: Duration) {
        // A leader steps down for such a stall, and the average forgets it within a few writes.
        if took >= election {
            self.mark_slow(now, election);
        }
        self.sync_micros.store((7 * self.sync_micros() + took.as_micros() as u64) / 8, Relaxed);
    }

    /// Returns the previous value.
    pub(crate) fn set_wal_stalled(&self, is_stalled: bool) -> bool {
        self.is_wal_stalled.swap(is_stalled, Relaxed)
    }

    pub(crate) fn is_wal_stalled(&self) -> bool {
        self.is_wal_stalled.load(Relaxed)
    }

    pub(crate) fn sync_micros(&self) -> u64 {
        self.sync_micros.load(Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sync::testing::woken_by;

    #[test]
    fn sleeping_core_and_its_sleeping_callers_are_woken() {
        let signals = Signals::default();
        woken_by(signals.woken(), || signals.request(|requests| requests.is_prompted = true));
        woken_by(signals.stepped(), || signals.publish(&Conclusions::default()));

        for successor in [None, Some(MemberId(2)), Some(MemberId(2))] {
            let stop = Resignation { term: Term(2), cause: Cause::Stopping, candidates: vec![] };
            let announce = || signals.announce_successor(successor);
            assert_eq!(woken_by(signals.successor(stop), announce), successor);
        }
    }
}
