//! Passes messages and events from the transport to the raft thread.

use peer_api::Incoming;
use proto::raftpb::{Message as RaftMessage, MessageType};
use raft::SnapshotStatus;
use types::MemberId;

use super::RaftClient;
use crate::pipeline::raft::RaftEvent;
use crate::sync::Urgency;

impl RaftClient {
    /// Like [`receive`](Self::receive) for each, and then runs an idle raft on the calling thread.
    pub(crate) fn receive_all(&self, batch: impl Iterator<Item = Incoming>) {
        let receive = || batch.for_each(|incoming| self.receive(incoming));
        self.queues.push_inline(&self.lifecycle, receive);
    }

    /// Passes a message or event from the transport to raft.
    pub(crate) fn receive(&self, incoming: Incoming) {
        let has_database = matches!(incoming, Incoming::Snapshot(_));
        let message = match incoming {
            Incoming::Message(message) | Incoming::Snapshot(message) => message,
            Incoming::Unreachable(member) => {
                self.queues.raft().push(RaftEvent::Unreachable(member));
                return;
            }
            Incoming::Exited(member) => {
                self.queues.raft().push(RaftEvent::Exited(member));
                return;
            }
            Incoming::SnapshotSent { to, arrived } => {
                let status = if arrived { SnapshotStatus::Finish } else { SnapshotStatus::Failure };
                self.queues.raft().push(RaftEvent::SnapshotSent(to, status));
                return;
            }
            Incoming::RemovedBy(sender) => {
                let mut fence = self.context.fence();
                fence.on_removal(sender);
                self.lifecycle.follow_removal(&fence, self.context.outages());
                return;
            }
        };

        // The fence drops the messages of a peer whose history is unchecked or differs.
        let from = MemberId(message.from);
        let is_member = || self.state.view().cluster.member(from).is_some();
        if !self.context.fence().takes_from(from, is_member, || self.context.now()) {
            return;
        }
        // A snapshot cannot be installed without its database.
        if !has_database && message.message_type == MessageType::Snap {
            tracing::warn!(%from, "dropped a snapshot without a database");
            return;
        }
        if has_database && !self.context.fence().takes_snapshot_from(from) {
            return;
        }

        // To raft, a message that does not fit is lost in transit.
        let bytes = message.entries.iter().map(|entry| entry.data.len()).sum();
        let urgency = urgency(&message);
        let event = RaftEvent::Message(message);
        if self.queues.raft().try_push_peer(event, bytes, urgency).is_err() {
            tracing::debug!("dropped a raft message: the queue is full");
        }
    }

    /// Whether forwarded proposals can be accepted: there is a leader, and room in the raft queue.
    pub(crate) fn takes_proposals(&self) -> bool {
        self.state.has_leader() && self.queues.raft().has_room()
    }

    /// Resolves when [`takes_proposals`](Self::takes_proposals) may be true.
    pub(crate) async fn proposals_wanted(&self) {
        self.state.wait_for_leader().await;
        self.queues.raft().wait_for_room().await;
    }
}

/// Classifies a message for batching. Forwarded proposals are batched. Appends and their
/// acknowledgements need not wake raft while a WAL write is about to complete.
fn urgency(message: &RaftMessage) -> Urgency {
    match message.message_type {
        MessageType::Prop | MessageType::App => Urgency::Work,
        MessageType::AppResp if !message.reject => Urgency::Response,
        _ => Urgency::Urgent,
    }
}
