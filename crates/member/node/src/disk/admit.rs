//! Admits the requests that add data. One that does not fit waits until earlier writes have settled
//! or the WAL is trimmed, and fails only if that cannot help.

use std::pin::pin;
use std::sync::atomic::Ordering;
use std::time::Duration;

use proto::error::{Error as EtcdError, Status};
use proto::outage::Outage;
use service::Caller;

use super::DiskGuard;
use crate::state::{DiskSpace, Reservation, Standing};

/// How long a request that does not fit waits before a full disk is a reason to refuse it. An
/// outage or the alarm can refuse it sooner. If room may still come, it waits until the request
/// timeout.
const ALARM_WAIT: Duration = Duration::from_secs(2);

impl DiskGuard {
    /// Reserves disk space for a request that adds `cost` bytes.
    ///
    /// # Errors
    /// `etcdserver: mvcc: database space exceeded` if no quorum has room, `Unavailable` if this
    /// member has none, or `etcdserver: too many requests` after the request timeout.
    pub async fn reserve_disk(
        &self,
        caller: &Caller,
        cost: u64,
    ) -> Result<Reservation<'_>, Status> {
        match self.space().try_reserve(cost) {
            Some(reservation) => Ok(reservation),
            // Boxed, so that the futures of other requests stay small.
            None => Box::pin(self.wait_for_disk(caller, cost)).await,
        }
    }

    /// Like [`reserve_disk`](Self::reserve_disk), for a v2 request. NOSPACE does not apply to v2,
    /// so under the alarm this member checks whether the other voters' disks are its cause.
    pub(crate) async fn reserve_disk_for_v2(
        &self,
        caller: &Caller,
        cost: u64,
    ) -> Result<Reservation<'_>, Status> {
        if cost > 0 && self.is_alarm_active() && Box::pin(self.are_others_full()).await {
            return Err(EtcdError::NoSpace.into());
        }
        self.reserve_disk(caller, cost).await
    }

    async fn wait_for_disk(&self, caller: &Caller, cost: u64) -> Result<Reservation<'_>, Status> {
        let start = self.context.now();
        let outages = self.context.outages();
        let waited = || self.context.now().since(start);
        let check = |waited| match self.space().try_reserve(cost) {
            Some(reservation) => Some(Ok(reservation)),
            None => self.disk_refusal(cost, waited).map(Err),
        };

        // The limits may be stale, so a new measurement can already make room.
        let room = self.space().room();
        let mut turn = pin!(room.in_turn(caller.connection, cost as usize, || check(waited())));
        self.space().measure_soon();

        // No event marks the end of `ALARM_WAIT`, so the request is checked again at both
        // deadlines.
        let timeout = self.context.settings().request_timeout;
        for deadline in [ALARM_WAIT.min(timeout), timeout] {
            tokio::select! {
                biased;
                result = &mut turn => return result,
                _ = outages.wait_for(|_| outages.has(Outage::DiskFull)) => {
                    return Err(Outage::DiskFull.into());
                }
                () = self.lifecycle.stopped() => return Err(EtcdError::Stopped.into()),
                () = self.context.sleep(deadline.saturating_sub(waited())) => {}
            }
            if let Some(result) = check(deadline) {
                return result;
            }
        }
        Err(EtcdError::TooManyRequests.into())
    }

    /// The error for a request that does not fit, unless a longer wait may help.
    fn disk_refusal(&self, cost: u64, waited: Duration) -> Option<Status> {
        let is_late = waited >= ALARM_WAIT;
        // A trim that has failed may still complete.
        let is_too_large = is_late && cost > self.shared.request_max.load(Ordering::Relaxed);
        match self.space().standing() {
            _ if self.context.outages().has(Outage::DiskFull) => Some(Outage::DiskFull.into()),
            Standing::Paused if is_late => Some(DiskSpace::paused_error()),
            Standing::Minority if is_too_large => Some(DiskSpace::paused_error()),
            Standing::Room if is_too_large => Some(EtcdError::NoSpace.into()),
            Standing::Paused | Standing::Minority | Standing::Room => None,
            Standing::Majority if is_late || self.is_alarm_active() => {
                Some(EtcdError::NoSpace.into())
            }
            Standing::Deciding | Standing::Majority => {
                self.shared.has_demand.store(true, Ordering::Relaxed);
                None
            }
        }
    }
}
