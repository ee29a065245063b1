//! Maintenance of the database: snapshots, compaction, defragmentation, old files and the index
//! file.

mod auto_defrag;
mod compactor;
mod defrag;
mod defrag_log;
mod index_file;
mod purge;

use std::sync::Arc;

use backend::{Committed, CommittedSnapshot, Sizes};
use jobs::{Job, JobSpec};
use proto::error::{Error as EtcdError, Status};
use tokio::sync::watch;

use crate::disk::DiskGuard;
use crate::pipeline::commit::CommitClient;
use crate::pipeline::{Lifecycle, Owners, Queues};
use crate::raft_client::RaftClient;
use crate::state::{Context, PublishedState, needs_held_pages};

/// Inspects and maintains this member's database.
#[derive(Clone)]
pub struct MaintenanceService {
    context: Arc<Context>,
    state: Arc<PublishedState>,
    queues: Arc<Queues>,
    lifecycle: Arc<Lifecycle>,
    raft: Arc<RaftClient>,
    commit: CommitClient,
    disk: DiskGuard,
    /// Held by the running defragmentation.
    defragmenting: Arc<tokio::sync::Mutex<()>>,
    defrag_job: Job,
    /// True during a defragmentation, if the gate `StopGRPCServiceOnDefrag` is on.
    reported_defrag: watch::Sender<bool>,
}

impl MaintenanceService {
    pub(crate) fn new(owners: &Owners, raft: &Arc<RaftClient>, disk: &DiskGuard) -> Self {
        Self {
            context: Arc::clone(&owners.context),
            state: Arc::clone(&owners.state),
            queues: Arc::clone(&owners.queues),
            lifecycle: Arc::clone(&owners.lifecycle),
            raft: Arc::clone(raft),
            commit: CommitClient::new(owners),
            disk: disk.clone(),
            defragmenting: Arc::default(),
            defrag_job: owners.context.jobs().get(JobSpec::on_demand("defrag")),
            reported_defrag: watch::Sender::new(false),
        }
    }

    /// The sizes of the database file.
    #[must_use]
    pub fn sizes(&self) -> &Sizes {
        self.state.sizes()
    }

    /// The committed state, with its free pages computed. [`sizes`](Self::sizes) counts all pages
    /// as used until the first commit after a start. `None` if the member is stopping or has
    /// failed.
    pub async fn find_free_pages(&self) -> Option<Committed> {
        let found = self.commit.on_committer(|committer| committer.find_free_pages().map(Ok));
        let done = found.await.ok()?.ok()?;
        Some(done.state().clone())
    }

    /// Whether a reader that has stalled on an old view must release it, because the pages that
    /// such views hold are bringing the file to its quota or the disk to its reserve.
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
        self.commit.committed_snapshot().await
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
}
