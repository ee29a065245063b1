//! Whether a member is ready, removed, stopping or failed.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use backend::index_file::IndexFile;
use member_base::Failure;
use membership::history::{Fence, Removal};
use proto::outage::Outage;
use tokio::sync::watch::Sender;

use super::pending::PendingRequests;
use super::queues::Queues;
use crate::state::Outages;

/// The lifecycle flags. Each is set once and never cleared. A failure also closes the queues.
pub(crate) struct Lifecycle {
    queues: Arc<Queues>,
    pending: Arc<PendingRequests>,
    /// The member has published its name and client URLs.
    ready: Sender<bool>,
    /// The member was removed from the cluster.
    removed: Sender<bool>,
    stopping: Sender<bool>,
    /// The first failure. `Node::failed` decides whether a peer can repair a fatal one.
    failure: Sender<Option<Failure>>,
    /// The WAL or a received database is corrupt.
    has_corrupt_file: Arc<AtomicBool>,
    index_file: IndexFile,
}

impl Lifecycle {
    pub(super) fn new(
        queues: &Arc<Queues>,
        pending: &Arc<PendingRequests>,
        is_removed: bool,
        index_file: IndexFile,
    ) -> Self {
        Self {
            queues: Arc::clone(queues),
            pending: Arc::clone(pending),
            ready: Sender::new(false),
            removed: Sender::new(is_removed),
            stopping: Sender::new(false),
            failure: Sender::new(None),
            has_corrupt_file: Arc::default(),
            index_file,
        }
    }

    pub(crate) fn set_ready(&self) {
        self.ready.send_replace(true);
    }

    pub(crate) async fn ready(&self) {
        wait_until_set(&self.ready).await;
    }

    pub(crate) fn is_ready(&self) -> bool {
        *self.ready.borrow()
    }

    pub(crate) fn set_removed(&self) {
        self.removed.send_replace(true);
    }

    /// Acts on the peers' reports of a removal. The fence's lock orders the calls.
    pub(crate) fn follow_removal(&self, fence: &Fence, outages: &Outages) {
        outages.set(Outage::Removed, fence.removal().is_some());
        if fence.removal() == Some(Removal::Accepted) {
            self.set_removed();
        }
    }

    pub(crate) async fn removed(&self) {
        wait_until_set(&self.removed).await;
    }

    /// Resolves [`stopped`](Self::stopped). Pending proposals can still complete.
    pub(crate) fn set_stopping(&self) {
        self.stopping.send_replace(true);
    }

    /// Resolves [`stopped`](Self::stopped) and fails all pending proposals.
    pub(crate) fn begin_stop(&self) {
        self.set_stopping();
        self.pending.proposals().close();
    }

    pub(crate) fn is_stopping(&self) -> bool {
        *self.stopping.borrow()
    }

    /// Resolves once the member is stopping.
    pub(crate) async fn stopped(&self) {
        wait_until_set(&self.stopping).await;
    }

    /// Stops the member without flushing anything: closes all queues, so the threads exit.
    pub(crate) fn abort(&self) {
        self.begin_stop();
        self.queues.close();
    }

    /// Records a fatal error and aborts. Nothing is acknowledged from now on.
    ///
    /// Also removes the index file. The next start then reads the whole database, which is how it
    /// finds the corruption to repair.
    pub(crate) fn fail(&self, reason: String) {
        self.stop_with(Failure::Fatal(reason));
    }

    /// Stops the member like a fatal error, so that it restarts and replaces its database.
    pub(crate) fn stop_for_resync(&self) {
        self.stop_with(Failure::Resync);
    }

    fn stop_with(&self, reason: Failure) {
        self.index_file.remove();
        // The first reason stays, because later errors may only follow from it.
        self.failure.send_if_modified(|failure| {
            if failure.is_none() {
                *failure = Some(reason);
                return true;
            }
            false
        });
        self.abort();
    }

    /// Fails the member because the WAL cannot be read back.
    pub(crate) fn fail_to_read_log(&self, error: &wal::Error) {
        self.has_corrupt_file.fetch_or(error.is_damage(), Ordering::Relaxed);
        self.fail(error.to_string());
    }

    /// Fails the member, so that it restarts and repairs its files.
    pub(crate) fn fail_for_repair(&self, reason: String) {
        self.has_corrupt_file.store(true, Ordering::Relaxed);
        self.fail(reason);
    }

    pub(crate) fn failure(&self) -> Option<String> {
        self.failure.borrow().as_ref().map(Failure::to_string)
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.failure.borrow().is_some()
    }

    /// Resolves with the first fatal error.
    pub(crate) async fn failed(&self) -> Failure {
        let mut failure = self.failure.subscribe();
        loop {
            if let Some(reason) = failure.borrow_and_update().clone() {
                return reason;
            }
            if failure.changed().await.is_err() {
                return Failure::Fatal("the member is gone".to_owned());
            }
        }
    }

    pub(crate) fn has_corrupt_file(&self) -> bool {
        self.has_corrupt_file.load(Ordering::Relaxed)
    }

    /// The flag itself, for install jobs. They sit in a queue, so holding `self` would be a
    /// reference cycle.
    pub(crate) fn corrupt_file_flag(&self) -> Arc<AtomicBool> {
        Arc::clone(&self.has_corrupt_file)
    }
}

async fn wait_until_set(flag: &Sender<bool>) {
    let mut receiver = flag.subscribe();
    // Cannot fail while the sender is borrowed.
    let _ = receiver.wait_for(|is_set| *is_set).await;
}
