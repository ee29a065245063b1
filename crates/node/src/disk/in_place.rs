//! Makes room for a defragmentation's copy, and does without the copy if it still does not fit.

use std::time::Duration;

use backend::Committer;
use fitness::Volume;
use proto::error::Status;
use types::{Revision, locked};

use super::DiskGuard;
use crate::state::Standing;

/// The pause between two steps of repacking, in which readers let go of the previous pages.
const STEP_PAUSE: Duration = Duration::from_millis(2);
/// A replaced file is freed once its last reader is done. So many measurements wait for that.
const SETTLE_ROUNDS: usize = 10;
const SETTLE_PAUSE: Duration = Duration::from_millis(100);

impl DiskGuard {
    fn database_volume(&self) -> Option<Volume> {
        locked(&self.shared.volumes).first().copied()
    }

    /// The disk space that a defragmentation must leave: it must neither cause the alarm nor, if
    /// the disk is already nearly full, a failed write.
    pub(crate) fn defrag_reserve(&self) -> u64 {
        self.database_volume().map_or(0, |volume| match volume.is_low(0, false) {
            true => volume.floor(),
            false => volume.threshold + volume.reserve / 8,
        })
    }

    fn copy_fits(&self) -> bool {
        let copy = self.state.sizes().referenced();
        let needed = copy + backend::space_to_leave(copy, self.defrag_reserve());
        self.database_volume().is_none_or(|volume| volume.available >= needed)
    }

    /// Frees space until a copy of the database fits. Returns `false` if it does not, and the free
    /// space has been released in place instead.
    pub(crate) async fn make_room_for_copy(&self) -> Result<bool, Status> {
        if !self.guards_disk() {
            return Ok(true);
        }
        self.measure().await;
        if self.copy_fits() {
            return Ok(true);
        }
        let can_release = self.release_free_pages().await?.is_some();
        if self.database_volume().is_some_and(|volume| volume.has_wal) && self.state.has_leader() {
            self.trim_wal(|| !self.copy_fits()).await;
        }
        if self.copy_fits() || !can_release {
            return Ok(true);
        }
        self.repack().await?;
        // The apply thread lets go of the last step's pages before it serves this request.
        self.commit.committed_snapshot().await?;
        let released = self.release_free_pages().await?;
        if self.copy_fits() {
            return Ok(true);
        }
        tracing::warn!(
            "free-bytes" = released.unwrap_or(0),
            "the disk has no room for a copy of the database; released its free pages in place"
        );
        Ok(false)
    }

    /// Packs the records into full pages, for as long as the disk has room for a step.
    async fn repack(&self) -> Result<(), Status> {
        let mut next = Some(Revision::default());
        let reserve = self.defrag_reserve();
        while let Some(from) = next {
            let step =
                self.commit.commit_with(move |committer| committer.repack(from, reserve)).await?;
            next = step
                .inspect_err(|error| tracing::warn!(%error, "stopped repacking"))
                .ok()
                .flatten();
            self.context.sleep(STEP_PAUSE).await;
        }
        Ok(())
    }

    /// Returns the free pages to the file system, and their bytes; `None` if it cannot take them.
    async fn release_free_pages(&self) -> Result<Option<u64>, Status> {
        let release = |committer: &mut Committer| committer.release_free_pages().map(Ok);
        let released = self.commit.on_committer(release).await?;
        self.measure().await;
        Ok(released
            .inspect_err(|error| tracing::warn!(%error, "failed to release free pages"))
            .ok())
    }

    /// Releases the pages that compactions have freed, if they matter. That may avert the alarm.
    pub(crate) async fn release_compacted_pages(&self) {
        let free = self.state.sizes().committed().saturating_sub(self.state.sizes().referenced());
        let matters = |volume: Volume| volume.is_short() && free >= volume.reserve / 8;
        if self.database_volume().is_some_and(matters)
            && let Ok(Some(bytes)) = self.release_free_pages().await
        {
            tracing::info!(
                "free-bytes" = bytes,
                "released the database's free pages, because its disk is nearly full"
            );
        }
    }

    /// Measures after a defragmentation, so that its caller finds the new standing.
    pub(crate) async fn measure_after_defrag(&self) {
        if !self.guards_disk() {
            return;
        }
        for _ in 0..SETTLE_ROUNDS {
            self.measure().await;
            if self.space().standing() == Standing::Room {
                return;
            }
            self.context.sleep(SETTLE_PAUSE).await;
        }
    }
}
