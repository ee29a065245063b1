//! The client library: members with failover, tokens and their renewal, watches and leases that
//! outlive a connection, sessions, locks and elections; and the generated calls.
//!
//! [`Client::call`] sends one call; [`Watch`], [`KeepAlive`], [`Session`], [`Mutex`],
//! [`Leadership`] and [`Observer`] are built on it. [`connect`] gives one connection.
//! [`Client::with_tls`] and [`connect_tls`] take certificates, as a [`Tls`].
//!
//! Invariant: a call that may have changed something is never sent twice.

mod client;
mod connect;
mod election;
mod error;
mod keepalive;
mod mutex;
mod queue;
mod secure;
mod session;
mod target;
mod watch;

pub use client::{Client, Config, Safety, User};
pub use connect::{Channel, Credentials, DIAL_TIMEOUT, Options, connect, connect_tls};
pub use election::{Leadership, Observer};
pub use error::{Error, status_text};
pub use keepalive::KeepAlive;
pub use mutex::Mutex;
pub use queue::end_of_prefix;
pub use secure::Tls;
pub use session::{SESSION_TTL, Session};
pub use target::Security;
pub use tls::{Error as TlsError, Options as TlsOptions};
pub use watch::Watch;

/// The generated calls, one module per service.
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
