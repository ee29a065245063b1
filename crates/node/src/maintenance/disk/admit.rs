//! Admits the requests that add data. One that does not fit waits until earlier writes have settled
//! or the WAL is trimmed, and fails only if that cannot help.

use std::sync::atomic::Ordering;
use std::time::Duration;

use proto::error::{Error as EtcdError, Status};
use proto::outage::Outage;

use crate::maintenance::MaintenanceService;
use crate::state::{DiskSpace, Reservation, Standing};

/// How often the first waiting request checks for room.
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// How long a rejected request waits for the alarm, or for the member to go out of service.
const ALARM_WAIT: Duration = Duration::from_secs(2);

impl MaintenanceService {
    /// Reserves disk space for a request that adds `cost` bytes.
    ///
    /// # Errors
    /// `etcdserver: mvcc: database space exceeded` if no quorum has room, `Unavailable` if this
    /// member has none, or `etcdserver: too many requests` after the request timeout.
    pub async fn reserve_disk(&self, cost: u64) -> Result<Reservation<'_>, Status> {
        match self.space().try_reserve(cost) {
            Some(reservation) => Ok(reservation),
            // Boxed, so that the futures of other requests stay small.
            None => Box::pin(self.wait_for_disk(cost)).await,
        }
    }

    /// The same for a v2 request. NOSPACE does not apply to those, so under the alarm this member
    /// asks whether the other voters' disks are its cause.
    pub(crate) async fn reserve_disk_for_v2(&self, cost: u64) -> Result<Reservation<'_>, Status> {
        if cost > 0 && self.is_alarm_active() && Box::pin(self.are_others_full()).await {
            return Err(EtcdError::NoSpace.into());
        }
        self.reserve_disk(cost).await
    }

    async fn wait_for_disk(&self, cost: u64) -> Result<Reservation<'_>, Status> {
        let start = self.context.now();
        let _first = self.disk.waiting.lock().await;
        loop {
            if let Some(reservation) = self.space().try_reserve(cost) {
                return Ok(reservation);
            }
            let waited = self.context.now().since(start);
            // A trim that has failed may still complete.
            let is_too_large =
                waited >= ALARM_WAIT && cost > self.disk.request_max.load(Ordering::Relaxed);
            match self.space().standing() {
                _ if self.context.outages().has(Outage::DiskFull) => {
                    return Err(Outage::DiskFull.into());
                }
                Standing::Paused if waited >= ALARM_WAIT => return Err(DiskSpace::paused_error()),
                Standing::Minority if is_too_large => return Err(DiskSpace::paused_error()),
                Standing::Room if is_too_large => return Err(EtcdError::NoSpace.into()),
                Standing::Majority if waited >= ALARM_WAIT || self.is_alarm_active() => {
                    return Err(EtcdError::NoSpace.into());
                }
                _ if self.lifecycle.is_stopping() => return Err(EtcdError::Stopped.into()),
                _ if waited >= self.context.settings().request_timeout => {
                    return Err(EtcdError::TooManyRequests.into());
                }
                Standing::Deciding | Standing::Majority => {
                    self.disk.has_demand.store(true, Ordering::Relaxed);
                }
                Standing::Room | Standing::Minority | Standing::Paused => {}
            }
            self.space().measure_soon();
            self.context.sleep(POLL_INTERVAL).await;
        }
    }
}
