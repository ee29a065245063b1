//! Keeps a trim from removing WAL entries that the backup has yet to upload.
//!
//! The trim asks for an upload and waits while the backup advances. A backup that stands still
//! loses its hold until it advances again, so a dead store delays writes once, and briefly.

use std::time::Duration;

use types::{Index, locked};

use super::backlog::Verdict;
use super::{DiskGuard, is_nearly_full};

/// How long a trim waits for the backup to advance.
const WAIT_MAX: Duration = Duration::from_secs(30);
/// The same once the disk is nearly full. Below the request timeout, because puts wait meanwhile.
const URGENT_WAIT_MAX: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The time after which a waiting trim proposes an empty request. The last entry of a backup is
/// always a request, so the backup may be waiting for one.
const REQUEST_AFTER: Duration = Duration::from_secs(1);
/// Stands for the backup's end until the member has read that.
pub(super) const UNKNOWN: Index = Index(0);

/// What the backup needs of the WAL.
#[derive(Default)]
pub(super) struct BackupHold {
    /// The first index that the backup needs; `None` without a backup.
    needed: Option<Index>,
    /// The value of `needed` at which a trim stopped waiting.
    abandoned: Option<Index>,
    /// The index that a trim waits for.
    awaited: Index,
    /// Whether purges keep the needed entries too. They restore nothing without a full snapshot.
    pub keeps_backlog: bool,
    /// The verdict of the last purge, so that only a change is logged.
    pub verdict: Verdict,
}

impl BackupHold {
    pub(super) fn new(has_backup: bool) -> Self {
        Self { needed: has_backup.then_some(UNKNOWN), keeps_backlog: true, ..Self::default() }
    }

    /// The first index that a purge must keep, within the limits of `backlog`.
    pub(super) fn backlog(&self) -> Option<Index> {
        self.needed.filter(|_| self.keeps_backlog)
    }

    /// The first index that a trim must keep.
    pub(super) fn first(&self) -> Option<Index> {
        if self.needed == self.abandoned { None } else { self.needed }
    }

    /// The first index that the backup needs, while a trim waits for a later one.
    fn lagging_at(&self) -> Option<Index> {
        self.first().filter(|first| *first < self.awaited)
    }
}

impl DiskGuard {
    /// Records that the backup needs the WAL from `index` on. A purge keeps those entries only if
    /// the backup `has_full` snapshot, since they restore nothing without one.
    pub fn keep_wal_from(&self, index: Index, has_full: bool) {
        let mut hold = locked(&self.shared.backup);
        hold.needed = Some(index);
        hold.keeps_backlog = has_full;
    }

    /// Whether the backup should upload now, because the disk needs the WAL's space.
    #[must_use]
    pub fn awaits_backup(&self) -> bool {
        locked(&self.shared.backup).lagging_at().is_some()
    }

    /// Waits until the backup needs no entry before `index`, or has lost its hold.
    pub(super) async fn backup_reaches(&self, index: Index) {
        locked(&self.shared.backup).awaited = index;
        tokio::select! {
            biased;
            () = self.follow_backup() => {}
            () = async {
                self.context.sleep(REQUEST_AFTER).await;
                self.propose_empty_request().await;
                std::future::pending().await
            } => {}
        }
    }

    async fn follow_backup(&self) {
        let lagging_at = || locked(&self.shared.backup).lagging_at();
        let mut reached = Index(0);
        let mut since = self.context.now();
        while let Some(at) = lagging_at() {
            if at > reached {
                reached = at;
                since = self.context.now();
            }

            let is_urgent = self.fullest().is_some_and(|volume| is_nearly_full(&volume));
            let wait_max = if is_urgent { URGENT_WAIT_MAX } else { WAIT_MAX };
            if self.context.now().since(since) >= wait_max {
                tracing::warn!(
                    "backed-up-index" = at.get(),
                    "trimming WAL entries that are not \
                    backed up, because the disk is short of space and the backup makes no progress"
                );
                locked(&self.shared.backup).abandoned = Some(at);
                return;
            }
            self.context.sleep(POLL_INTERVAL).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backup_holds_the_wal_from_the_start_and_again_once_it_advances() {
        assert_eq!(BackupHold::new(false).first(), None);
        let mut hold = BackupHold::new(true);
        assert_eq!(hold.first(), Some(Index(0)));

        hold.awaited = Index(9);
        // Each case has the needed index, the abandoned one, and what a trim keeps and waits for.
        for (needed, abandoned, kept, lagging) in [
            (5, None, Some(5), Some(5)),
            (5, Some(5), None, None),
            (8, Some(5), Some(8), Some(8)),
            (9, Some(5), Some(9), None),
        ] {
            hold.needed = Some(Index(needed));
            hold.abandoned = abandoned.map(Index);
            assert_eq!((hold.first(), hold.lagging_at()), (kept.map(Index), lagging.map(Index)));
        }
    }
}
