//! Ordinary operation that Go etcd handles: stalls, bursts, slow readers and rolling restarts.

#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod connections;
mod shutdown;
#[path = "../support/mod.rs"]
mod support;
mod tools;

use harness::{Cluster, ClusterOptions, Network};
use proto::etcdserverpb::StatusRequest;

use support::{Api, server_under_test};

/// A started cluster on loopback.
fn cluster(size: usize) -> Cluster {
    let programs = vec![server_under_test(); size];
    Cluster::started(&ClusterOptions { programs, arguments: vec![], network: Network::Loopback })
        .unwrap()
}

/// The index of the leader. The cluster must have one.
async fn leader(cluster: &Cluster) -> usize {
    for (index, endpoint) in cluster.endpoints().iter().enumerate() {
        let mut api = Api::connect(endpoint, None).await;
        let status = api.maintenance.status(StatusRequest {}).await.unwrap().into_inner();
        if status.leader == status.header.unwrap().member_id {
            return index;
        }
    }
    panic!("the cluster has no leader");
}
