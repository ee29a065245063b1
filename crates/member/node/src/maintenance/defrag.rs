//! Online defragmentation. The copy is built next to the database and catches up with concurrent
//! writes; the commit thread only swaps the files. Without room for a copy, the free pages are
//! released in place.

use std::sync::Arc;
use std::time::Duration;

use backend::{Defrag, DefragProgress, Error as BackendError};
use proto::error::{Code, Error as EtcdError, Status};
use proto::oxetcd::v1::event::Kind as EventKind;
use tokio::sync::{oneshot, watch};

use super::MaintenanceService;
use crate::pipeline::apply::Turn;

/// The most catch-up rounds before the swap, for write loads that the copy cannot catch up with.
const ROUNDS: usize = 10;

impl MaintenanceService {
    /// True during a defragmentation, if the gate `StopGRPCServiceOnDefrag` is on.
    #[must_use]
    pub fn reported_defrag(&self) -> watch::Receiver<bool> {
        self.reported_defrag.subscribe()
    }

    /// Rewrites the database without its free pages, after the compactions that are scheduled.
    /// Concurrent calls run one at a time. Once started, a defragmentation finishes even if the
    /// caller leaves, or the next one would find its partial copy.
    ///
    /// # Errors
    /// If the copy cannot be made; the database is then unchanged. A corrupt database also fails
    /// the member.
    pub async fn defragment(&self) -> Result<(), Status> {
        self.run_defrag(self.context.settings().gates.stop_grpc_on_defrag).await.map(drop)
    }

    /// Defragments. If `is_reported`, the gRPC health service reports `NOT_SERVING` meanwhile.
    /// Returns the duration, without the wait for earlier jobs.
    pub(super) async fn run_defrag(&self, is_reported: bool) -> Result<Duration, Status> {
        let guard = Arc::clone(&self.defragmenting).lock_owned().await;

        let (sender, receiver) = oneshot::channel();
        let service = self.clone();
        self.context.tasks().spawn(Box::pin(async move {
            let done = service.defrag_in_turn(is_reported).await;
            // The task holds the lock, so that a caller that leaves does not release it.
            drop(guard);
            // The caller may have left.
            let _ = sender.send(done);
        }));
        receiver.await.map_err(|_| EtcdError::Stopped)?
    }

    async fn defrag_in_turn(&self, is_reported: bool) -> Result<Duration, Status> {
        let turn = self.commit.take_turn().await?;
        let start = self.context.now();
        let size = self.sizes().reported();
        let in_flight = self.context.metrics().storage.defragmentation();

        self.report_defrag(is_reported);
        let logged_start = self.log_defrag_start();
        let attempt = self.defrag_job.attempt(Box::pin(self.rewrite(turn))).await;
        let done = attempt.unwrap_or_else(|panic| {
            let message = format!("the defragmentation panicked: {}", panic.message);
            Err(Status::new(Code::Internal, message))
        });
        self.report_defrag(false);

        let took = self.context.now().since(start);
        match &done {
            Ok(()) => in_flight.done(took),
            Err(status) if self.state.view().read.committed().is_damaged() => {
                self.lifecycle.fail(format!("read the database: {}", status.message));
            }
            Err(_) => {}
        }
        self.disk.measure_after_defrag().await;
        if done.is_ok() {
            self.log_defrag_success(&logged_start);
        }
        self.record_event(size, &done);
        done.map(|()| took)
    }

    fn record_event(&self, size_before: u64, result: &Result<(), Status>) {
        let before = display::size(size_before);
        let after = display::size(self.sizes().committed());
        let text = match result {
            Ok(()) => format!("defragmented the database from {before} to {after}"),
            Err(status) => format!("failed to defragment the database: {}", status.message),
        };
        self.state.events().record(self.context.clock(), EventKind::Defragmentation, &text);
    }

    /// Rewrites the database, or the received one that replaces it meanwhile.
    async fn rewrite(&self, turn: Turn) -> Result<(), Status> {
        let mut result = self.rewrite_file(turn).await?;
        if matches!(result, Err(BackendError::Stale)) {
            let turn = self.commit.take_turn().await?;
            tracing::info!("restarting the defragmentation, because the database was replaced");
            result = self.rewrite_file(turn).await?;
        }
        result.map_err(|error| failed(&error))
    }

    /// One attempt. The outer error, as in the steps below, comes from outside the copy: the member
    /// is stopping, or making room has failed.
    async fn rewrite_file(&self, turn: Turn) -> Result<Result<(), BackendError>, Status> {
        let Some(turn) = self.disk.make_room_for_copy(turn).await? else {
            let text = "no room for a copy of the database; released its free pages in place";
            self.state.events().record(self.context.clock(), EventKind::Defragmentation, text);
            return Ok(Ok(()));
        };
        let turn = Arc::new(turn);

        // Buffered writes would leave free pages in the new file.
        self.committed_snapshot().await?;
        let swapped = match self.copy(Arc::clone(&turn)).await? {
            Ok(defrag) => self.swap(defrag).await?,
            Err(error) => Err(error),
        };

        // Status, the quota and the next job use the apply thread's view. It learns of the new file
        // before it serves this request.
        if swapped.is_ok() {
            self.committed_snapshot().await?;
        }
        Ok(swapped)
    }

    /// Builds a copy that is nearly up to date, because commits wait while the remainder is copied.
    async fn copy(&self, turn: Arc<Turn>) -> Result<Result<Defrag, BackendError>, Status> {
        let reserve = self.disk.defrag_reserve();
        let started =
            self.commit.on_committer(|committer| committer.start_defrag().map(Ok)).await?;

        let clock = self.context.shared_clock();
        let copying = move || {
            let mut defrag = started?.leaving(reserve).timed_by(clock);
            while !turn.is_cancelled() {
                if defrag.step()? == DefragProgress::Copied {
                    return Ok(defrag);
                }
            }
            Err(BackendError::Stale)
        };
        let mut copied = self.off_thread(copying).await?;

        // Each round copies the commits made during the one before. A round that finds at most one
        // is the last.
        for _ in 0..ROUNDS {
            let Ok(mut defrag) = copied else { break };
            let state =
                self.commit.on_committer(|committer| Ok(Ok(committer.state().clone()))).await?;
            let following = move || {
                let transactions = defrag.catch_up(&state?)?;
                Ok((defrag, transactions))
            };
            match self.off_thread(following).await? {
                Ok((defrag, 0..=1)) => return Ok(Ok(defrag)),
                followed => copied = followed.map(|(defrag, _)| defrag),
            }
        }
        Ok(copied)
    }

    /// Runs `work` on a blocking thread, concurrently with commits.
    async fn off_thread<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, BackendError> + Send + 'static,
    ) -> Result<Result<T, BackendError>, Status> {
        self.context.blocking(work).await.ok_or_else(|| EtcdError::Stopped.into())
    }

    /// Replaces the database file with the copy, on the commit thread.
    async fn swap(&self, defrag: Defrag) -> Result<Result<(), BackendError>, Status> {
        self.commit.commit_with(|committer| Ok((committer.finish_defrag(defrag)?, ()))).await
    }
}

fn failed(error: &BackendError) -> Status {
    let message = match error {
        BackendError::Stale => {
            "the leader's database replaced the one that was being defragmented".to_owned()
        }
        error => error.to_string(),
    };
    Status::new(Code::Unknown, message)
}
