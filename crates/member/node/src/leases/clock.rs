//! Stops the lease clock while this member cannot serve renewals: while its process is frozen,
//! while committed entries wait for its disk, while no quorum confirms its leadership, and while
//! every voter is out of service.
//!
//! If that happens to all members at once, no new leader extends the leases, and the stall would
//! otherwise end every client's session.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use go_format::GoDuration;
use jobs::Job;
use proto::error::Status;
use telemetry::OnAbandon;

use super::LeaseService;
use crate::state::RaftStatus;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// For a member without deadlines. Its other jobs wake it at this interval anyway.
const IDLE_POLL_INTERVAL: Duration = Duration::from_millis(500);
/// A longer gap between two polls means that the process was frozen.
const POLL_GAP_MAX: Duration = Duration::from_millis(750);
/// After a stall of this length, leases expire again, since the followers may be serving.
const STALL_MAX: Duration = Duration::from_secs(30);

/// Counts the confirmations of the leadership that lease requests need.
#[derive(Default)]
pub(super) struct Confirmations {
    pending: AtomicU64,
    succeeded: AtomicU64,
}

impl Confirmations {
    pub(super) async fn track(
        &self,
        confirming: impl Future<Output = Result<(), Status>>,
    ) -> Result<(), Status> {
        self.pending.fetch_add(1, Relaxed);
        let _finished = OnAbandon::new(|| _ = self.pending.fetch_sub(1, Relaxed));
        confirming.await?;
        self.succeeded.fetch_add(1, Relaxed);
        Ok(())
    }

    /// The number of successes so far, if a confirmation is pending.
    fn progress(&self) -> Option<u64> {
        (self.pending.load(Relaxed) > 0).then(|| self.succeeded.load(Relaxed))
    }
}

impl LeaseService {
    /// Keeps the lease clock running for as long as this task runs and the member makes progress.
    pub(crate) async fn drive_clock(self, job: Job) {
        env::planted!("lease-clock-never-stops", { return });
        let mut stopped = Duration::ZERO;
        let mut unconfirmed = Duration::ZERO;
        loop {
            let RaftStatus { committed, is_leader, .. } = self.state.raft_status();
            let applied = self.state.applied();
            let progress = self.confirmations.progress();
            let has_deadlines = is_leader && !self.state.view().leases.is_empty();
            let interval = if has_deadlines { POLL_INTERVAL } else { IDLE_POLL_INTERVAL };
            self.context.tick(interval).await;
            job.succeeded();

            // The member is stalled if pending work has made no progress during the interval.
            let is_waiting = progress.is_some() && self.confirmations.progress() == progress;
            unconfirmed = if is_waiting { unconfirmed + interval } else { Duration::ZERO };
            let is_apply_stalled = applied < committed && self.state.applied() == applied;
            let is_stalled =
                is_apply_stalled || unconfirmed >= self.context.settings().election / 2;

            if self.context.signals().conclusions().pauses_leases() {
                self.pause_clock().await;
                continue;
            }

            // The allowance is granted in advance, so the clock also stops if this task is frozen.
            let must_stop = is_stalled && stopped < STALL_MAX;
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

    /// Stops the clock until a voter serves, and no longer, since clients can then read their TTLs.
    async fn pause_clock(&self) {
        let mut is_paused = true;
        while is_paused {
            self.deadlines.lock().run_for(self.context.now(), Duration::ZERO);
            let resumed = self.context.signals().leases_resumed();
            is_paused = self.context.timeout(POLL_INTERVAL, resumed).await.is_err();
        }
        self.deadlines.lock().run_for(self.context.now(), POLL_GAP_MAX);
    }
}
