//! Serves repair data to peers with corrupt files: single log entries, and copies of the database
//! in chunks.
//!
//! Go etcd has no such endpoints and responds with 404.
//!
//! Invariants: one copy is transferred at a time, and other peers get [`RepairError::Busy`]
//! meanwhile; a copy's pages are pinned for at most [`IDLE_TIMEOUT`] after the last request for a
//! chunk.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use backend::Committed;
use bytes::Bytes;
use env::Monotonic;
use member_base::Settings;
use peer_api::{CopyKind, DbCopy, RepairError};
use proto::error::{Error as EtcdError, Status};
use proto::etcdserverpb::InternalRaftRequest;
use proto::membershippb::{Attributes, ClusterMemberAttrSetRequest};
use proto::raftpb::{ConfState, Entry};
use startup::BOOTSTRAP_TERM;
use types::{Index, MemberId, locked};

use crate::pipeline::commit::CommitClient;
use crate::pipeline::{Lifecycle, Owners};
use crate::raft_client::RaftClient;
use crate::snapshot;
use crate::state::{Context, PublishedState};

/// The size of a chunk on a fast link, and on the slowest.
const CHUNK_BYTES_MAX: usize = 1 << 20;
const CHUNK_BYTES_MIN: usize = 32 << 10;
/// Chunks double in size while they take less than this.
const FAST_CHUNK: Duration = Duration::from_secs(1);
/// The smallest chunk follows one that took this long. Shorter than the client's timeout.
const SLOW_CHUNK: Duration = Duration::from_secs(4);
/// How long a copy is kept without a request for a chunk.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// The same while another peer wants a copy. Longer than the client's timeout for one chunk.
const IDLE_TIMEOUT_CONTENDED: Duration = Duration::from_secs(10);

/// A database copy that a peer is fetching.
struct DbTransfer {
    copy: u64,
    state: Committed,
    requester: MemberId,
    /// The peer has requested chunks, but not yet the last. If the copy does not suit the peer, it
    /// never requests one.
    is_in_progress: bool,
    last_request: Monotonic,
    chunk_bytes: usize,
}

impl DbTransfer {
    /// Fits the size of the chunks to the link. The time between two requests shows how long the
    /// first one took, or that it timed out.
    fn record_request(&mut self, now: Monotonic) {
        let took = now.since(self.last_request);
        self.last_request = now;
        if took >= SLOW_CHUNK {
            self.chunk_bytes = CHUNK_BYTES_MIN;
        } else if took < FAST_CHUNK {
            self.chunk_bytes = (self.chunk_bytes * 2).min(CHUNK_BYTES_MAX);
        }
    }

    /// Whether a member other than `requester` still seems to be fetching this copy.
    fn blocks(&self, requester: MemberId, now: Monotonic, settings: &Settings) -> bool {
        let is_fetched = self.is_in_progress
            && now.since(self.last_request) < settings.scaled(IDLE_TIMEOUT_CONTENDED);
        is_fetched && self.requester != requester
    }
}

/// Serves entries and database copies to peers that repair themselves.
#[derive(Clone)]
pub(crate) struct RepairSource {
    context: Arc<Context>,
    state: Arc<PublishedState>,
    lifecycle: Arc<Lifecycle>,
    raft: Arc<RaftClient>,
    commit: CommitClient,
    transfer: Arc<Mutex<Option<DbTransfer>>>,
}

impl RepairSource {
    pub(crate) fn new(owners: &Owners, raft: &Arc<RaftClient>) -> Self {
        Self {
            context: Arc::clone(&owners.context),
            state: Arc::clone(&owners.state),
            lifecycle: Arc::clone(&owners.lifecycle),
            raft: Arc::clone(raft),
            commit: CommitClient::new(owners),
            transfer: Arc::default(),
        }
    }

    /// Pins a committed state for `requester` to fetch in chunks.
    pub(crate) async fn begin_copy(
        &self,
        kind: CopyKind,
        requester: MemberId,
    ) -> Result<DbCopy, RepairError> {
        let unavailable = |error: Status| RepairError::Unavailable(error.message.to_string());
        let now = self.context.now();
        self.check_free(&locked(&self.transfer), requester, now)?;

        if kind == CopyKind::Settled {
            self.settle().await.map_err(unavailable)?;
        }
        let committed = self.commit.committed_snapshot_with_data().await;
        let (committed, data) = committed.map_err(unavailable)?;
        let mut snapshot = snapshot::of_committed(&committed, data);

        // Until its first entry, a restored database has the old cluster's configuration.
        if snapshot.metadata.term <= BOOTSTRAP_TERM {
            let voters = self.state.view().cluster.members().map(|it| it.id.get()).collect();
            snapshot.metadata.conf_state = ConfState { voters, ..ConfState::default() };
        }

        let copy = self.context.next_id();
        let size = committed.state.size();
        let last_request = self.context.now();
        {
            // Another member may have started a transfer meanwhile.
            let mut transfer = locked(&self.transfer);
            self.check_free(&transfer, requester, last_request)?;
            let state = committed.state;
            *transfer = Some(DbTransfer {
                copy,
                state,
                requester,
                is_in_progress: false,
                last_request,
                chunk_bytes: CHUNK_BYTES_MAX,
            });
        }

        tracing::info!(
            "snapshot-index" = snapshot.metadata.index,
            bytes = size,
            "another member fetches a copy of the database"
        );
        self.context.tasks().spawn(Box::pin(self.clone().release_when_idle(copy)));
        Ok(DbCopy { id: copy, size, snapshot })
    }

    fn check_free(
        &self,
        transfer: &Option<DbTransfer>,
        requester: MemberId,
        now: Monotonic,
    ) -> Result<(), RepairError> {
        match transfer {
            Some(transfer) if transfer.blocks(requester, now, self.context.settings()) => {
                Err(RepairError::Busy)
            }
            _ => Ok(()),
        }
    }

    /// Commits a no-op on a majority, by publishing this member's attributes again.
    async fn settle(&self) -> Result<(), Status> {
        let view = self.state.view();
        let known =
            view.cluster.member(self.context.member_id()).filter(|member| member.is_started());
        let Some(known) = known.map(|member| member.attributes.clone()) else {
            return Err(EtcdError::Unhealthy.into());
        };

        let attributes = Attributes { name: known.name, client_urls: known.client_urls };
        let request = InternalRaftRequest {
            cluster_member_attr_set: Some(ClusterMemberAttrSetRequest {
                member_id: self.context.member_id().get(),
                member_attributes: Some(attributes),
            }),
            ..InternalRaftRequest::default()
        };
        self.raft.propose_as_root(request).await.map(drop)
    }

    /// Reads a chunk of a copy. A read error also fails the member.
    pub(crate) async fn read_chunk(&self, copy: u64, offset: u64) -> Result<Bytes, RepairError> {
        let (state, chunk_bytes) =
            self.state_for_chunk(copy, offset).ok_or(RepairError::NotFound)?;

        let read = self.context.blocking(move || {
            let mut image = state.image();
            image.seek(offset);
            let mut bytes = vec![0; chunk_bytes.min(image.remaining() as usize)];
            let count = image.read(&mut bytes)?;
            bytes.truncate(count);
            Ok::<_, backend::Error>(Bytes::from(bytes))
        });

        match read.await {
            Some(Ok(chunk)) => Ok(chunk),
            Some(Err(error)) => {
                self.lifecycle.fail(format!("read the database: {error}"));
                Err(RepairError::Unreadable(error.to_string()))
            }
            None => Err(RepairError::Unavailable("the member is stopping".to_owned())),
        }
    }

    /// The state to read a chunk from, and the chunk's size. Once the last chunk is requested, the
    /// transfer no longer blocks other peers, but that chunk can be requested again.
    fn state_for_chunk(&self, copy: u64, offset: u64) -> Option<(Committed, usize)> {
        let mut transfer = locked(&self.transfer);
        let transfer = transfer.as_mut().filter(|transfer| transfer.copy == copy)?;
        let left = transfer.state.size().checked_sub(offset)?;
        transfer.record_request(self.context.now());
        transfer.is_in_progress = left > transfer.chunk_bytes as u64;
        Some((transfer.state.clone(), transfer.chunk_bytes))
    }

    /// Releases a copy once it has been idle for too long, or the member stops.
    async fn release_when_idle(self, copy: u64) {
        let idle_max = self.context.settings().scaled(IDLE_TIMEOUT);
        loop {
            let is_running = tokio::select! {
                biased;
                () = self.lifecycle.stopped() => false,
                () = self.context.sleep(idle_max / 3) => true,
            };

            let now = self.context.now();
            let mut slot = locked(&self.transfer);
            let Some(transfer) = slot.as_ref().filter(|transfer| transfer.copy == copy) else {
                return;
            };
            if !is_running || now.since(transfer.last_request) >= idle_max {
                *slot = None;
                return;
            }
        }
    }

    /// A committed entry, if it is still in memory.
    pub(crate) async fn committed_entry(&self, index: Index) -> Result<Entry, RepairError> {
        match self.raft.committed_entry(index).await {
            Ok(entry) => entry.ok_or(RepairError::NotFound),
            Err(_) => Err(RepairError::Unavailable("too many requests".to_owned())),
        }
    }
}
