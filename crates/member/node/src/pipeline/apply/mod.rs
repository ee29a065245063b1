//! The apply thread: `core` is the state machine, and `driver` connects it to the member. `actions`
//! performs the core's output, and `effects` the side effects of entries. `turns` orders the long
//! jobs, and `stalls` describes the long entries.

mod actions;
mod auditing;
mod batch;
mod core;
mod driver;
mod effects;
mod events;
mod logging;
mod stalls;
mod turns;

pub(crate) use self::core::ApplyCore;
pub(crate) use self::driver::{ApplyDriver, Step};
pub(crate) use self::events::ApplyEvent;
pub(crate) use self::turns::Turn;

use std::sync::Arc;

use crate::pipeline::watch::WatchStreams;
use crate::pipeline::{Intervals, Lifecycle, Owners, PendingRequests, Queues};
use crate::snapshot::Installer;
use crate::state::{Context, KnownPeers, LeaseDeadlines, PublishedState, TokenTable};

/// Everything that the apply core's actions touch.
pub(super) struct ApplyContext {
    intervals: Intervals,
    installer: Installer,
    context: Arc<Context>,
    state: Arc<PublishedState>,
    queues: Arc<Queues>,
    pending: Arc<PendingRequests>,
    lifecycle: Arc<Lifecycle>,
    peers: Arc<KnownPeers>,
    deadlines: Arc<LeaseDeadlines>,
    tokens: Arc<TokenTable>,
    streams: Arc<WatchStreams>,
}

impl ApplyContext {
    fn new(intervals: Intervals, installer: Installer, owners: &Owners) -> Self {
        Self {
            intervals,
            installer,
            context: Arc::clone(&owners.context),
            state: Arc::clone(&owners.state),
            queues: Arc::clone(&owners.queues),
            pending: Arc::clone(&owners.pending),
            lifecycle: Arc::clone(&owners.lifecycle),
            peers: Arc::clone(&owners.peers),
            deadlines: Arc::clone(&owners.deadlines),
            tokens: Arc::clone(&owners.tokens),
            streams: Arc::clone(&owners.streams),
        }
    }
}
