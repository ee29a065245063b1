//! The owners of a member's shared state, collected for wiring.

use std::sync::Arc;

use super::lifecycle::Lifecycle;
use super::pending::PendingRequests;
use super::queues::Queues;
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
}

impl Owners {
    /// Creates the queues and the owners that depend on them.
    pub(crate) fn new(
        context: Arc<Context>,
        state: PublishedState,
        peers: KnownPeers,
        deadlines: LeaseDeadlines,
        tokens: TokenTable,
    ) -> Self {
        let (queues, pending) = (Arc::new(Queues::new()), Arc::default());
        let is_removed = state.view().cluster.is_removed(context.member_id());
        let lifecycle = Arc::new(Lifecycle::new(&queues, &pending, is_removed));
        Self {
            streams: Arc::new(WatchStreams::new(&context, &queues)),
            wal_scrub: Arc::new(WalScrub::new(&context, &queues, &lifecycle)),
            state: Arc::new(state),
            peers: Arc::new(peers),
            deadlines: Arc::new(deadlines),
            tokens: Arc::new(tokens),
            context,
            queues,
            pending,
            lifecycle,
        }
    }
}
