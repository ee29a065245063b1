//! Drives the counter of the quotas' bytes. Only reads from memory run on the clients' threads.

use std::sync::Arc;
use std::time::Duration;

use flow::quota::Table;
use mvcc::{Prefixes, ReadView, Urgency};
use node::JobSpec;
use service::Error;
use types::locked;

use super::Quotas;
use crate::read::{read_error, run_holding};

/// The pause of the counter while nothing is urgent.
const INTERVAL: Duration = Duration::from_millis(250);
/// The most bytes of new records that a client's thread reads.
const INLINE_BYTES_MAX: usize = 512 << 10;
/// The records of a step on a blocking thread.
const STEP_WORK: usize = 4096;
/// The records that are scanned per interval for prefixes far below their limit. A large store is
/// compacted too often to be read again each time.
const IDLE_WORK: usize = 256;

/// Scans are urgent from three quarters of a limit, which is below the warning of `doctor`.
pub(super) fn prefixes(table: &Arc<Table>) -> Prefixes {
    let table = Arc::clone(table);
    Box::new(move |key, found| {
        for (length, quota) in table.matches(key) {
            found(length, quota.limits.bytes.unwrap_or(u64::MAX) / 4 * 3);
        }
    })
}

impl Quotas {
    /// The job that runs [`count`](Self::count).
    pub const COUNT_JOB: JobSpec = JobSpec::periodic("quota-count");

    /// Keeps the use up to date. Returns only if the member is stopping.
    pub async fn count(self: Arc<Self>) {
        tokio::select! {
            biased;
            () = self.release_cancelled() => {}
            () = self.count_records() => {}
        }
    }

    async fn count_records(self: &Arc<Self>) {
        let job = self.node.jobs().get(Self::COUNT_JOB);
        loop {
            let is_urgent = match self.step().await {
                Ok(is_urgent) => {
                    job.succeeded();
                    is_urgent
                }
                Err(_) if self.node.is_stopping() => return,
                Err(error) => {
                    tracing::warn!(%error, "failed to count the use of the quotas; retrying");
                    false
                }
            };

            self.scanned.notify();
            self.trim_gate();
            if !is_urgent {
                self.node.sleep(INTERVAL).await;
            }
        }
    }

    /// Frees the gate's memory for counted writes and idle prefixes.
    fn trim_gate(&self) {
        let mut gate = locked(&self.gate);
        gate.counted(self.counter.revision());
        gate.forget_idle(self.node.now());
    }

    /// Returns whether the next step should follow at once.
    async fn step(self: &Arc<Self>) -> Result<bool, Error> {
        let is_current = self.follow().await?;
        let Some(urgency) = self.counter.urgency() else { return Ok(!is_current) };
        let work = if urgency == Urgency::High { STEP_WORK } else { IDLE_WORK };
        let this = Arc::clone(self);
        let step = move || this.counter.step(&|| this.node.view().read.clone(), work);
        run_holding(&self.node, (), step).await?.map_err(|error| read_error(&self.node, error))?;
        Ok(!is_current || urgency == Urgency::High)
    }

    /// Counts new records. Returns whether the counter has caught up.
    pub(super) async fn follow(self: &Arc<Self>) -> Result<bool, Error> {
        let is_current = self.follow_inline(&self.node.view().read);
        Ok(is_current || self.catch_up().await?)
    }

    /// Like [`follow`](Self::follow), but only if the new records are few and in memory.
    pub(super) fn follow_inline(&self, view: &ReadView) -> bool {
        let view = view.with_read_limit(INLINE_BYTES_MAX).non_blocking();
        self.counter.follow(&view, STEP_WORK).unwrap_or(false)
    }

    /// Like [`follow`](Self::follow), on a blocking thread.
    pub(super) async fn catch_up(self: &Arc<Self>) -> Result<bool, Error> {
        let this = Arc::clone(self);
        let permit = self.catch_ups.acquire(None, 1).await;
        let follow = move || this.counter.follow(&this.node.view().read, STEP_WORK);
        run_holding(&self.node, permit, follow)
            .await?
            .map_err(|error| read_error(&self.node, error))
    }
}
