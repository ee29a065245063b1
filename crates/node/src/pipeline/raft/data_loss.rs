//! Stops a running member once a leader reveals that it lost its data. The check at start-up is in
//! `bootstrap/data_loss.rs`.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use env::{Disk, OpenMode};
use types::MemberId;

use crate::error::Error;
use crate::pipeline::{Lifecycle, Owners};
use crate::state::{Context, PublishedState};

/// The file `member/lost`. Once a leader has shown the loss, it keeps the member from starting
/// again on the WAL that it created meanwhile.
#[derive(Clone)]
pub(crate) struct LostMarker {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) path: PathBuf,
}

impl LostMarker {
    pub(crate) fn exists(&self) -> Result<bool, Error> {
        self.disk.exists(&self.path).map_err(|source| Error::io("look for", &self.path, source))
    }

    fn create(&self) -> io::Result<()> {
        self.disk.open(&self.path, OpenMode::Truncate)?.sync_all()?;
        self.path.parent().map_or(Ok(()), |dir| self.disk.sync_dir(dir))
    }
}

/// Handles the raft core's reports of data loss.
pub(super) struct DataLossGuard {
    marker: Option<LostMarker>,
    context: Arc<Context>,
    state: Arc<PublishedState>,
    lifecycle: Arc<Lifecycle>,
}

impl DataLossGuard {
    pub(super) fn new(marker: Option<LostMarker>, owners: &Owners) -> Self {
        Self {
            marker,
            context: Arc::clone(&owners.context),
            state: Arc::clone(&owners.state),
            lifecycle: Arc::clone(&owners.lifecycle),
        }
    }

    /// Stops a member whose empty log lacks entries that the leader knows it to have stored.
    pub(super) fn on_log_lost(&self) {
        self.stop(&Error::LostData { member: self.context.member_id() });
    }

    /// Stops a sole voter whose cluster is led by an unknown member: the cluster had grown, and
    /// this member bootstrapped it a second time.
    pub(super) fn on_unknown_leader(&self, leader: MemberId) {
        let view = self.state.view();
        if view.cluster.member(leader).is_none() && !view.cluster.is_removed(leader) {
            self.stop(&Error::StrangeLeader { member: self.context.member_id(), leader });
        }
    }

    fn stop(&self, reason: &Error) {
        if let Some(Err(error)) = self.marker.as_ref().map(LostMarker::create) {
            tracing::error!(%error, "failed to record that this member has lost its data");
        }
        self.lifecycle.fail(reason.to_string());
    }
}
