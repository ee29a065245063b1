//! The client library: failover between members, token renewal, watches and leases that survive
//! reconnects, sessions, locks, elections, and the generated gRPC clients.
//!
//! [`Client::call`] sends one request; [`Watch`], [`KeepAlive`], [`Session`], [`Mutex`],
//! [`Leadership`] and [`Observer`] are built on it. [`connect`] opens a single connection.
//! [`Client::with_tls`] and [`connect_tls`] take certificates, as a [`Tls`].
//!
//! Invariant: a request that may have changed state is never sent twice.

mod client;
mod connect;
mod election;
mod error;
mod keepalive;
mod mutex;
mod secure;
mod session;
mod store;
mod target;
mod watch;

pub use client::{Client, Config, Safety, User};
pub use concurrency::prefix_end as end_of_prefix;
pub use connect::{Channel, Credentials, DIAL_TIMEOUT, Options, connect, connect_tls};
pub use election::{Leadership, Observer};
pub use error::{Error, status_text};
pub use keepalive::KeepAlive;
pub use mutex::Mutex;
pub use secure::Tls;
pub use session::{SESSION_TTL, Session};
pub use target::Security;
pub use tls::{Error as TlsError, Options as TlsOptions};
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
}
