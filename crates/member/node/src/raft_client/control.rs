//! Queries and commands for the raft thread that do not go through the log.

use proto::error::{Error as EtcdError, Status};
use proto::raftpb::Entry;
use types::{Index, MemberId};

use super::RaftClient;
use crate::pipeline::raft::RaftEvent;
use crate::sync::PushError;

impl RaftClient {
    /// Each member's match index, or `None` if this member is not the leader.
    pub(crate) async fn progress(&self) -> Result<Option<Vec<(MemberId, Index)>>, Status> {
        let id = self.context.next_id();
        let mut waiter = self.pending.progress().register(id);
        self.queues
            .raft()
            .try_push_urgent(RaftEvent::Progress { id })
            .map_err(|_| self.refused())?;
        tokio::select! {
            biased;
            progress = waiter.wait() => progress.ok_or_else(|| EtcdError::Stopped.into()),
            () = self.lifecycle.stopped() => Err(EtcdError::Stopped.into()),
        }
    }

    /// Raft's status as JSON in etcd's format; `None` if the raft queue is full or the member is
    /// stopping.
    pub(crate) async fn raft_json(&self) -> Option<String> {
        let id = self.context.next_id();
        let mut waiter = self.pending.status_json().register(id);
        self.queues.raft().try_push_urgent(RaftEvent::GetStatusJson { id }).ok()?;
        tokio::select! {
            biased;
            state = waiter.wait() => state,
            () = self.lifecycle.stopped() => None,
        }
    }

    /// A committed entry; `None` if it is not in memory or the member is stopping.
    ///
    /// # Errors
    /// If the raft queue is full or closed.
    pub(crate) async fn committed_entry(&self, index: Index) -> Result<Option<Entry>, PushError> {
        let id = self.context.next_id();
        let mut waiter = self.pending.entries().register(id);
        self.queues.raft().try_push_urgent(RaftEvent::GetEntry { id, index })?;
        tokio::select! {
            biased;
            entry = waiter.wait() => Ok(entry.flatten()),
            () = self.lifecycle.stopped() => Ok(None),
        }
    }

    /// Starts a leadership transfer, without waiting for it.
    pub(crate) fn start_transfer(&self, to: MemberId) {
        self.queues.raft().push(RaftEvent::Transfer(to));
    }

    /// Advances raft's clock by extra ticks.
    pub(crate) fn advance_ticks(&self, ticks: u32) {
        for _ in 0..ticks {
            self.queues.raft().push(RaftEvent::Tick);
        }
    }
}
