//! Maintenance of the database: snapshots, hashes, compaction, defragmentation, old files and free
//! disk space.

mod auto_defrag;
mod compactor;
mod defrag;
mod index_file;
mod purge;

pub(crate) use self::disk::MEASUREMENT_JOB;
pub(crate) use self::hash_check::{HashClient, InitialError};

use std::sync::Arc;

use backend::{CommittedSnapshot, Sizes};
use bytes::Bytes;
use jobs::{Job, JobSpec};
use mvcc::KvHash;
use proto::error::{Code, Error as EtcdError, Status};
use tokio::sync::{oneshot, watch};

use self::disk::DiskGuard;
use crate::options::Options;
use crate::pipeline::apply::ApplyEvent;
use crate::pipeline::{Lifecycle, Owners, Queues};
use crate::raft_client::RaftClient;
use crate::state::{Context, KnownPeers, PublishedState, needs_held_pages};

/// Inspects and maintains this member's database.
#[derive(Clone)]
pub struct MaintenanceService {
    context: Arc<Context>,
    state: Arc<PublishedState>,
    queues: Arc<Queues>,
    lifecycle: Arc<Lifecycle>,
    raft: Arc<RaftClient>,
    peers: Arc<KnownPeers>,
    disk: Arc<DiskGuard>,
    /// Held by the running defragmentation.
    defragmenting: Arc<tokio::sync::Mutex<()>>,
    defrag_job: Job,
    /// True during a defragmentation, if the gate `StopGRPCServiceOnDefrag` is on.
    reported_defrag: watch::Sender<bool>,
}

impl MaintenanceService {
    pub(crate) fn new(owners: &Owners, raft: &Arc<RaftClient>, options: &Options) -> Self {
        let service = Self {
            context: Arc::clone(&owners.context),
            state: Arc::clone(&owners.state),
            queues: Arc::clone(&owners.queues),
            lifecycle: Arc::clone(&owners.lifecycle),
            raft: Arc::clone(raft),
            peers: Arc::clone(&owners.peers),
            disk: Arc::new(DiskGuard::new(options)),
            defragmenting: Arc::default(),
            defrag_job: owners.context.jobs().get(JobSpec::on_demand("defrag")),
            reported_defrag: watch::Sender::new(false),
        };
        // The limits must be in place before the first entry arrives.
        if service.guards_disk() {
            service.context.disk_space().set_window(fitness::FIRST_WINDOW_BYTES);
            if service.state.v2().lock().has_data() {
                let bytes = service.state.v2().lock().save().len();
                service.context.disk_space().set_snapshot_bytes(bytes);
            }
            service.measure_now();
        }
        service
    }

    /// The sizes of the database file.
    #[must_use]
    pub fn sizes(&self) -> &Sizes {
        self.state.sizes()
    }

    /// Whether a reader that has stalled on an old view must release it, because the pages that such
    /// views hold are bringing the file to its quota or the disk to its reserve.
    #[must_use]
    pub fn needs_held_pages(&self) -> bool {
        needs_held_pages(&self.context, self.sizes())
    }

    /// `--quota-backend-bytes`.
    #[must_use]
    pub fn quota(&self) -> apply::Quota {
        self.context.settings().quota
    }

    /// A committed snapshot of the database that includes everything applied so far.
    ///
    /// # Errors
    /// If the member is stopping.
    pub async fn committed_snapshot(&self) -> Result<CommittedSnapshot, Status> {
        Ok(self.committed_snapshot_with_data().await?.0)
    }

    /// Like [`committed_snapshot`](Self::committed_snapshot), with the data of a raft snapshot.
    pub(crate) async fn committed_snapshot_with_data(
        &self,
    ) -> Result<(CommittedSnapshot, Bytes), Status> {
        let (sender, receiver) = oneshot::channel();
        self.queues.apply().push(ApplyEvent::CommittedSnapshot(sender));
        receiver.await.map_err(|_| EtcdError::Stopped.into())
    }

    /// Waits until the physical compaction to `revision` has finished.
    ///
    /// # Errors
    /// If the member is stopping.
    pub async fn compacted(&self, revision: i64) -> Result<(), Status> {
        let mut compacted = self.state.watch_compacted();
        tokio::select! {
            biased;
            reached = compacted.wait_for(|done| *done >= revision) => {
                reached.map(|_| ()).map_err(|_| EtcdError::Stopped.into())
            }
            () = self.lifecycle.stopped() => Err(EtcdError::Stopped.into()),
        }
    }

    /// The result of `HashKV` at `revision`.
    pub(crate) async fn hash_at(&self, revision: i64) -> Result<KvHash, Status> {
        let view = self.state.view();
        let hashed = self.context.blocking(move || view.read.hash_kv(revision)).await;
        let hashed = hashed.ok_or_else(|| Status::from(EtcdError::Stopped))?;
        hashed.map_err(|error| self.read_failed(&error))
    }

    /// Converts a store read error to a status. An unreadable database also fails the member: its
    /// responses can no longer be trusted, and its peers have the data.
    fn read_failed(&self, error: &mvcc::Error) -> Status {
        if error.client_error().is_none() {
            self.lifecycle.fail(format!("read the database: {error}"));
        }
        Status::new(Code::Unknown, error.to_string())
    }
}
