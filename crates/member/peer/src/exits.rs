//! Reports of peers whose process seems to have exited.
//!
//! Invariant: at most one report per peer is queued.

use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard};

use tokio::sync::Notify;
use types::{MemberId, locked};

/// The queue of reports.
#[derive(Default)]
pub(crate) struct Exits {
    peers: Mutex<BTreeSet<MemberId>>,
    reported: Notify,
}

impl Exits {
    pub(crate) fn report(&self, peer: MemberId) {
        self.peers().insert(peer);
        self.reported.notify_one();
    }

    /// Waits for the next report. Cancel safe.
    pub(crate) async fn next(&self) -> MemberId {
        loop {
            if let Some(peer) = self.peers().pop_first() {
                return peer;
            }
            self.reported.notified().await;
        }
    }

    fn peers(&self) -> MutexGuard<'_, BTreeSet<MemberId>> {
        locked(&self.peers)
    }
}
