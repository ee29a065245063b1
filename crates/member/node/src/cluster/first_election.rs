//! `--initial-election-tick-advance`: speeds up the first election after a start.

use std::time::Duration;

use super::ClusterService;

/// How often, and how many times, peer connections are polled at start-up.
const SKIP_INTERVAL: Duration = Duration::from_millis(50);
const SKIP_ATTEMPTS: usize = 100;

impl ClusterService {
    /// Shortens the first election timeout once at least two peers are connected: a leader among
    /// them would have sent a heartbeat by then.
    pub(crate) async fn skip_ticks(self, ticks: u32) {
        for _ in 0..SKIP_ATTEMPTS {
            self.context.sleep(SKIP_INTERVAL).await;

            let others = self.state.other_members();
            let peers = self.peers.transport();
            let active = others.iter().filter(|member| peers.active_since(member.id).is_some());
            if self.state.has_leader() {
                return;
            }
            if active.count() >= 2 {
                self.raft.advance_ticks(ticks);
                return;
            }
        }
    }
}
