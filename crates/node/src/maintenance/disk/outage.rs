//! Takes a member that cannot follow its leader out of service, so that clients use the others.
//!
//! It leaves with room for its last few entries, in which the writes in flight finish. It returns
//! when it has room and has caught up.
//!
//! Invariant: it stays out only while a quorum of other voters has room and serves. So disks that
//! fill together take no member out.

use std::sync::atomic::Ordering;
use std::time::Duration;

use proto::outage::Outage;

use crate::maintenance::MaintenanceService;
use crate::state::Standing;

/// The member leaves when less than this part of the reserve is left for entries.
const LAST_PART: u64 = 32;
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The time between two rounds of requests to the other voters.
const ROUND_INTERVAL: Duration = Duration::from_millis(500);
/// The rounds in a row without a serving quorum that end the outage. A single response may be late.
const MISSES_MAX: u32 = 3;

impl MaintenanceService {
    /// Sets and clears [`Outage::DiskFull`].
    pub(crate) async fn leave_service_while_full(self) {
        loop {
            self.space().wait_for(|standing| *standing != Standing::Room).await;
            if self.can_follow(LAST_PART) {
                self.context.sleep(POLL_INTERVAL).await;
            } else if self.do_others_serve().await {
                self.context.outages().set(Outage::DiskFull, true);
                tokio::select! {
                    biased;
                    () = self.caught_up() => {}
                    () = self.others_stop_serving() => {}
                }
                self.context.outages().set(Outage::DiskFull, false);
            } else {
                self.context.sleep(ROUND_INTERVAL).await;
            }
        }
    }

    /// Whether entries of `1 / part` of the reserve still fit.
    fn can_follow(&self, part: u64) -> bool {
        let needed = self.fullest().map_or(0, |volume| volume.reserve / part);
        match self.space().standing() {
            Standing::Room => true,
            Standing::Paused => false,
            _ => self.disk.request_max.load(Ordering::Relaxed) > needed,
        }
    }

    async fn caught_up(&self) {
        let has_room = || self.can_follow(LAST_PART / 2);
        while !(has_room() && self.raft.linearize().await.is_ok() && has_room()) {
            self.context.sleep(ROUND_INTERVAL).await;
        }
    }

    async fn others_stop_serving(&self) {
        let mut misses = 0;
        while misses < MISSES_MAX {
            self.context.sleep(ROUND_INTERVAL).await;
            misses = if self.do_others_serve().await { 0 } else { misses + 1 };
        }
        tracing::warn!("serving with a full disk, because no quorum of other voters serves");
    }
}
