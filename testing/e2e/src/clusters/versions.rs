//! Observes the cluster version and drives downgrades.

use harness::{Cluster, http_get_at};
use proto::etcdserverpb::DowngradeRequest;
use proto::etcdserverpb::downgrade_request::DowngradeAction;
use std::time::{Duration, Instant};
use tonic::Status;
use workload::Api;

const DIAL_MAX: Duration = Duration::from_secs(2);

/// How long a cluster may take to change its version.
const CHANGE_MAX: Duration = Duration::from_secs(60);

/// Waits until all members report this cluster version on their peer listener.
pub async fn wait_for_version(cluster: &Cluster, version: &str) {
    let reported = format!("{version}.0");
    until("the version", || all_report(cluster, "etcdcluster", &reported)).await;
}

async fn send_downgrade(
    cluster: &Cluster,
    action: DowngradeAction,
    version: &str,
) -> Result<(), Status> {
    let api = Api::connect(&cluster.members()[0].endpoint(), DIAL_MAX).await.unwrap();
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
    until("the version of the cluster", || all_report(cluster, "etcdcluster", &version)).await;
    // 3.5 has no storage version.
    if to != "3.5" {
        until("the version of the data", || all_report(cluster, "storage", &version)).await;
    }
}

/// Waits until no member reports a downgrade in progress.
pub async fn wait_for_downgrade_to_finish(cluster: &Cluster) {
    let start = Instant::now();
    for member in cluster.members() {
        let api = Api::connect(&member.endpoint(), DIAL_MAX).await.unwrap();
        while api.status().await.unwrap().downgrade_info.unwrap_or_default().enabled {
            assert!(start.elapsed() < CHANGE_MAX, "the downgrade does not finish");
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
}

fn all_report(cluster: &Cluster, field: &str, value: &str) -> bool {
    cluster.members().iter().all(|member| {
        let Ok(reply) = http_get_at(member.address.peer, "/version") else { return false };
        let json: serde_json::Value = serde_json::from_str(&reply.body).unwrap_or_default();
        json[field] == value
    })
}

async fn until(what: &str, condition: impl Fn() -> bool) {
    let start = Instant::now();
    while !tokio::task::block_in_place(&condition) {
        assert!(start.elapsed() < CHANGE_MAX, "{what} does not change");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}
