//! Finds the leader of a cluster.

use harness::{Cluster, poll};
use std::time::Duration;
use workload::Api;

const STATUS_MAX: Duration = Duration::from_secs(1);

/// The position of the member that claims leadership in the highest term. Skips members that are
/// stopped or do not respond.
pub async fn leader(cluster: &Cluster) -> Option<usize> {
    let mut found: Option<(u64, usize)> = None;
    for (position, member) in cluster.members().iter().enumerate() {
        if !member.is_running() {
            continue;
        }
        let query = async {
            let api = Api::connect(&member.endpoint(), STATUS_MAX).await.ok()?;
            api.status().await.ok()
        };
        let Ok(Some(status)) = tokio::time::timeout(STATUS_MAX, query).await else { continue };
        let id = status.header.map_or(0, |header| header.member_id);
        let newer = found.is_none_or(|(term, _)| status.raft_term > term);
        if id == status.leader && newer {
            found = Some((status.raft_term, position));
        }
    }
    found.map(|(_, position)| position)
}

/// Waits for a leader.
pub async fn wait_for_leader(cluster: &Cluster) -> usize {
    poll::until_async("a leader is elected", async || leader(cluster).await).await
}
