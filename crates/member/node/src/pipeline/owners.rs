//! The owners of a member's shared state, collected for wiring.

use std::sync::Arc;

use flow::Budget;

use super::lifecycle::Lifecycle;
use super::pending::PendingRequests;
use super::queues::Queues;
use crate::index_saver::IndexSaver;
use crate::pipeline::commit::{CommitTask, Finished};
use crate::pipeline::wal::WalScrub;
use crate::pipeline::watch::WatchStreams;
use crate::state::{Context, KnownPeers, LeaseDeadlines, PublishedState, TokenTable};

/// Exists only while a member is assembled and started. Each driver and service clones the owners
/// that it uses, and none stores this struct.
pub(crate) struct Owners {
    pub(crate) context: Arc<Context>,
    pub(crate) state: Arc<PublishedState>,
    pub(crate) queues: Arc<Queues>,
    pub(crate) pending: Arc<PendingRequests>,
    pub(crate) lifecycle: Arc<Lifecycle>,
    pub(crate) peers: Arc<KnownPeers>,
    pub(crate) deadlines: Arc<LeaseDeadlines>,
    pub(crate) tokens: Arc<TokenTable>,
    pub(crate) streams: Arc<WatchStreams>,
    pub(crate) wal_scrub: Arc<WalScrub>,
    pub(crate) index_saver: Arc<IndexSaver>,
}

impl Owners {
    /// Creates the queues and the owners that depend on them.
    pub(crate) fn new(
        context: Arc<Context>,
        state: PublishedState,
        peers: KnownPeers,
        deadlines: LeaseDeadlines,
        tokens: TokenTable,
        index_saver: IndexSaver,
    ) -> Self {
        let queues = Arc::new(Queues::new(context.memory().bytes(Budget::PeerInbox)));
        let metered = Arc::downgrade(&queues);
        let pending = Arc::default();
        let queued = move || metered.upgrade().map_or(0, |queues| queues.raft().work_bytes());
        context.memory().meter(Budget::PeerInbox, queued);

        let is_removed = state.view().cluster.is_removed(context.member_id());
        let lifecycle =
            Arc::new(Lifecycle::new(&queues, &pending, is_removed, index_saver.file().clone()));

        Self {
            streams: Arc::new(WatchStreams::new(&context, &queues)),
            wal_scrub: Arc::new(WalScrub::new(&context, &queues, &lifecycle)),
            state: Arc::new(state),
            peers: Arc::new(peers),
            deadlines: Arc::new(deadlines),
            tokens: Arc::new(tokens),
            index_saver: Arc::new(index_saver),
            context,
            queues,
            pending,
            lifecycle,
        }
    }

    /// The commit thread's last task at a graceful stop, for when everything applied is committed.
    pub(crate) fn last_commit_task(&self) -> CommitTask {
        let saver = Arc::clone(&self.index_saver);
        let state = Arc::clone(&self.state);
        // The lifecycle owns the queue in which the task waits.
        let lifecycle = Arc::downgrade(&self.lifecycle);
        CommitTask::Maintain(Box::new(move |committer, _| {
            if lifecycle.upgrade().is_some_and(|lifecycle| !lifecycle.has_failed()) {
                saver.save_at_stop(state.view(), committer);
            }
            Ok(Finished::Nothing)
        }))
    }
}
