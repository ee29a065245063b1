//! Stops the lease clock while this member cannot serve renewals: while its process is frozen, and
//! while committed entries wait for its disk.
//!
//! If that happens to all members at once, no new leader extends the leases, and the stall would
//! otherwise end every client's session.

use std::time::Duration;

use go_format::GoDuration;

use super::LeaseService;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// A longer gap between two polls means that the process was frozen.
const POLL_GAP_MAX: Duration = Duration::from_millis(750);
/// After apply has hung for this long, leases expire again, since the followers may be serving.
const APPLY_STALL_MAX: Duration = Duration::from_secs(30);

impl LeaseService {
    /// Keeps the lease clock running for as long as this task runs and apply makes progress.
    pub(crate) async fn drive_clock(self) {
        env::planted!("lease-clock-never-stops", { return });
        let mut stopped = Duration::ZERO;
        loop {
            let (committed, applied) = (self.state.raft_status().committed, self.state.applied());
            self.context.sleep(POLL_INTERVAL).await;
            let is_stalled = applied < committed && self.state.applied() == applied;
            let must_stop = is_stalled && stopped < APPLY_STALL_MAX;
            let allowance = if must_stop { Duration::ZERO } else { POLL_GAP_MAX };
            stopped += self.deadlines.lock().run_for(self.context.now(), allowance);
            if is_stalled {
                continue;
            }
            if stopped >= POLL_GAP_MAX && self.state.raft_status().is_leader {
                tracing::warn!(duration = %GoDuration::from(stopped),
                    "extended all leases, since the leader was stalled and could not renew them");
            }
            stopped = Duration::ZERO;
        }
    }
}
