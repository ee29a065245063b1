//! The request side of the raft thread: proposals, linearizable reads, queries and peer messages.
//!
//! The services (`leases`, `cluster`, `maintenance`, `tokens`, `repair`) reach raft only through
//! [`RaftClient`].

mod admission;
mod control;
mod cut_off;
mod inbound;
mod propose;
mod read_index;

pub(crate) use self::cut_off::call_hash;
pub(crate) use self::propose::MEMBER;
pub(crate) use self::read_index::APPLY_TIMEOUT;

use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, Mutex};

use proto::error::{Error as EtcdError, Status};

use crate::pipeline::{Lifecycle, Owners, PendingRequests, Queues};
use crate::state::{Context, PublishedState};

/// Submits requests to raft and waits for their results.
pub(crate) struct RaftClient {
    context: Arc<Context>,
    state: Arc<PublishedState>,
    queues: Arc<Queues>,
    pending: Arc<PendingRequests>,
    lifecycle: Arc<Lifecycle>,
    /// The number of reads that wait for raft.
    reads: AtomicUsize,
    refusals: Mutex<cut_off::Refusals>,
}

impl RaftClient {
    pub(crate) fn new(owners: &Owners) -> Self {
        Self {
            context: Arc::clone(&owners.context),
            state: Arc::clone(&owners.state),
            queues: Arc::clone(&owners.queues),
            pending: Arc::clone(&owners.pending),
            lifecycle: Arc::clone(&owners.lifecycle),
            reads: AtomicUsize::new(0),
            refusals: Mutex::default(),
        }
    }

    /// Runs a request that may be forwarded to the leader, under the request timeout.
    pub(crate) async fn with_request_timeout<T>(
        &self,
        request: impl Future<Output = Result<T, Status>>,
    ) -> Result<T, Status> {
        let timeout = self.context.settings().request_timeout;
        tokio::select! {
            biased;
            result = self.context.timeout(timeout, request) => match result {
                Ok(result) => result,
                Err(_) if !self.state.has_leader() => Err(EtcdError::NoLeader.into()),
                Err(_) => Err(EtcdError::Timeout.into()),
            },
            () = self.lifecycle.stopped() => Err(EtcdError::Stopped.into()),
        }
    }

    /// The error for a request that the raft queue did not accept.
    fn refused(&self) -> Status {
        if self.queues.raft().is_closed() {
            EtcdError::Stopped.into()
        } else {
            EtcdError::TooManyRequests.into()
        }
    }
}
