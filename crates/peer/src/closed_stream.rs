//! Decides whether a closed stream shows that the peer's process has exited.
//!
//! It does if the peer has closed the streams that it dialed too, and a new dial fails or is overdue.
//! A wrong report is harmless unless a quorum makes it, because raft holds a pre-vote first.

use std::pin::pin;
use std::time::Duration;

use env::Monotonic;

use crate::limits::{EXIT_REPORT_PERIOD, REDIAL_INTERVAL, REOPEN_MARGIN};
use crate::peer_status::PeerStatus;

/// A stream that the peer, or a relay in between, has closed.
pub(crate) struct ClosedStream {
    closed_at: Monotonic,
    /// A dial that is pending for longer is overdue.
    dial_time_max: Duration,
}

impl ClosedStream {
    /// `dial_time` is how long it took to open the stream, with the lookup and the TLS handshake.
    pub(crate) fn new(closed_at: Monotonic, dial_time: Duration) -> Self {
        Self { closed_at, dial_time_max: REOPEN_MARGIN + 2 * dial_time }
    }

    /// Reports the peer's exit, unless the stream closed long ago or the peer has one left.
    pub(crate) fn report(&self, peer_status: &PeerStatus) {
        let shared = &peer_status.shared;
        let age = shared.now().since(self.closed_at);
        if age < self.dial_time_max + EXIT_REPORT_PERIOD && !peer_status.has_outgoing_stream() {
            shared.exits.report(peer_status.id);
        }
    }

    /// Runs `dial`, and reports the peer's exit while it is overdue. The address of a container that
    /// has exited may drop packets, and a relay may hold the connection while it retries.
    pub(crate) async fn report_if_overdue<T>(
        &self,
        peer_status: &PeerStatus,
        dial: impl Future<Output = T>,
    ) -> T {
        let mut dial = pin!(dial);
        let mut wait = self.dial_time_max;
        loop {
            if let Ok(outcome) = tokio::time::timeout(wait, &mut dial).await {
                return outcome;
            }
            self.report(peer_status);
            wait = REDIAL_INTERVAL;
        }
    }
}
