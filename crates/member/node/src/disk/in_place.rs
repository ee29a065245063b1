//! Makes room for a defragmentation's copy, and does without the copy if it still does not fit.
//!
//! A reader of an old view, such as a snapshot download, holds the pages that were freed since.
//! They are released when it has finished. Repacking waits for it, or would take space instead of
//! freeing it.

use std::time::Duration;

use backend::{Committer, HELD_BYTES_MIN};
use fitness::Volume;
use proto::error::{Code, Status};
use types::{Revision, locked};

use super::{DiskGuard, is_nearly_full};
use crate::pipeline::apply::Turn;
use crate::state::Standing;

/// The pause between two steps of repacking, in which readers let go of the previous pages.
const STEP_PAUSE: Duration = Duration::from_millis(2);
/// How long repacking waits for readers before it gives up its turn. Ordinary reads finish sooner.
const READER_WAIT_IN_TURN: Duration = Duration::from_millis(200);
/// How long repacking then waits without a turn. An unread response is aborted within this time.
const READER_TIMEOUT: Duration = Duration::from_secs(70);
/// The longest pause between two checks of the held pages.
const READER_POLL_MAX: Duration = Duration::from_millis(500);
/// The most measurements that wait for a replaced file, which is freed after its last reader.
const SETTLE_ROUNDS: usize = 10;
const SETTLE_PAUSE: Duration = Duration::from_millis(100);

impl DiskGuard {
    fn database_volume(&self) -> Option<Volume> {
        locked(&self.shared.volumes).first().copied()
    }

    /// The disk space that a defragmentation must leave: it must neither cause the alarm nor, if
    /// the disk is already nearly full, a failed write.
    pub(crate) fn defrag_reserve(&self) -> u64 {
        let Some(volume) = self.database_volume() else { return 0 };
        if is_nearly_full(&volume) { volume.floor() } else { volume.threshold + volume.reserve / 8 }
    }

    /// The free space that a defragmentation's copy needs.
    pub(super) fn copy_bytes(&self) -> u64 {
        let copy = self.state.sizes().referenced();
        copy + backend::space_to_leave(copy, self.defrag_reserve())
    }

    fn copy_fits(&self) -> bool {
        let needed = self.copy_bytes();
        self.database_volume().is_none_or(|volume| volume.available >= needed)
    }

    /// Frees space until a copy of the database fits, and returns the turn for the copy. Returns
    /// `None` if it does not fit, and the free space has been released in place instead.
    pub(crate) async fn make_room_for_copy(&self, mut turn: Turn) -> Result<Option<Turn>, Status> {
        if !self.guards_disk() {
            return Ok(Some(turn));
        }
        self.measure().await;
        if self.copy_fits() {
            return Ok(Some(turn));
        }

        let can_release = self.release_free_pages().await?.is_some();
        if self.database_volume().is_some_and(|volume| volume.has_wal) && self.state.has_leader() {
            // A trim waits for the followers and the backup, which a compaction must not.
            drop(turn);
            self.trim_wal(|| !self.copy_fits()).await;
            turn = self.commit.take_turn().await?;
        }
        if self.copy_fits() || !can_release {
            return Ok(Some(turn));
        }

        let turn = self.repack(turn).await?;
        // The apply thread lets go of the last step's pages before it serves this request.
        self.commit.committed_snapshot().await?;
        let released = self.release_free_pages().await?;
        if self.copy_fits() {
            return Ok(Some(turn));
        }
        tracing::warn!(
            "free-bytes" = released.unwrap_or(0),
            "the disk has no room for a copy of the database; released its free pages in place"
        );
        Ok(None)
    }

    /// Packs the records into full pages, for as long as the disk has room for a step.
    async fn repack(&self, mut turn: Turn) -> Result<Turn, Status> {
        let mut next = Some(Revision::default());
        let reserve = self.defrag_reserve();
        while let Some(from) = next {
            // A received database has replaced the file, so repacking starts over. After a stop,
            // the request for the turn fails.
            if turn.is_cancelled() {
                // The next turn is granted only once this one has finished.
                drop(turn);
                turn = self.commit.take_turn().await?;
                next = Some(Revision::default());
                continue;
            }
            turn = self.outwait_readers(turn).await?;

            let step =
                self.commit.commit_with(move |committer| committer.repack(from, reserve)).await?;
            next = match step {
                Ok(next) => next,
                Err(error) => {
                    tracing::warn!(%error, "stopped repacking");
                    None
                }
            };
            self.context.sleep(STEP_PAUSE).await;
        }
        Ok(turn)
    }

    /// Waits until readers hold few pages. Other jobs get their turns during a long wait.
    async fn outwait_readers(&self, turn: Turn) -> Result<Turn, Status> {
        if self.readers_finish_within(READER_WAIT_IN_TURN).await? {
            return Ok(turn);
        }

        // The wait can be long, and must not hold up a compaction.
        drop(turn);

        let cause = "the disk has no room for a copy of the database, and a snapshot or response \
                     that is still being sent holds its freed pages";
        tracing::info!("paused the defragmentation, because {cause}");
        if !self.readers_finish_within(READER_TIMEOUT).await? {
            self.shared.release_due.notify_one();
            let message = format!("{cause}; defragment again when it has finished");
            return Err(Status::new(Code::Aborted, message));
        }
        self.commit.take_turn().await
    }

    async fn readers_finish_within(&self, timeout: Duration) -> Result<bool, Status> {
        let start = self.context.now();
        while self.readers_hold_pages().await? {
            let waited = self.context.now().since(start);
            if waited >= timeout {
                return Ok(false);
            }
            self.context.sleep(waited.clamp(STEP_PAUSE, READER_POLL_MAX)).await;
        }
        Ok(true)
    }

    /// Whether readers of old views hold enough pages to matter.
    async fn readers_hold_pages(&self) -> Result<bool, Status> {
        let held = self.commit.on_committer(|committer| committer.held_bytes().map(Ok)).await?;
        let reserve = self.database_volume().map_or(0, |volume| volume.reserve);
        Ok(held.is_ok_and(|bytes| bytes >= HELD_BYTES_MIN.max(reserve / 8)))
    }

    /// Repeats each release that had to leave held pages, once their readers have finished.
    pub(crate) async fn release_held_pages_when_due(self) {
        loop {
            self.shared.release_due.notified().await;
            self.context.sleep(READER_POLL_MAX).await;
            if self.readers_finish_within(Duration::MAX).await.is_ok()
                && let Ok(Some(bytes)) = self.release_free_pages().await
            {
                tracing::info!("free-bytes" = bytes, "released the pages that a reader had held");
            }
        }
    }

    /// Returns the free pages to the file system, and their bytes; `None` if it cannot take them.
    async fn release_free_pages(&self) -> Result<Option<u64>, Status> {
        let release = |committer: &mut Committer| committer.release_free_pages().map(Ok);
        let is_partial = self.readers_hold_pages().await?;
        let released = self.commit.on_committer(release).await?;
        if is_partial && released.is_ok() {
            self.shared.release_due.notify_one();
        }

        self.measure().await;
        if let Err(error) = &released {
            tracing::warn!(%error, "failed to release free pages");
        }
        Ok(released.ok())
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
