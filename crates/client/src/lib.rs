//! An etcd client: keys, transactions, watches, leases, locks, elections and administration, with
//! balancing, failover and token renewal.
//!
//! ```
//! # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let (programs, network) = (vec![harness::oxetcd()?.join("etcd")], harness::Network::Loopback);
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
//! The methods of [`Client`] cover etcd's API, and [`messages`] has their responses. A [`Session`]
//! provides locks and elections. [`Client::local_copy`], [`Client::register`], [`Client::update`]
//! and [`Get::pages`] are recipes for common tasks. At a lower level,
//! [`Client::send`] takes any unary request, [`Client::call`] a client from [`grpc`], [`Watch`] and
//! [`KeepAlive`] are streams that survive reconnects, and [`connect`] opens a single connection.
//! A [`Relay`] forwards the encoded requests of other clients.
//!
//! Any future may be dropped, as `select!` and `timeout` do. One that is *cancel safe* then loses no
//! response and leaves nothing behind. A write is not: it may still take effect, at most once.
//!
//! Invariant: a request that may have changed state is never sent twice.

pub mod grpc;
pub mod messages;

mod api;
mod client;
mod connect;
#[doc(hidden)]
pub mod contact;
mod diagnose;
mod endpoints;
mod error;
mod keepalive;
mod keys;
mod locks;
mod metrics;
mod namespace;
mod pool;
mod recipes;
mod relay;
mod retry;
mod route;
mod secure;
mod session;
mod store;
mod target;
mod unary;
mod watch;

pub use api::{
    Compare, Connect, Delete, Get, OpResponse, Put, ResponseStream, Txn, WatchBuilder, WatchStream,
};
pub use client::{Client, Config, User};
pub use connect::{Channel, Credentials, DIAL_TIMEOUT, Options, connect, connect_tls};
pub use diagnose::{Problem, diagnose};
pub use error::{Error, status_text};
pub use keepalive::KeepAlive;
pub use keys::Keys;
pub use locks::{LeaderGuard, LockGuard, Observer};
#[allow(deprecated)]
pub use locks::{Leadership, Mutex};
pub use metrics::{fetch_metrics, fetch_path};
pub use namespace::Namespace;
pub use proto::error::Error as EtcdError;
pub use recipes::{LocalCopy, Pages, Registration};
pub use relay::{Relay, RelayCall, RelayConfig, RelayStream};
pub use retry::Safety;
pub use route::use_proxy_variables;
pub use secure::Tls;
pub use session::{SESSION_TTL, Session};
pub use target::Security;
pub use tls::{Error as TlsError, Options as TlsOptions, Pem as TlsPem, Version as TlsVersion};
pub use tokio_stream::{Stream, StreamExt};
pub use types::prefix_end as end_of_prefix;
pub use types::{LeaseId, MemberId};
pub use unary::{BytesCodec, UnaryRequest};
pub use watch::Watch;
