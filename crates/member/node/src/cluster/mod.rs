//! Cluster operations: membership changes, leadership transfer and the cluster version.

mod claims;
mod default_url;
mod duplicates;
mod first_election;
mod learner_limit;
mod old_members;
mod promote;
mod publish;
mod reconfigure;
mod refusal_log;
mod transfer;
mod version;

pub(crate) use self::claims::Claims;
pub(crate) use self::duplicates::ListedPeers;

use std::sync::Arc;

use proto::version::{V3_6, Version};

use crate::pipeline::{Lifecycle, Owners, Queues};
use crate::raft_client::RaftClient;
use crate::state::{Context, KnownPeers, LeaseDeadlines, PublishedState};

/// Changes the cluster's membership, leader and version.
#[derive(Clone)]
pub struct ClusterService {
    context: Arc<Context>,
    state: Arc<PublishedState>,
    lifecycle: Arc<Lifecycle>,
    peers: Arc<KnownPeers>,
    queues: Arc<Queues>,
    deadlines: Arc<LeaseDeadlines>,
    raft: Arc<RaftClient>,
    claims: Arc<Claims>,
}

impl ClusterService {
    pub(crate) fn new(owners: &Owners, raft: &Arc<RaftClient>, claims: Claims) -> Self {
        Self {
            context: Arc::clone(&owners.context),
            state: Arc::clone(&owners.state),
            lifecycle: Arc::clone(&owners.lifecycle),
            peers: Arc::clone(&owners.peers),
            queues: Arc::clone(&owners.queues),
            deadlines: Arc::clone(&owners.deadlines),
            raft: Arc::clone(raft),
            claims: Arc::new(claims),
        }
    }

    /// The server version that this member reports to its peers, which bounds the cluster version.
    #[must_use]
    pub fn advertised_version(&self) -> Version {
        self.state.advertised_version()
    }

    /// The storage version as text, or `unknown` before etcd 3.6, which has none.
    #[must_use]
    pub fn storage_version(&self) -> String {
        let cluster = self.state.view().cluster.version();
        match cluster.filter(|cluster| *cluster >= V3_6) {
            Some(cluster) => cluster.to_string(),
            None => "unknown".to_owned(),
        }
    }
}
