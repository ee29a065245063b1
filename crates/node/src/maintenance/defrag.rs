//! Online defragmentation. The copy is built next to the database and catches up with concurrent
//! writes; the commit thread only swaps the files. Without room for a copy, the free pages are
//! released in place.

use std::sync::Arc;

use backend::{Committer, Defrag, DefragProgress, Done, Error as BackendError};
use proto::error::{Code, Error as EtcdError, Status};
use proto::oxetcd::v1::event::Kind as EventKind;
use tokio::sync::{oneshot, watch};

use super::MaintenanceService;

/// How many copies are attempted when compactions keep making them stale.
const ATTEMPTS: usize = 5;
/// The most catch-up rounds before the swap, for write loads that the copy cannot catch up with.
const ROUNDS: usize = 10;

impl MaintenanceService {
    /// True during a defragmentation, if the gate `StopGRPCServiceOnDefrag` is on.
    #[must_use]
    pub fn reported_defrag(&self) -> watch::Receiver<bool> {
        self.reported_defrag.subscribe()
    }

    /// Rewrites the database without its free pages. Concurrent calls run one at a time. Once
    /// started, a defragmentation finishes even if the caller leaves, or the next one would find
    /// its partial copy.
    ///
    /// # Errors
    /// If the copy cannot be made; the database is then unchanged. A corrupt database also fails
    /// the member.
    pub async fn defragment(&self) -> Result<(), Status> {
        self.run_defrag(self.context.settings().gates.stop_grpc_on_defrag).await
    }

    /// Defragments. If `is_reported`, the gRPC health service reports `NOT_SERVING` meanwhile.
    pub(super) async fn run_defrag(&self, is_reported: bool) -> Result<(), Status> {
        let guard = Arc::clone(&self.defragmenting).lock_owned().await;
        let (sender, receiver) = oneshot::channel();
        let service = self.clone();
        self.context.tasks().spawn(Box::pin(async move {
            let start = service.context.now();
            let size = service.sizes().reported();
            let in_flight = service.context.metrics().storage.defragmentation();
            service.report_defrag(is_reported);
            let logged_start = service.log_defrag_start();
            let done =
                service.defrag_job.attempt(Box::pin(service.rewrite())).await.unwrap_or_else(
                    |panic| {
                        let message = format!("the defragmentation panicked: {}", panic.message);
                        Err(Status::new(Code::Internal, message))
                    },
                );
            service.report_defrag(false);
            match &done {
                Ok(()) => in_flight.done(service.context.now().since(start)),
                Err(status) if service.state.view().read.committed().is_damaged() => {
                    service.lifecycle.fail(format!("read the database: {}", status.message));
                }
                Err(_) => {}
            }
            // Status and quota use the apply thread's sizes. It learns of the new file before it
            // serves this request.
            let done = match done {
                Ok(()) => service.committed_snapshot().await.map(drop),
                failed => failed,
            };
            service.disk.measure_after_defrag().await;
            if done.is_ok() {
                service.log_defrag_success(&logged_start);
            }
            service.record_event(size, &done);
            drop(guard);
            // The caller may have left.
            let _ = sender.send(done);
        }));
        receiver.await.map_err(|_| EtcdError::Stopped)?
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

    async fn rewrite(&self) -> Result<(), Status> {
        if !self.disk.make_room_for_copy().await? {
            let text = "no room for a copy of the database; released its free pages in place";
            self.state.events().record(self.context.clock(), EventKind::Defragmentation, text);
            return Ok(());
        }
        // Buffered writes would leave free pages in the new file.
        self.committed_snapshot().await?;
        let reserve = self.disk.defrag_reserve();
        for _ in 0..ATTEMPTS {
            let finished = match self.copy(reserve).await? {
                Ok(defrag) => self.swap(|committer| committer.finish_defrag(defrag)).await?,
                Err(error) => Err(error),
            };
            match finished {
                Ok(()) => return Ok(()),
                // A compaction deleted records that the copy still has.
                Err(BackendError::Stale) => env::cover!("defragmentation: the copy is stale"),
                Err(error) => return Err(failed(&error)),
            }
        }
        // No compaction can interleave on the commit thread. Commits wait for the whole copy
        // instead.
        let rewritten = self.swap(move |committer| {
            let mut defrag = committer.start_defrag()?.leaving(reserve);
            while defrag.step()? == DefragProgress::More {}
            committer.finish_defrag(defrag)
        });
        rewritten.await?.map_err(|error| failed(&error))
    }

    /// Builds a copy that is nearly up to date, because commits wait while the remainder is copied.
    async fn copy(&self, reserve: u64) -> Result<Result<Defrag, BackendError>, Status> {
        let started =
            self.commit.on_committer(|committer| committer.start_defrag().map(Ok)).await?;
        let clock = self.context.shared_clock();
        let copying = move || {
            let mut defrag = started?.leaving(reserve).timed_by(clock);
            while defrag.step()? == DefragProgress::More {}
            Ok(defrag)
        };
        let mut copied = self.off_thread(copying).await?;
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

    /// Runs `work`, which replaces the database file, on the commit thread.
    async fn swap(
        &self,
        work: impl FnOnce(&mut Committer) -> Result<Done, BackendError> + Send + 'static,
    ) -> Result<Result<(), BackendError>, Status> {
        self.commit.commit_with(|committer| Ok((work(committer)?, ()))).await
    }
}

fn failed(error: &BackendError) -> Status {
    Status::new(Code::Unknown, error.to_string())
}
