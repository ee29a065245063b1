//! Clusters on loopback that keep their leader on a busy machine.

use crate::STABLE_LEADER;
use harness::{Cluster, ClusterOptions, Network};
use std::path::PathBuf;

/// A cluster with one stopped member for each program. All members get `flags`.
pub fn stopped(programs: Vec<PathBuf>, flags: &[&str]) -> Cluster {
    // A sole voter cannot lose its leadership, and Go etcd would only start later.
    let stable = (programs.len() > 1).then_some(&STABLE_LEADER);
    let arguments = stable.into_iter().chain(flags).map(ToString::to_string).collect();
    Cluster::new(&ClusterOptions { programs, arguments, network: Network::Loopback }).unwrap()
}

/// Like [`stopped`], but starts the members and waits until they are ready.
pub fn started(programs: Vec<PathBuf>, flags: &[&str]) -> Cluster {
    let mut cluster = stopped(programs, flags);
    cluster.start().unwrap();
    cluster
}
