//! Holds back the requests on which a member of etcd 3.4 would crash; see
//! [`startup::old_members`].

use std::time::Duration;

use startup::old_members::{excludes_old_members, may_propose};

use super::ClusterService;

/// The delay before the members' versions are fetched again.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

impl ClusterService {
    /// Waits until this member's requests can safely be proposed.
    pub(super) async fn wait_until_safe_to_propose(&self) {
        let mut has_warned = false;
        loop {
            self.state.wait_for_leader().await;
            let cluster = self.state.view().cluster.clone();
            if excludes_old_members(cluster.version().or(self.state.joined_version())) {
                return;
            }

            // The member list is incomplete until it includes this member.
            if cluster.member(self.context.member_id()).is_some() {
                let servers = self.server_versions(self.context.settings().peer_timeout()).await;
                if may_propose(&cluster, &servers) {
                    return;
                }

                if !has_warned {
                    has_warned = true;
                    let servers = servers.iter().map(|(id, version)| match version {
                        Some(version) => format!("{id}={version}"),
                        None => format!("{id}=unknown"),
                    });
                    tracing::warn!(
                        "servers[]" = telemetry::json_strings(servers),
                        "waiting to publish the local member: etcd 3.4 and before \
                    crash on that request, and too few members report 3.5 or later"
                    );
                }
            }
            self.context.sleep(RETRY_INTERVAL).await;
        }
    }
}
