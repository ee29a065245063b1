//! Checks the WAL's segments for corruption in the background.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use jobs::{Job, JobSpec};
use wal::CheckJob;

use super::writer::WalTask;
use crate::pipeline::{Lifecycle, Queues};
use crate::state::Context;

/// The pause between two segments.
const SEGMENT_PAUSE: Duration = Duration::from_secs(2);

/// Runs at most one check of the WAL at a time.
pub(crate) struct WalScrub {
    context: Arc<Context>,
    queues: Arc<Queues>,
    lifecycle: Arc<Lifecycle>,
    is_running: AtomicBool,
    job: Job,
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
            job: context.jobs().get(JobSpec::periodic("wal-scrub")),
        }
    }

    /// Starts a check. With many segments the previous one may still be running; then this does
    /// nothing.
    pub(crate) fn request(&self) {
        let was_running = self.is_running.swap(true, Ordering::Relaxed);
        if !was_running {
            self.queues.wal().push(WalTask::Check);
        }
    }

    /// Runs the jobs that the WAL thread created, and reports corrupt segments back to it.
    /// After a panic it checks the other segments, and the next pass tries that segment again.
    pub(super) async fn check(self: Arc<Self>, checks: Vec<CheckJob>) {
        let mut is_complete = true;
        for check in checks {
            let segment = check.name();
            let mut pause = SEGMENT_PAUSE;
            match self.job.attempt(self.context.blocking(move || check.run())).await {
                Ok(Some(Ok(_))) => {}
                Ok(Some(Err(error))) => self.queues.wal().push(WalTask::Corrupt(segment, error)),
                Ok(None) => return,
                Err(panic) => {
                    is_complete = false;
                    pause = pause.max(panic.pause);
                }
            }

            tokio::select! {
                biased;
                () = self.lifecycle.stopped() => return,
                () = self.context.sleep(pause) => {}
            }
        }

        if is_complete {
            self.job.succeeded();
        }
        self.is_running.store(false, Ordering::Relaxed);
    }
}
