//! Keeps the WAL that the backup has yet to upload, beyond `--max-wals`, while the disk has room.
//!
//! A member that starts during an outage of the store cannot read where the backup ends, and so
//! keeps all segments. Beyond a limit, the backup gets a gap anyway, so no part of the backlog stays.

use apply::Quota;
use env::Volume;
use types::{Index, locked};

use super::DiskGuard;
use super::backup_hold::UNKNOWN;

/// The backlog may be this many times the quota.
const QUOTAS_MAX: u64 = 2;
/// Takes the place of the quota, if there is none and the database is smaller.
const QUOTA_BYTES_MIN: u64 = 2 << 30;
/// This part of the WAL's volume stays free, as `df` counts it. A kubelet evicts pods at 15 %.
const FREE_PART: u64 = 5;
const UNKNOWN_VOLUME: Volume = Volume { id: 0, size: u64::MAX, reserved: 0 };

/// What a purge does with the backlog.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) enum Verdict {
    /// `--max-wals` covers it.
    #[default]
    Small,
    Kept,
    /// It is purged, for this reason.
    Dropped(&'static str),
}

/// What the limits of a backlog depend on. Sizes are in bytes.
#[derive(Clone, Copy)]
struct Sizes {
    backlog: u64,
    quota: u64,
    /// The WAL's volume, and its free space.
    volume: Volume,
    available: u64,
    /// What a defragmentation needs of that volume.
    defragmentation: u64,
}

impl Sizes {
    const fn verdict(self) -> Verdict {
        let Volume { size, reserved, .. } = self.volume;
        let free = if size == u64::MAX { 0 } else { size.saturating_sub(reserved) / FREE_PART };
        if self.backlog > self.quota.saturating_mul(QUOTAS_MAX) {
            Verdict::Dropped("they exceed twice the quota")
        } else if self.available < free + self.defragmentation {
            Verdict::Dropped("a fifth of the disk and room for a defragmentation must stay free")
        } else {
            Verdict::Kept
        }
    }
}

impl DiskGuard {
    /// Lets purges ignore the backup, until [`keep_wal_from`](Self::keep_wal_from) is called.
    pub fn keep_no_backlog(&self) {
        locked(&self.shared.backup).keeps_backlog = false;
    }

    /// The first entry that a purge must keep for the backup.
    pub(crate) async fn backlog_to_keep(&self) -> Option<Index> {
        let first = locked(&self.shared.backup).backlog()?;
        let segments_max = self.shared.segments_max?;

        let guard = self.clone();
        let judged = self.context.blocking(move || guard.judge_backlog(first, segments_max)).await;
        // A purge that cannot list the segments either reports the cause.
        let Some(Ok(verdict)) = judged else { return Some(first) };

        let previous = std::mem::replace(&mut locked(&self.shared.backup).verdict, verdict);
        match verdict {
            _ if verdict == previous => {}
            Verdict::Small => {}
            Verdict::Kept => tracing::info!(
                "keeping WAL segments beyond --max-wals until the backup is known to have them"
            ),
            Verdict::Dropped(reason) => tracing::warn!(
                reason,
                "no longer keeping the WAL segments that the backup may lack; it may get a gap"
            ),
        }
        if matches!(verdict, Verdict::Dropped(_)) { None } else { Some(first) }
    }

    /// Blocks.
    fn judge_backlog(&self, first: Index, segments_max: usize) -> wal::Result<Verdict> {
        let disk = self.context.disk();
        let paths = &self.shared.paths;
        let segments = wal::segments_from(disk, &paths.wal, first)?;
        if segments.len() <= segments_max {
            return Ok(Verdict::Small);
        }
        if first != UNKNOWN && segments[0].first > first {
            return Ok(Verdict::Dropped("the WAL lacks the first of them"));
        }

        let files = segments.iter().flat_map(|it| disk.metadata(&paths.wal.join(it.to_string())));
        let quota = match self.context.settings().quota {
            Quota::Bytes(bytes) => bytes,
            Quota::Unlimited => self.state.sizes().referenced().max(QUOTA_BYTES_MIN),
        };
        // A failed query does not mean that the disk is full.
        let volume = disk.volume(&paths.wal).unwrap_or(UNKNOWN_VOLUME);
        let has_database = volume.id == disk.volume(&paths.snap).unwrap_or(UNKNOWN_VOLUME).id;
        let sizes = Sizes {
            backlog: files.map(|file| file.len).sum(),
            quota,
            volume,
            available: disk.available(&paths.wal).unwrap_or(u64::MAX),
            defragmentation: if has_database { self.copy_bytes() } else { 0 },
        };
        Ok(sizes.verdict())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backlog_is_kept_up_to_each_limit() {
        let volume = Volume { id: 0, size: 150, reserved: 50 };
        let limit = Sizes { backlog: 20, quota: 10, volume, available: 25, defragmentation: 5 };
        for (sizes, is_kept) in [
            (limit, true),
            (Sizes { backlog: 21, ..limit }, false),
            (Sizes { volume: Volume { size: 155, ..volume }, ..limit }, false),
            (Sizes { defragmentation: 6, ..limit }, false),
            (Sizes { volume: UNKNOWN_VOLUME, available: 5, ..limit }, true),
        ] {
            assert_eq!(sizes.verdict() == Verdict::Kept, is_kept, "{:?}", sizes.verdict());
        }
    }
}
