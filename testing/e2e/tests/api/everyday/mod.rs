//! Ordinary operation that Go etcd handles: stalls, bursts, slow readers and rolling restarts.

mod calls;
mod compression;
mod connections;
mod drain;
mod pings;
mod shutdown;
mod tools;

use harness::Cluster;

use e2e::server_under_test;

/// A started cluster on loopback.
fn cluster(size: usize) -> Cluster {
    e2e::clusters::started(vec![server_under_test(); size], &[])
}
