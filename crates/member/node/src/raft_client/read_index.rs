//! Linearizable reads, and waiting for apply.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use proto::error::{Error as EtcdError, Status};
use telemetry::OnAbandon;
use tokio::sync::oneshot;
use types::{Index, MemberId, Term};

use super::RaftClient;
use crate::pipeline::raft::RaftEvent;

/// How long a lease request waits for committed entries to be applied (etcd's `applyTimeout`).
pub(crate) const APPLY_TIMEOUT: Duration = Duration::from_secs(1);

impl RaftClient {
    /// Waits until a read from the current view is linearizable.
    ///
    /// # Errors
    /// On timeout, or if the member is stopping.
    pub(crate) async fn linearize(&self) -> Result<(), Status> {
        if self.is_view_linearizable() {
            return Ok(());
        }
        let applied = async {
            let index = self.read_index().await?;
            Ok(self.state.wait_applied(index).await?)
        };
        self.confirm(applied).await
    }

    /// True on a sole voter that has applied everything committed, whose reads need not wait.
    pub(crate) fn is_view_linearizable(&self) -> bool {
        self.local_read_index().is_some_and(|index| self.state.applied() >= index)
    }

    /// Like [`is_view_linearizable`](Self::is_view_linearizable) on a leader of several voters, for
    /// a request that began while `follower` was in `term`.
    pub(crate) fn is_view_confirmed_by(&self, follower: MemberId, term: Term) -> bool {
        let index = self.state.read_index_confirmed_by(follower, term);
        index.is_some_and(|index| self.state.applied() >= index) && !self.lifecycle.is_stopping()
    }

    fn local_read_index(&self) -> Option<Index> {
        let index = self.state.local_read_index()?;
        if self.lifecycle.is_stopping() { None } else { Some(index) }
    }

    /// Waits until a quorum has confirmed the leader, without waiting for apply.
    pub(crate) async fn confirm_leader(&self) -> Result<(), Status> {
        self.confirm(async { self.read_index().await.map(drop) }).await
    }

    /// The index that a read arriving now must wait for.
    pub(crate) async fn read_index(&self) -> Result<Index, Status> {
        if let Some(index) = self.local_read_index() {
            return Ok(index);
        }

        // Beside other requests, the raft thread batches the reads.
        let is_alone =
            self.reads.fetch_add(1, Relaxed) == 0 && self.context.controller().is_quiet();
        let _counted = OnAbandon::new(|| _ = self.reads.fetch_sub(1, Relaxed));

        let (sender, receiver) = oneshot::channel();
        let push = || self.queues.raft().try_push_urgent(RaftEvent::Read(sender));
        let pushed = if is_alone { self.queues.push_inline(&self.lifecycle, push) } else { push() };
        if pushed.is_err() {
            return Err(self.refused());
        }
        receiver.await.map_err(|_| EtcdError::Stopped.into())
    }

    async fn confirm(
        &self,
        confirmed: impl Future<Output = Result<(), Status>>,
    ) -> Result<(), Status> {
        let timeout = self.context.settings().request_timeout;
        // The guard counts an error as well as a caller that leaves.
        let failure = OnAbandon::new(|| self.context.metrics().requests.failed_read());
        let confirmed = tokio::select! {
            biased;
            confirmed = self.context.timeout(timeout, confirmed) => {
                confirmed.unwrap_or_else(|_| Err(EtcdError::Timeout.into()))
            }
            () = self.lifecycle.stopped() => Err(EtcdError::Stopped.into()),
        };

        if confirmed.is_ok() {
            failure.disarm();
        }
        confirmed
    }

    /// Waits until everything that is committed now is applied.
    ///
    /// # Errors
    /// `etcdserver: request timed out, waiting for the applied index took too long`.
    pub(crate) async fn applied_all(&self) -> Result<(), Status> {
        let committed = self.state.raft_status().committed;
        let waited = self.context.timeout(APPLY_TIMEOUT, self.state.wait_applied(committed)).await;
        Ok(waited.unwrap_or(Err(EtcdError::TimeoutWaitAppliedIndex))?)
    }
}
