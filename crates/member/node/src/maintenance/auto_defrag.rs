//! `--auto-defrag`: when to defragment. It never compacts and never disarms an alarm.
//!
//! A compaction frees pages on all members at once. A defragmentation blocks no request, but it
//! competes with the WAL for the disk, so the members take turns in order to keep a fast quorum.
//! They need no messages for that: each waits for the estimated time of those before it.

use std::time::Duration;

use apply::Quota;
use jobs::Job;

use super::MaintenanceService;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The pause after a failure, such as a disk without room for the copy.
const RETRY_INTERVAL: Duration = Duration::from_mins(1);
/// The pause after a defragmentation, as a multiple of its duration.
const PAUSE_FACTOR: u32 = 4;
/// Less than this is not worth a defragmentation, unless the quota is small.
const FREE_BYTES_MIN: u64 = 64 << 20;
/// A low estimate of the speed of a defragmentation, for the length of a turn.
const BYTES_PER_SECOND: u64 = 50 << 20;

/// Whether a member should defragment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Need {
    None,
    /// In its turn.
    Soon,
    /// At once: an alarm would hurt more than a slow quorum.
    Urgent,
}

/// The need of a database file with `free` of its `size` bytes free.
fn need(size: u64, free: u64, quota: Quota) -> Need {
    let quota = match quota {
        Quota::Bytes(bytes) => bytes,
        Quota::Unlimited => u64::MAX,
    };
    let tenth = quota / 10;
    if size >= 8 * tenth && free >= tenth {
        Need::Urgent
    } else if free >= size / 2 && free >= tenth.min(FREE_BYTES_MIN) {
        Need::Soon
    } else {
        Need::None
    }
}

impl MaintenanceService {
    /// Defragments whenever enough of the file is free.
    pub(crate) async fn auto_defrag(self, job: Job) {
        let mut free_before = 0;
        let mut needed_since = None;
        loop {
            self.context.sleep(CHECK_INTERVAL).await;
            let now = self.context.now();
            let size = self.sizes().reported();
            let in_use = self.sizes().reported_in_use();
            let free = size.saturating_sub(in_use);

            // A running compaction frees more, which changes the need and the length of a turn.
            let is_compacting = free > free_before;
            free_before = free;

            let need = need(size, free, self.quota());
            if need == Need::None {
                job.succeeded();
                needed_since = None;
                continue;
            }
            let since = *needed_since.get_or_insert(now);
            if is_compacting {
                continue;
            }

            let turn = CHECK_INTERVAL * (2 + (in_use / BYTES_PER_SECOND) as u32);
            if need == Need::Soon && now.since(since) < turn * self.members_before() {
                continue;
            }

            tracing::info!("db-size-bytes" = size, "free-bytes" = free, "starting auto defragment");
            let generation = self.state.view().read.committed().generation();
            // Not reported: all members may be here at once, and clients would find none healthy.
            let is_reported = false;
            let pause = match self.run_defrag(is_reported).await {
                Ok(took) => {
                    job.succeeded();
                    let after = self.sizes().size();
                    tracing::info!("db-size-bytes" = after, "finished auto defragment");
                    let pause = took * PAUSE_FACTOR;
                    // Without room for a copy, the file keeps its size, and so the need remains.
                    let is_in_place = self.state.view().read.committed().generation() == generation;
                    if is_in_place { pause.max(RETRY_INTERVAL) } else { pause }
                }
                Err(error) => {
                    tracing::warn!(%error, "failed auto defragment");
                    RETRY_INTERVAL
                }
            };

            self.context.sleep(pause).await;
            needed_since = None;
        }
    }

    /// How many members have their turn before this one: followers by ID, and then the leader.
    fn members_before(&self) -> u32 {
        let leader = self.state.raft_status().leader;
        let order = |id| (id == leader, id);
        let view = self.state.view();
        let own = order(self.context.member_id());
        view.cluster.members().filter(|member| order(member.id) < own).count() as u32
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn half_of_the_file_or_a_tenth_of_a_nearly_used_quota_must_be_free() {
        let quota = |megabytes: u64| Quota::Bytes(megabytes << 20);
        for (size, free, quota, expected) in [
            (100, 63, quota(2000), Need::None),
            (100, 64, quota(2000), Need::Soon),
            (1000, 499, quota(2000), Need::None),
            (1000, 500, quota(2000), Need::Soon),
            (1599, 200, quota(2000), Need::None),
            (1600, 199, quota(2000), Need::None),
            (1600, 200, quota(2000), Need::Urgent),
            (4, 2, quota(20), Need::Soon),
            (1, 1, quota(20), Need::None),
            (9000, 4000, Quota::Unlimited, Need::None),
            (9000, 4500, Quota::Unlimited, Need::Soon),
        ] {
            assert_eq!(need(size << 20, free << 20, quota), expected, "{size} {free} {quota:?}");
        }
    }
}
