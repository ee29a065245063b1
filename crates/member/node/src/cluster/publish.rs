//! Publishes this member's attributes, after which it is ready to serve.

use std::sync::Arc;
use std::time::Duration;

use go_format::GoDuration;
use member_base::Options;
use proto::etcdserverpb::{AlarmType, InternalRaftRequest};
use proto::membershippb::{Attributes, ClusterMemberAttrSetRequest};
use types::{Index, MemberId};

use super::{ClusterService, ListedPeers};

/// The delay before a failed proposal is retried.
pub(super) const RETRY_INTERVAL: Duration = Duration::from_millis(100);

impl ClusterService {
    /// Publishes the member's name and client URLs through raft, retrying until they are applied.
    pub(crate) async fn publish(self, options: Arc<Options>) {
        // A published member with an empty WAL counts as having lost its data, so store an entry
        // first.
        if self.state.wait_applied(Index(1)).await.is_err() {
            return;
        }

        if self.starts_as_duplicate(&ListedPeers::new(&options)).await {
            return;
        }

        let name = options.name.clone();
        let client_urls = options.client_urls.clone();
        let me = self.context.member_id();
        let cluster = self.context.cluster_id();
        let attributes_text = format!("{{Name:{name} ClientURLs:[{}]}}", client_urls.join(" "));
        let timeout = GoDuration::from(self.context.settings().request_timeout);
        let attributes = Attributes { name, client_urls };

        self.wait_until_safe_to_propose().await;
        self.correct_default_url(&options.peer_urls).await;
        loop {
            let request = ClusterMemberAttrSetRequest {
                member_id: me.get(),
                member_attributes: Some(attributes.clone()),
            };
            let request = InternalRaftRequest {
                cluster_member_attr_set: Some(request),
                ..InternalRaftRequest::default()
            };
            env::fail_point!("beforePublishing");
            match self.raft.propose_as_root(request).await {
                Ok(_) => break,
                Err(error) => tracing::warn!("local-member-id" = %me,
                "local-member-attributes" = attributes_text, "publish-timeout" = %timeout,
                error = %error.message, "failed to publish local member to cluster through raft"),
            }
            self.context.sleep(RETRY_INTERVAL).await;
        }

        tracing::info!("local-member-id" = %me, "local-member-attributes" = attributes_text,
        "cluster-id" = %cluster, "publish-timeout" = %timeout,
        "published local member to cluster through raft");
        self.lifecycle.set_ready();

        // Only a ready member logs that an alarm is raised.
        for alarm in self.state.view().alarms.of_kind(AlarmType::None.into()) {
            tracing::warn!(alarm = alarm.alarm().as_str_name(), from = %MemberId(alarm.member_id),
                "alarm is still active");
        }
    }
}
