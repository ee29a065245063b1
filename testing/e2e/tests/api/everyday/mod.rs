//! Ordinary operation that Go etcd handles: stalls, bursts, slow readers and rolling restarts.

mod calls;
mod connections;
mod pings;
mod shutdown;
mod tools;

use harness::{Cluster, ClusterOptions, Network};
use proto::etcdserverpb::StatusRequest;

use e2e::{Api, server_under_test};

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
