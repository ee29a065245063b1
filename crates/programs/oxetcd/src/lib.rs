//! etcd for Rust programs: the client, and with the feature `server` a member inside the process.
//!
//! The client has keys, transactions, watches, leases, locks, elections and administration, with
//! balancing, failover and token renewal. It runs on tokio, and also works with Go etcd. Start with
//! [`Client::connect`], where `endpoints` is a list such as `["localhost:2379"]`:
//!
//! ```
//! # #[cfg(not(feature = "server"))] fn main() {}
//! # #[cfg(feature = "server")]
//! # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let server = oxetcd::Server::builder().start().await?;
//! # let endpoints = server.client_urls();
//! use oxetcd::{Client, Compare, Keys, Put, StreamExt};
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
//! # Watching keys
//!
//! To miss no change, read the keys first, and start [`Client::watch`] at the next revision:
//!
//! ```no_run
//! use oxetcd::{Client, Error, Keys, StreamExt};
//!
//! async fn follow_jobs(client: &Client) -> Result<(), Error> {
//!     let jobs = client.get(Keys::prefix("jobs/")).await?;
//!     println!("{:?}", jobs.kvs);
//!
//!     let next = jobs.header.unwrap_or_default().revision + 1;
//!     let mut changes = client.watch(Keys::prefix("jobs/")).start_revision(next).await?;
//!     while let Some(response) = changes.try_next().await? {
//!         println!("{:?}", response.events);
//!     }
//!     Ok(())
//! }
//! ```
//!
//! # Taking a lock
//!
//! [`Session::lock`] ties a lock to a lease, which expires if the process dies. A stalled process
//! can lose its lock without noticing, so make each write depend on [`LockGuard::is_owner`]:
//!
//! ```no_run
//! use std::sync::Arc;
//!
//! use oxetcd::{Client, Error, Put, SESSION_TTL, Session};
//!
//! async fn write_report(client: Arc<Client>) -> Result<bool, Error> {
//!     let session = Session::new(Arc::clone(&client), SESSION_TTL).await?;
//!     let lock = session.lock("locks/report").await?;
//!
//!     let write = client.txn().when(lock.is_owner()).then(Put::new("report", "done")).await?;
//!
//!     lock.unlock().await?;
//!     session.close().await?;
//!     Ok(write.succeeded)
//! }
//! ```
//!
//! # Cancel safety
//!
//! Any future may be dropped, as `select!` and `timeout` do. One that is *cancel safe* then loses no
//! response and leaves nothing behind. A write is not: it may still take effect, at most once.
//!
//! # The feature `server`
//!
//! This feature adds a member that runs inside your process, for tests or for a program that brings
//! its own store.
#![cfg_attr(feature = "server", doc = "Start with [`Server::builder`], which has an example.")]
#![cfg_attr(
    not(feature = "server"),
    doc = "Add `--features server` to `cargo doc` to see its API."
)]
//!
//! # Invariants
//!
//! - A request that may have changed state is never sent twice.
//! - Every type in a signature can be named through this crate.
//! - Without `server`, the crate does not depend on the storage engine.

#[cfg(feature = "server")]
mod embedded;

pub use client::*;
#[cfg(feature = "server")]
pub use {
    config::Error as ConfigError,
    embedded::{Server, ServerBuilder, ServerError},
    server::{DiscoveryError, Error as MemberError, StartCause},
};
pub use {prost, proto, tonic, types};
