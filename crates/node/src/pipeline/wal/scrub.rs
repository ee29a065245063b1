//! Checks the WAL's segments for corruption in the background.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use wal::CheckJob;

use super::writer::WalTask;
use crate::pipeline::{Lifecycle, Queues};
use crate::runtime::blocking;
use crate::state::Context;

/// The pause between two segments.
const SEGMENT_PAUSE: Duration = Duration::from_secs(2);

/// Runs at most one check of the WAL at a time.
pub(crate) struct WalScrub {
    context: Arc<Context>,
    queues: Arc<Queues>,
    lifecycle: Arc<Lifecycle>,
    is_running: AtomicBool,
}

impl WalScrub {
    pub(crate) fn new(
        context: &Arc<Context>,
        queues: &Arc<Queues>,
        lifecycle: &Arc<Lifecycle>,
    ) -> Self {
        Self {
            context: Arc::clone(context),
            queues: Arc::clone(queues),
            lifecycle: Arc::clone(lifecycle),
            is_running: AtomicBool::new(false),
        }
    }

    /// Starts a check. With many segments the previous one may still be running; then this does
    /// nothing.
    pub(crate) fn request(&self) {
        if !self.is_running.swap(true, Ordering::Relaxed) {
            self.queues.wal().push(WalTask::Check);
        }
    }

    /// Runs the jobs that the WAL thread created, and reports corrupt segments back to it.
    pub(super) async fn check(self: Arc<Self>, jobs: Vec<CheckJob>) {
        for job in jobs {
            let segment = job.name();
            let checked = blocking(self.context.tasks(), move || job.run()).await;
            if let Some(Err(error)) = checked {
                self.queues.wal().push(WalTask::Corrupt(segment, error));
            }
            tokio::select! {
                biased;
                () = self.lifecycle.stopped() => return,
                () = self.context.sleep(SEGMENT_PAUSE) => {}
            }
        }
        self.is_running.store(false, Ordering::Relaxed);
    }
}
