//! How background tasks run work on the commit thread, and wait for its commits.

use std::sync::Arc;

use backend::{CommittedSnapshot, Committer, Done, Error as BackendError};
use bytes::Bytes;
use proto::error::{Error as EtcdError, Status};
use tokio::sync::oneshot;

use super::{CommitTask, Finished};
use crate::pipeline::apply::{ApplyEvent, Turn};
use crate::pipeline::{Lifecycle, Owners, Queues};

/// Sends work to the commit thread. A `Status` means that the member is stopping.
#[derive(Clone)]
pub(crate) struct CommitClient {
    queues: Arc<Queues>,
    lifecycle: Arc<Lifecycle>,
}

impl CommitClient {
    pub(crate) fn new(owners: &Owners) -> Self {
        Self { queues: Arc::clone(&owners.queues), lifecycle: Arc::clone(&owners.lifecycle) }
    }

    /// Waits for the compactions that are scheduled and the turns that were requested earlier.
    pub(crate) async fn take_turn(&self) -> Result<Turn, Status> {
        let (sender, receiver) = oneshot::channel();
        self.queues.apply().push(ApplyEvent::TurnRequested(sender));
        tokio::select! {
            biased;
            () = self.lifecycle.stopped() => Err(EtcdError::Stopped.into()),
            turn = receiver => turn.map_err(|_| EtcdError::Stopped.into()),
        }
    }

    /// A committed snapshot of the database that includes everything applied so far.
    pub(crate) async fn committed_snapshot(&self) -> Result<CommittedSnapshot, Status> {
        Ok(self.committed_snapshot_with_data().await?.0)
    }

    /// Like [`committed_snapshot`](Self::committed_snapshot), with the data of a raft snapshot.
    pub(crate) async fn committed_snapshot_with_data(
        &self,
    ) -> Result<(CommittedSnapshot, Bytes), Status> {
        let (sender, receiver) = oneshot::channel();
        self.queues.apply().push(ApplyEvent::CommittedSnapshot(sender));
        receiver.await.map_err(|_| EtcdError::Stopped.into())
    }

    /// Runs `work`, which must not commit, on the commit thread. Its inner error goes to the
    /// caller. Its outer error fails the member, except for `Defrag` and `Stale`, which go to the
    /// caller too.
    pub(crate) async fn on_committer<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Committer) -> Result<Result<T, BackendError>, BackendError>
        + Send
        + 'static,
    ) -> Result<Result<T, BackendError>, Status> {
        let (sender, receiver) = oneshot::channel();
        self.queues.commit().push(CommitTask::Maintain(Box::new(move |committer, _| {
            let result = match work(committer) {
                Err(error @ (BackendError::Defrag(_) | BackendError::Stale)) => Err(error),
                other => other?,
            };
            // The caller may have left.
            let _ = sender.send(result);
            Ok(Finished::Nothing)
        })));
        self.receive(receiver).await
    }

    /// Runs `work`, which yields a new committed state, on the commit thread.
    pub(crate) async fn commit_with<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Committer) -> Result<(Done, T), BackendError> + Send + 'static,
    ) -> Result<Result<T, BackendError>, Status> {
        let (sender, receiver) = oneshot::channel();
        self.queues.commit().push(CommitTask::Maintain(Box::new(move |committer, _| {
            let (result, finished) = match work(committer) {
                Ok((done, value)) => (Ok(value), Finished::Committed(done)),
                Err(error @ (BackendError::Defrag(_) | BackendError::Stale)) => {
                    (Err(error), Finished::Nothing)
                }
                Err(error) => return Err(error),
            };
            // The caller may have left.
            let _ = sender.send(result);
            Ok(finished)
        })));
        self.receive(receiver).await
    }

    /// Waits for a result from the commit thread. If that thread has failed, the failure is
    /// recorded before this returns.
    async fn receive<T>(&self, receiver: oneshot::Receiver<T>) -> Result<T, Status> {
        match receiver.await {
            Ok(result) => Ok(result),
            Err(_) => {
                self.lifecycle.stopped().await;
                Err(EtcdError::Stopped.into())
            }
        }
    }
}
