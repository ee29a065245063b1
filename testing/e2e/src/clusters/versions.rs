//! Observes the cluster version and drives downgrades.

use harness::poll::{self, DEADLINE};
use harness::{Cluster, http_get_at};
use proto::etcdserverpb::DowngradeRequest;
use proto::etcdserverpb::downgrade_request::DowngradeAction;
use tonic::Status;
use workload::Api;

/// Waits until all members report this cluster version on their peer listener.
pub async fn wait_for_version(cluster: &Cluster, version: &str) {
    let reported = format!("{version}.0");
    poll::until_async("the version changes", async || {
        all_report(cluster, "etcdcluster", &reported)
    })
    .await;
}

/// Waits until the member on this port has a cluster version. A new member may be ready earlier.
pub fn wait_for_any_version(port: u16) {
    poll::until("the cluster has a version", || {
        harness::http_get(port, "/version")
            .is_ok_and(|reply| reply.body.contains(r#""etcdcluster":"3."#))
    });
}

async fn send_downgrade(
    cluster: &Cluster,
    action: DowngradeAction,
    version: &str,
) -> Result<(), Status> {
    let api = Api::connect(&cluster.members()[0].endpoint(), DEADLINE).await.unwrap();
    let request = DowngradeRequest { action: action.into(), version: version.to_owned() };
    api.maintenance.clone().downgrade(request).await.map(drop)
}

/// Enables a downgrade, and waits until the cluster and storage versions of all members have
/// dropped to `to`.
pub async fn enable_downgrade(cluster: &Cluster, to: &str) {
    let version = format!("{to}.0");
    send_downgrade(cluster, DowngradeAction::Validate, &version).await.unwrap();
    send_downgrade(cluster, DowngradeAction::Enable, &version).await.unwrap();
    let again = send_downgrade(cluster, DowngradeAction::Enable, &version).await.unwrap_err();
    assert!(again.message().contains("downgrade"), "{again}");
    poll::until_async("the version of the cluster changes", async || {
        all_report(cluster, "etcdcluster", &version)
    })
    .await;
    // 3.5 has no storage version.
    if to != "3.5" {
        poll::until_async("the version of the data changes", async || {
            all_report(cluster, "storage", &version)
        })
        .await;
    }
}

/// Waits until no member reports a downgrade in progress.
pub async fn wait_for_downgrade_to_finish(cluster: &Cluster) {
    for member in cluster.members() {
        let api = Api::connect(&member.endpoint(), DEADLINE).await.unwrap();
        let is_over =
            async || !api.status().await.unwrap().downgrade_info.unwrap_or_default().enabled;
        poll::until_async("the downgrade finishes", is_over).await;
    }
}

fn all_report(cluster: &Cluster, field: &str, value: &str) -> bool {
    cluster.members().iter().all(|member| {
        let Ok(reply) = http_get_at(member.address.peer, "/version") else { return false };
        let json: serde_json::Value = serde_json::from_str(&reply.body).unwrap_or_default();
        json[field] == value
    })
}
