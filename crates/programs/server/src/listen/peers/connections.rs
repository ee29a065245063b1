//! The check `peer_connections` of `/readyz`.
//!
//! A member with a new address works through the connections that it dials, while its peers still
//! resolve the old one. If a peer restarted then too, neither could reach the other.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use membership::Member;
use node::Node;
use peer::Transport;

/// After this time since the start, a voter without any connection counts as down. It exceeds the
/// 30 s for which Kubernetes' DNS caches an address.
const DOWN_AFTER: Duration = Duration::from_secs(40);

/// Whether the other voters have connected to this member since its start.
pub struct PeerConnections {
    node: Node,
    transport: Transport,
    start: Instant,
    /// A peer's later restart must not make this member unready.
    has_passed: AtomicBool,
}

impl PeerConnections {
    pub fn new(node: &Node, transport: &Transport) -> Self {
        let node = node.clone();
        let transport = transport.clone();
        Self { node, transport, start: Instant::now(), has_passed: AtomicBool::new(false) }
    }

    /// The IDs of the voters that have yet to connect. Once a call finds none, later calls return
    /// none too.
    pub fn missing(&self) -> Vec<String> {
        if self.has_passed.load(Ordering::Relaxed) {
            return Vec::new();
        }

        let own = self.node.member_id();
        let is_missing = |voter: &&Member| {
            let may_run = self.start.elapsed() < DOWN_AFTER
                || self.transport.active_since(voter.id).is_some();
            voter.id != own && may_run && !self.transport.is_dialed_by(voter.id)
        };
        let view = self.node.view();
        let missing: Vec<_> =
            view.cluster.voters().filter(is_missing).map(|it| it.id.to_string()).collect();
        self.has_passed.fetch_or(missing.is_empty(), Ordering::Relaxed);
        missing
    }
}
