//! What the member's components report to the decision about who leads (`cluster/succession.rs`).

use std::sync::Mutex;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use env::Monotonic;
use tokio::sync::Notify;
use types::{MemberId, Term, locked};

/// A component's request that another member should lead.
pub(crate) struct Resignation {
    /// The request is void in any other term.
    pub(crate) term: Term,
    /// Follows "because" in the log.
    pub(crate) reason: String,
    /// The voters that do not share the trouble. Of equal ones, the first is preferred.
    pub(crate) candidates: Vec<MemberId>,
}

/// The pending resignation, and the speed of the member's disk.
#[derive(Default)]
pub(crate) struct Candidacy {
    resignation: Mutex<Option<Resignation>>,
    resigned: Notify,
    slow_until: Mutex<Monotonic>,
    sync_micros: AtomicU64,
}

impl Candidacy {
    /// The election timeouts for which a disk still counts as slow.
    pub(crate) const COOLDOWN: u32 = 300;

    /// Requests one attempt to hand over.
    pub(super) fn resign(&self, resignation: Resignation) {
        *locked(&self.resignation) = Some(resignation);
        self.resigned.notify_one();
    }

    /// Waits for the next request.
    pub(crate) async fn resignation(&self) -> Resignation {
        loop {
            if let Some(resignation) = locked(&self.resignation).take() {
                return resignation;
            }
            self.resigned.notified().await;
        }
    }

    pub(crate) fn mark_slow(&self, now: Monotonic, election: Duration) {
        *locked(&self.slow_until) = now + election * Self::COOLDOWN;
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

    pub(crate) fn sync_micros(&self) -> u64 {
        self.sync_micros.load(Relaxed)
    }
}
