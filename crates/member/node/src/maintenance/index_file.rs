//! The background task that replaces the index file when it is due.
//!
//! Invariant: it works for a bounded share of the time.

use std::sync::Arc;
use std::time::Duration;

use backend::index_file::Error;
use jobs::Job;

use super::MaintenanceService;
use crate::index_saver::IndexSaver;
use crate::pipeline::apply::Turn;

/// The time between two checks.
const INTERVAL: Duration = Duration::from_secs(1);
/// The pause after an attempt, as a multiple of its duration.
const PAUSE_FACTOR: u32 = 4;
/// The pause after a failure.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);

impl MaintenanceService {
    /// Keeps an index file while the database is large.
    pub(crate) async fn save_index(self, saver: Arc<IndexSaver>, job: Job) {
        loop {
            self.context.tick(INTERVAL).await;
            if let Some(error) = saver.file().take_error() {
                tracing::warn!(%error, "failed to update the index file; removed it");
                self.context.sleep(RETRY_INTERVAL).await;
            }

            if !saver.is_due() {
                job.succeeded();
                continue;
            }
            if !saver.is_store_large() {
                self.discard_index().await;
                continue;
            }

            let Ok(turn) = self.commit.take_turn().await else { return };
            let start = self.context.now();
            let result = self.replace_index(&saver, Arc::new(turn)).await;
            let took = self.context.now().since(start);
            if matches!(result, Err(Error::NoSpace)) {
                // The journal would keep growing, and the member has better uses for the space.
                self.discard_index().await;
            }
            if self.lifecycle.is_stopping() {
                return;
            }

            saver.conclude(&result);
            if result.is_ok() {
                job.succeeded();
            }
            let pause = match result {
                Ok(()) | Err(Error::Interrupted | Error::Cancelled) => took * PAUSE_FACTOR,
                Err(_) => RETRY_INTERVAL,
            };
            self.context.sleep(pause).await;
        }
    }

    async fn replace_index(&self, saver: &Arc<IndexSaver>, turn: Arc<Turn>) -> Result<(), Error> {
        let view = self.state.view();
        let reserve = self.disk.defrag_reserve();
        let saver = Arc::clone(saver);
        let writing = Arc::clone(&turn);
        let write = move || saver.write(view, reserve, &|| writing.is_cancelled());
        let mut draft = self.context.blocking(write).await.ok_or(Error::Cancelled)??;

        let state = self.committed_snapshot().await.map_err(|_| Error::Cancelled)?.state;
        let catch_up = move || draft.catch_up(&state).map(|()| draft);
        let draft = self.context.blocking(catch_up).await.ok_or(Error::Cancelled)??;

        // The lifecycle owns the queue in which the task waits.
        let lifecycle = Arc::downgrade(&self.lifecycle);
        let attached = self.commit.on_committer(move |committer| {
            // A failed member has removed its file on purpose, and a stop reuses the draft's path.
            let is_late = lifecycle.upgrade().is_none_or(|lifecycle| lifecycle.is_stopping());
            Ok(Ok(if is_late { Err(Error::Cancelled) } else { committer.attach_index(draft) }))
        });
        attached.await.map_err(|_| Error::Cancelled)??
    }

    async fn discard_index(&self) {
        let discarded = self.commit.on_committer(|committer| {
            committer.discard_index();
            Ok(Ok(()))
        });
        // It fails only if the member is stopping.
        let _ = discarded.await;
    }
}
