//! The size of one member's database against its quota.

use display::{human_size, size};
use doctor::DiskShortage;
use proto::etcdserverpb::StatusResponse;
use proto::oxetcd::v1::{LeaseUse, Quotas};

use crate::context::Context;
use crate::members::{Member, metrics, self_check};

/// Whether the voters among `short`, whose disks are nearly full, would raise NOSPACE.
pub fn disks_raise_alarm<'a>(members: impl Iterator<Item = &'a Member>, short: &[&Member]) -> bool {
    let is_voter = |member: &&Member| !member.info.is_learner;
    doctor::lacks_quorum(
        members.filter(is_voter).count(),
        short.iter().copied().filter(is_voter).count(),
    )
}

/// Sizes in bytes.
#[derive(Clone, Copy, Debug)]
pub struct Usage {
    /// The size that counts against the quota.
    pub file: i64,
    /// The part of the file that a defragmentation releases.
    pub free: i64,
    /// Negative for no limit; `None` if the member reports it neither in `Status` nor in metrics.
    pub quota: Option<i64>,
    /// The available bytes on the member's disk, if they were requested and reported.
    pub disk_free: Option<u64>,
    /// Set if the member reports that it is short of disk space.
    pub shortage: Option<DiskShortage>,
}

impl Usage {
    /// The usage at the time when the member was found.
    ///
    /// # Errors
    /// Why the member cannot be reached.
    pub async fn found(context: &Context, member: &Member) -> Result<Self, String> {
        let link = member.link.as_ref().map_err(ToString::to_string)?;
        let quota = match link.status.db_size_quota {
            0 => metrics(context, &link.endpoint).await.ok().and_then(|metrics| metrics.quota()),
            quota => Some(quota),
        };
        Ok(Self::new(&link.status, quota))
    }

    /// As [`found`](Self::found), with the free disk space, the quotas on prefixes and the leases.
    pub async fn with_check(
        context: &Context,
        member: &Member,
    ) -> (Result<Self, String>, Option<Quotas>, Option<LeaseUse>) {
        let check = match &member.link {
            Ok(link) => self_check(context, &link.client, &link.endpoint).await.unwrap_or_default(),
            Err(reason) => return (Err(reason.to_string()), None, None),
        };
        let disk_free = doctor::disk_free(&check);
        let usage = Self::found(context, member).await.map(|usage| Self { disk_free, ..usage });
        (usage, check.quotas, check.leases)
    }

    /// The usage in a status, with the quota from elsewhere.
    pub fn new(status: &StatusResponse, quota: Option<i64>) -> Self {
        let free = status.db_size.saturating_sub(status.db_size_in_use).max(0);
        Self {
            file: status.db_size,
            free,
            quota,
            disk_free: None,
            shortage: doctor::disk_shortage(status),
        }
    }

    /// The used percentage of the quota, if there is one.
    pub fn percent(&self) -> Option<u64> {
        let quota = self.quota.filter(|quota| *quota > 0)?;
        Some(doctor::percent(self.file, quota.unsigned_abs()))
    }

    /// Whether the free pages exceed both 5% of the file and 4 MiB. After a defragmentation this
    /// indicates that it was done in place, since a copy leaves next to no free pages.
    pub fn is_sparse(&self) -> bool {
        self.free > (self.file / 20).max(4 << 20)
    }

    /// The quota as readable text.
    pub fn quota_text(&self) -> String {
        match self.quota {
            None => "unknown".to_owned(),
            Some(..=0) => "none".to_owned(),
            Some(quota) => size(quota.unsigned_abs()),
        }
    }

    /// `1.7 GB (80% of 2.1 GB)`.
    pub fn text(&self) -> String {
        let file = human_size(self.file);
        let quota = self.quota_text();
        match self.percent() {
            Some(percent) => format!("{file} ({percent}% of {quota})"),
            None => format!("{file} (quota: {quota})"),
        }
    }
}
