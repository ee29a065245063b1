//! The lease operations that depend on the leader's deadlines: renewal, time to live and expiry.
//!
//! Grants and revocations are ordinary proposals.

mod clock;
mod expiry;
mod handover;
mod keepalive;

pub use self::keepalive::Check;
pub(crate) use self::keepalive::Requester;

use std::sync::Arc;

use tokio::sync::Semaphore;

use self::clock::Confirmations;
use crate::pipeline::Owners;
use crate::raft_client::RaftClient;
use crate::state::{Context, KnownPeers, LeaseDeadlines, PublishedState};

/// The most renewals forwarded to the leader at once. Each uses its own connection.
const RENEWALS_MAX: usize = 256;

/// Serves lease requests on any member, forwarding them to the leader if needed.
#[derive(Clone)]
pub struct LeaseService {
    context: Arc<Context>,
    state: Arc<PublishedState>,
    deadlines: Arc<LeaseDeadlines>,
    peers: Arc<KnownPeers>,
    raft: Arc<RaftClient>,
    /// Limits the renewals being forwarded to the leader.
    renewals: Arc<Semaphore>,
    confirmations: Arc<Confirmations>,
}

impl LeaseService {
    pub(crate) fn new(owners: &Owners, raft: &Arc<RaftClient>) -> Self {
        Self {
            context: Arc::clone(&owners.context),
            state: Arc::clone(&owners.state),
            deadlines: Arc::clone(&owners.deadlines),
            peers: Arc::clone(&owners.peers),
            raft: Arc::clone(raft),
            renewals: Arc::new(Semaphore::new(RENEWALS_MAX)),
            confirmations: Arc::default(),
        }
    }
}
