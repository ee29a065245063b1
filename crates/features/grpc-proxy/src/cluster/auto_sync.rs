//! `--endpoints-auto-sync-interval`: replaces the endpoints with the members' client URLs.

use std::sync::Arc;
use std::time::Duration;

use proto::etcdserverpb::{MemberListRequest, MemberListResponse};
use service::Method;

use crate::session::bounded;
use crate::upstream::{ANONYMOUS, Upstream, requiring_leader};

/// Synchronizes the endpoints after every `interval`. They stay as they are if that fails.
pub async fn auto_sync(upstream: Arc<Upstream>, interval: Duration) {
    loop {
        tokio::time::sleep(interval).await;
        if let Err(error) = sync(&upstream).await {
            tracing::warn!(error, "Auto sync endpoints failed.");
        }
    }
}

async fn sync(upstream: &Upstream) -> Result<(), String> {
    let caller = requiring_leader(ANONYMOUS);
    let request = MemberListRequest { linearizable: true };
    let list = bounded(upstream.call(Method::MemberList, &caller, &request)).await;
    let list: MemberListResponse = list.map_err(|error| error.to_string())?;
    upstream.relay.set_cluster(list.header.unwrap_or_default().cluster_id);

    // A member without a name has not started yet.
    let voters = list.members.into_iter().filter(|it| !it.name.is_empty() && !it.is_learner);
    let mut endpoints: Vec<String> = voters.flat_map(|member| member.client_urls).collect();
    endpoints.sort();

    if endpoints != upstream.relay.endpoints() {
        let logged = telemetry::json_strings(&endpoints);
        upstream.relay.set_endpoints(endpoints).await.map_err(|error| error.to_string())?;
        tracing::info!("endpoints[]" = logged, "set etcd endpoints by autoSync");
    }
    Ok(())
}
