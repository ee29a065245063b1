//! An etcd client: keys, transactions, watches, leases, locks, elections and administration, with
//! balancing, failover and token renewal.
//!
//! Start with [`Client::connect`]. The crate `oxetcd` re-exports this one. Its front page has the
//! introduction and the examples, and defines *cancel safe*.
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
pub use metrics::{fetch_metrics, fetch_path};
pub use namespace::Namespace;
pub use proto::error::Error as EtcdError;
pub use recipes::{LocalCopy, Pages, Registration};
pub use relay::{Relay, RelayCall, RelayConfig, RelayStream};
pub use retry::Safety;
pub use route::{dial_count, use_proxy_variables};
pub use secure::Tls;
pub use session::{SESSION_TTL, Session};
pub use target::Security;
pub use tls::{Error as TlsError, Options as TlsOptions, Pem as TlsPem, Version as TlsVersion};
pub use tokio_stream::{Stream, StreamExt};
pub use types::prefix_end as end_of_prefix;
pub use types::{LeaseId, MemberId};
pub use unary::{BytesCodec, UnaryRequest};
pub use watch::Watch;
