//! Shrinks the WAL when its disk runs short. The WAL holds a second copy of recent writes, which
//! `--snapshot-count` and `--max-wals` bound only by their number.
//!
//! The first step removes the segments that are no longer needed. If that is not enough, the member
//! starts a new segment, takes a snapshot in it, and removes all earlier ones. A member that lags
//! further than that then needs a snapshot, so a leader first lets its followers catch up.
//! Segments that the backup needs stay until it has uploaded them (`backup_hold`).

use std::time::Duration;

use fitness::Volume;
use proto::etcdserverpb::{AlarmRequest, InternalRaftRequest};
use tokio::sync::oneshot;
use types::{Index, MemberId, locked};

use super::DiskGuard;
use crate::pipeline::apply::ApplyEvent;
use crate::pipeline::raft::RaftEvent;
use crate::pipeline::wal::{Shrink, WalTask};

/// The free space that the writes of a trim need.
const TRIM_BYTES: u64 = 1 << 20;
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The longest that a leader waits for its followers.
const FOLLOWER_WAIT: Duration = Duration::from_secs(3);
/// The pause after a trim that did not complete.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// What is known of the space that a trim would free.
#[derive(Clone, Copy, Debug)]
pub(super) struct Trims {
    /// False with `--max-wals=0`, which keeps all segments.
    is_allowed: bool,
    has_failed: bool,
    /// The count of appended bytes at which the WAL was last empty, and the index that followed.
    /// `None` if the WAL may have older or preallocated segments.
    last: Option<(u64, Index)>,
}

impl Trims {
    pub(super) const fn new(is_allowed: bool) -> Self {
        Self { is_allowed, has_failed: false, last: None }
    }

    fn wal_bytes(&self, appended: u64) -> u64 {
        self.last.map_or(u64::MAX, |(before, _)| appended.saturating_sub(before))
    }

    pub(super) fn is_due(&self, volume: &Volume, appended: u64) -> bool {
        self.is_allowed && volume.wants_trim(self.wal_bytes(appended))
    }

    /// The bytes that count as free although the WAL still has them; `u64::MAX` if unknown.
    pub(super) fn expected_gain(&self, appended: u64) -> u64 {
        if self.is_allowed && !self.has_failed { self.wal_bytes(appended) } else { 0 }
    }
}

impl DiskGuard {
    /// Trims the WAL whenever a measurement calls for it.
    pub(crate) async fn trim_wal_when_due(self) {
        loop {
            self.shared.trim_due.notified().await;

            let is_due = || {
                let trims = *locked(&self.shared.trims);
                let appended = self.space().appended();
                locked(&self.shared.volumes).iter().any(|volume| trims.is_due(volume, appended))
            };
            let has_succeeded = self.trim_wal(is_due).await;
            if !has_succeeded {
                self.context.sleep(RETRY_INTERVAL).await;
            }
        }
    }

    /// Forgets the WAL's size once its disk has so much room that segments are preallocated again.
    pub(super) fn note_wal_volume(&self, volumes: &[Volume]) {
        let roomy = wal::PREALLOCATION_SEGMENTS * self.shared.segment_bytes;
        if volumes.last().is_some_and(|wal| wal.available >= roomy && !wal.is_short()) {
            let trims = &mut *locked(&self.shared.trims);
            *trims = Trims::new(trims.is_allowed);
        }
    }

    /// Shrinks the WAL, step by step while `is_needed`. Returns `false` if a step failed.
    pub(super) async fn trim_wal(&self, is_needed: impl Fn() -> bool) -> bool {
        let _trimming = self.shared.trimming.lock().await;
        if !locked(&self.shared.trims).is_allowed || !is_needed() {
            return true;
        }

        // The first step needs no snapshot, and costs no follower its entries.
        if let Some((needed_by_raft, _)) = self.shrink(Shrink::Purge).await {
            self.backup_reaches(needed_by_raft).await;
            self.shrink(Shrink::Purge).await;
        }
        self.measure().await;
        if !is_needed() {
            return true;
        }

        // The second step needs a new entry, and so a leader. It also writes before it frees
        // anything.
        self.state.wait_for_leader().await;
        let available =
            locked(&self.shared.volumes).iter().map(|it| it.available).min().unwrap_or(0);
        let appended = self.space().appended();
        let has_inodes = locked(&self.shared.volumes).iter().all(Volume::can_create_files);
        let first =
            if available >= TRIM_BYTES && has_inodes { self.release_all().await } else { None };

        match first {
            Some(first) => tracing::info!(
                "available-bytes" = available,
                "first-index" = first.get(),
                "trimmed the WAL, because its disk is short of space"
            ),
            None => tracing::warn!("available-bytes" = available, "failed to trim the WAL"),
        }

        // The lock is released before the measurement, which takes it too.
        {
            let trims = &mut *locked(&self.shared.trims);
            trims.has_failed = first.is_none();
            if let Some(first) = first {
                trims.last = Some((appended, first));
            }
        }
        self.measure().await;
        first.is_some()
    }

    /// Removes all current segments. Returns the first index of the new one.
    async fn release_all(&self) -> Option<Index> {
        let timeout = self.context.settings().request_timeout;
        let first = self.context.timeout(timeout, self.restart_log()).await.ok()??;
        self.backup_reaches(first).await;
        self.shrink(Shrink::Purge).await?;
        let keep_from = locked(&self.shared.backup).first();
        self.queues.wal().push(WalTask::Purge { applied: self.state.view().index, keep_from });
        Some(first)
    }

    /// Starts a segment before which raft needs nothing. Returns its first index.
    async fn restart_log(&self) -> Option<Index> {
        let (_, first) = self.shrink(Shrink::CutAndPurge).await?;
        self.queues.apply().push(ApplyEvent::SnapshotFrom(first));
        // A restart reads from the segment of the snapshot's own entry, so the new segment needs
        // one.
        tokio::select! {
            biased;
            applied = self.state.wait_applied(first) => applied.ok()?,
            () = self.bring_about_entry(first) => {}
        }

        // A follower that is too slow gets a snapshot instead.
        let _ = self.context.timeout(FOLLOWER_WAIT, self.followers_reach(first)).await;

        // Raft releases the old segments only once the snapshot is saved.
        self.queues.raft().push(RaftEvent::TrimLog(first));
        while self.shrink(Shrink::Purge).await?.0 < first {
            self.context.sleep(POLL_INTERVAL).await;
        }
        Some(first)
    }

    /// Makes sure that the log gets an entry at `index`, even if no client writes. Never resolves.
    async fn bring_about_entry(&self, index: Index) {
        let (_, last_index) = self.state.raft_status().last;
        if last_index < index {
            self.propose_empty_request().await;
        }
        std::future::pending().await
    }

    /// Lists the alarms, which goes through raft and changes nothing.
    pub(super) async fn propose_empty_request(&self) {
        self.space().want_entry();
        let alarm = Some(AlarmRequest::default());
        let request = InternalRaftRequest { alarm, ..InternalRaftRequest::default() };
        // Any other request does as well.
        let _ = self.raft.propose_as_root(request).await;
    }

    /// Waits for the connected followers, except those that the last trim has left behind.
    async fn followers_reach(&self, index: Index) {
        let kept = locked(&self.shared.trims).last.map_or(Index(0), |(_, first)| first);
        let is_awaited = |(id, matched): &(MemberId, Index)| {
            (kept..index).contains(matched) && self.peers.transport().active_since(*id).is_some()
        };
        while let Ok(Some(progress)) = self.raft.progress().await
            && progress.iter().any(is_awaited)
        {
            self.context.sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns the first indexes of the oldest needed segment and of the tail; `None` while the
    /// member is stopping, or if a segment cannot be removed.
    async fn shrink(&self, how: Shrink) -> Option<(Index, Index)> {
        let (sender, receiver) = oneshot::channel();
        let keep_from = locked(&self.shared.backup).first();
        self.queues.wal().push(WalTask::Shrink(how, keep_from, sender));
        receiver.await.ok()
    }
}
