//! An etcd client: keys, transactions, watches, leases, locks, elections and administration, with
//! balancing, failover and token renewal.
//!
//! ```
//! # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let (programs, network) = (vec![harness::reference()?.program("etcd")], harness::Network::Loopback);
//! # let cluster = harness::Cluster::started(&harness::ClusterOptions { programs, network, arguments: vec![] })?;
//! # let endpoints = cluster.endpoints();
//! use client::{Client, Compare, Keys, Put, StreamExt};
//!
//! let client = Client::connect(endpoints).await?;
//! let mut changes = client.watch(Keys::prefix("jobs/")).await?;
//!
//! client.put("jobs/1", "queued").await?;
//! assert_eq!(client.get("jobs/1").await?.kvs[0].value, "queued");
//! assert_eq!(changes.try_next().await?.expect("a response").events.len(), 1);
//!
//! let lease = client.lease_grant(60).await?.id;
//! let claim = Put::new("owners/1", "worker-7").lease(lease);
//! assert!(client.txn().when(Compare::missing("owners/1")).then(claim).await?.succeeded);
//! # Ok(()) }
//! ```
//!
//! The methods of [`Client`] cover etcd's API, and [`messages`] has their responses. [`Session`],
//! [`Mutex`], [`Leadership`] and [`Observer`] provide locks and elections. At a lower level,
//! [`Client::call`] sends a request on a generated client from [`grpc`], [`Watch`] and
//! [`KeepAlive`] are streams that survive reconnects, and [`connect`] opens a single connection.
//! A [`Relay`] forwards the encoded requests of other clients.
//!
//! Invariant: a request that may have changed state is never sent twice.

pub mod messages;

mod api;
mod client;
mod connect;
mod election;
mod error;
mod keepalive;
mod keys;
mod metrics;
mod mutex;
mod namespace;
mod pool;
mod relay;
mod secure;
mod session;
mod store;
mod target;
mod watch;

pub use api::{
    Compare, Connect, Delete, Get, OpResponse, Put, ResponseStream, Txn, WatchBuilder, WatchStream,
};
pub use client::{Client, Config, Safety, User};
pub use concurrency::prefix_end as end_of_prefix;
pub use connect::{Channel, Credentials, DIAL_TIMEOUT, Options, connect, connect_tls};
pub use election::{Leadership, Observer};
pub use error::{Error, status_text};
pub use keepalive::KeepAlive;
pub use keys::Keys;
pub use metrics::fetch_metrics;
pub use mutex::Mutex;
pub use namespace::Namespace;
pub use proto::error::Error as EtcdError;
pub use relay::{Relay, RelayCall, RelayConfig, RelayStream};
pub use secure::Tls;
pub use session::{SESSION_TTL, Session};
pub use target::Security;
pub use tls::{Error as TlsError, Options as TlsOptions};
pub use tokio_stream::{Stream, StreamExt};
pub use types::{LeaseId, MemberId};
pub use watch::Watch;

/// The generated gRPC clients, one module per protobuf package.
#[allow(missing_docs, clippy::all, clippy::pedantic)]
pub mod grpc {
    /// Package `etcdserverpb`.
    pub mod etcdserverpb {
        tonic::include_proto!("etcdserverpb");
    }
    /// Package `v3lockpb`.
    pub mod v3lockpb {
        tonic::include_proto!("v3lockpb");
    }
    /// Package `v3electionpb`.
    pub mod v3electionpb {
        tonic::include_proto!("v3electionpb");
    }
    /// Package `grpc.health.v1`.
    pub mod health {
        tonic::include_proto!("grpc.health.v1");
    }
    /// Package `oxetcd.v1`.
    pub mod oxetcd {
        tonic::include_proto!("oxetcd.v1");
    }
}
