//! How far a member without data is in its wait for its peers, for the listeners and the supervisor.

use std::sync::{Arc, OnceLock};

use peer_api::{FirstStart, PeerResponse};
use tokio::sync::SetOnce;

/// The steps that one instance has reported.
#[derive(Default)]
pub struct PeerWait {
    /// The response to `GET /members` until the member runs.
    pub list: OnceLock<PeerResponse>,
    /// Set if the first round of queries was not enough.
    pub began: Arc<SetOnce<()>>,
    /// Set if the wait lasts although a quorum responds.
    pub has_quorum: SetOnce<()>,
}

impl PeerWait {
    pub(super) fn record(&self, step: FirstStart) {
        // Only the first report of a step changes anything.
        match step {
            FirstStart::Lists(list) => _ = self.list.set(list),
            FirstStart::Waits => _ = self.began.set(()),
            FirstStart::WaitsWithQuorum => _ = self.has_quorum.set(()),
        }
    }
}
