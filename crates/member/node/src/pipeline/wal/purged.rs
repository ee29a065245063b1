//! Frees purged segments in small steps. On a file system that discards freed blocks, closing a
//! whole segment would delay the WAL's syncs by tens of milliseconds.
//!
//! Invariants: a segment is truncated only if its removal is durable and it has no other reader; on
//! a nearly full disk, all are freed at once.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use env::File;
use types::locked;

use crate::state::Context;

const STEP_BYTES: u64 = 4 << 20;
/// The least pause after a step. A slower step is followed by a pause of its own duration.
const PAUSE_MIN: Duration = Duration::from_millis(2);
/// The least free space for freeing in steps. The disk guard starts to act below 384 MiB.
const AVAILABLE_BYTES_MIN: u64 = 512 << 20;

/// The segments of one purge, which are removed but still open.
pub(super) struct Purged {
    directory: PathBuf,
    /// Those that are still whole.
    segments: Mutex<Vec<Arc<dyn File>>>,
}

impl Purged {
    pub(super) fn new(directory: &Path, segments: Vec<Arc<dyn File>>) -> Arc<Self> {
        Arc::new(Self { directory: directory.to_owned(), segments: Mutex::new(segments) })
    }

    /// Frees the segments that are still whole. Blocks.
    pub(super) fn free_at_once(&self) {
        let segments = std::mem::take(&mut *locked(&self.segments));
        // Closing the files frees their blocks. That is slow, so it happens outside the lock.
        drop(segments);
    }

    /// Frees one segment after the other. What remains of the `previous` purge is freed at once, so
    /// a slow disk builds up no backlog.
    pub(super) async fn free(self: Arc<Self>, previous: Option<Arc<Self>>, context: Arc<Context>) {
        if let Some(previous) = previous {
            context.blocking(move || previous.free_at_once()).await;
        }

        let mut current = None;
        loop {
            let start = context.now();
            let purged = Arc::clone(&self);
            let member = Arc::clone(&context);
            let step = move || {
                purged.step(current, member.disk()).unwrap_or_else(|error| {
                    tracing::warn!(%error, "failed to free the purged WAL segments in steps");
                    purged.free_at_once();
                    None
                })
            };
            current = context.blocking(step).await.flatten();

            if current.is_none() && locked(&self.segments).is_empty() {
                return;
            }
            context.sleep(context.now().since(start).max(PAUSE_MIN)).await;
        }
    }

    /// Shortens the `current` segment, or else takes the next. Returns the one to shorten next.
    /// Blocks.
    fn step(
        &self,
        current: Option<Arc<dyn File>>,
        disk: &dyn env::Disk,
    ) -> io::Result<Option<Arc<dyn File>>> {
        if disk.available(&self.directory)? < AVAILABLE_BYTES_MIN {
            self.free_at_once();
            return Ok(None);
        }

        let Some(segment) = current else {
            let next = locked(&self.segments).pop();
            let next = next.filter(|segment| segment.is_unreachable());
            if next.is_some() {
                // Otherwise a power loss could bring back the name of a truncated segment.
                disk.sync_dir(&self.directory)?;
            }
            return Ok(next);
        };

        let len = segment.len()?.saturating_sub(STEP_BYTES);
        segment.set_len(len)?;
        // Otherwise the file system would free the blocks of many steps in one journal commit.
        segment.sync_all()?;
        Ok((len > 0).then_some(segment))
    }
}
