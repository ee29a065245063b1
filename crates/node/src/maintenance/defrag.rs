//! Defragmentation while the member serves: the copy is made beside the file, and what is written
//! meanwhile is brought over there, too; the commit thread only swaps.

use std::sync::Arc;

use backend::{Committer, Defrag, DefragProgress, Done, Error as BackendError};
use proto::error::{Code, Error as Known, Status};
use tokio::sync::oneshot;

use crate::commit::{Finished, Task};
use crate::handle::Node;
use crate::runtime::blocking;

/// How often a copy is begun again because a compaction got ahead of it.
const ATTEMPTS: usize = 5;
/// How often a copy is brought to the present state before the swap, where so much is written that it
/// never lacks little.
const ROUNDS: usize = 10;

impl Node {
    /// Rewrites the database without its holes; one caller after another. Once begun it goes on to its
    /// end, even if the caller leaves: the next one would else meet the copy of this one.
    ///
    /// # Errors
    /// With the reason, when the copy cannot be made: the database is as before. If that is damaged,
    /// the member ends.
    pub async fn defragment(&self) -> Result<(), Status> {
        let turn = Arc::clone(&self.0.defragmenting).lock_owned().await;
        let (sender, receiver) = oneshot::channel();
        let node = self.clone();
        self.tasks().spawn(Box::pin(async move {
            let start = node.now();
            let under_way = node.metrics().storage.defragmentation();
            let done = node.rewrite().await;
            match &done {
                Ok(()) => under_way.done(node.now().since(start)),
                Err(status) if node.view().read.committed().is_damaged() => {
                    node.fail(format!("read the database: {}", status.message));
                }
                Err(_) => {}
            }
            drop(turn);
            // Whoever asked may be gone.
            let _ = sender.send(done);
        }));
        receiver.await.map_err(|_| Known::Stopped)??;
        // Status and quota go by the applying side, which hears of the new file before this is given.
        self.ticket().await.map(drop)
    }

    async fn rewrite(&self) -> Result<(), Status> {
        for _ in 0..ATTEMPTS {
            let finished = match self.copy().await? {
                Ok(defrag) => self.swap(|committer| committer.finish_defrag(defrag)).await?,
                Err(error) => Err(error),
            };
            match finished {
                Ok(()) => return Ok(()),
                // Records were deleted meanwhile: the copy has what the file has not.
                Err(BackendError::Stale) => env::mark!("defragmentation: the copy is stale"),
                Err(error) => return Err(failed(&error)),
            }
        }
        // On the commit thread no compaction comes between: commits wait for the copy instead.
        let rewritten = self.swap(|committer| {
            let mut defrag = committer.start_defrag()?;
            while defrag.step()? == DefragProgress::More {}
            committer.finish_defrag(defrag)
        });
        rewritten.await?.map_err(|error| failed(&error))
    }

    /// Makes a copy that lacks little of the present state: commits wait while the rest is brought over.
    async fn copy(&self) -> Result<Result<Defrag, BackendError>, Status> {
        let started = self.on_committer(|committer| committer.start_defrag().map(Ok)).await?;
        let copying = move || {
            let mut defrag = started?;
            while defrag.step()? == DefragProgress::More {}
            Ok(defrag)
        };
        let mut copied = self.beside(copying).await?;
        for _ in 0..ROUNDS {
            let Ok(mut defrag) = copied else { break };
            let state = self.on_committer(|committer| Ok(Ok(committer.state().clone()))).await?;
            let following = move || {
                let transactions = defrag.catch_up(&state?)?;
                Ok((defrag, transactions))
            };
            match self.beside(following).await? {
                Ok((defrag, 0..=1)) => return Ok(Ok(defrag)),
                followed => copied = followed.map(|(defrag, _)| defrag),
            }
        }
        Ok(copied)
    }

    /// Runs a function beside the commits.
    async fn beside<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, BackendError> + Send + 'static,
    ) -> Result<Result<T, BackendError>, Status> {
        blocking(self.tasks(), work).await.ok_or_else(|| Known::Stopped.into())
    }

    /// What the commit thread tells; once it has failed instead, the reason is known when this returns.
    async fn told<T>(&self, told: oneshot::Receiver<T>) -> Result<T, Status> {
        match told.await {
            Ok(told) => Ok(told),
            Err(_) => {
                self.stopped().await;
                Err(Known::Stopped.into())
            }
        }
    }

    /// Runs a function on the commit thread that leaves the file as it is.
    async fn on_committer<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Committer) -> Result<Result<T, BackendError>, BackendError>
        + Send
        + 'static,
    ) -> Result<Result<T, BackendError>, Status> {
        let (sender, receiver) = oneshot::channel();
        self.0.commit.complete(Task::Maintain(Box::new(move |committer, _| {
            let result = match work(committer) {
                Err(error @ (BackendError::Defrag(_) | BackendError::Stale)) => Err(error),
                other => other?,
            };
            // Whoever asked may be gone.
            let _ = sender.send(result);
            Ok(Finished::Nothing)
        })));
        self.told(receiver).await
    }

    /// Runs a function on the commit thread that puts another file in the place of the file.
    async fn swap(
        &self,
        work: impl FnOnce(&mut Committer) -> Result<Done, BackendError> + Send + 'static,
    ) -> Result<Result<(), BackendError>, Status> {
        let (sender, receiver) = oneshot::channel();
        self.0.commit.complete(Task::Maintain(Box::new(move |committer, _| {
            let (result, finished) = match work(committer) {
                Ok(done) => (Ok(()), Finished::Committed(done)),
                Err(error @ (BackendError::Defrag(_) | BackendError::Stale)) => {
                    (Err(error), Finished::Nothing)
                }
                Err(error) => return Err(error),
            };
            // Whoever asked may be gone.
            let _ = sender.send(result);
            Ok(finished)
        })));
        self.told(receiver).await
    }
}

fn failed(error: &BackendError) -> Status {
    Status::new(Code::Unknown, error.to_string())
}
