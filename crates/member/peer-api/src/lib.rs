//! The peer protocol outside of raft messages, and the traits for the network.
//!
//! `routes` is the table of the endpoints (`/members`, `/version`, `/leases`, repair and so on),
//! and serves them through a `Handler`. `client` queries them. The `server` crate adapts HTTP to
//! [`PeerRequest`] and [`PeerResponse`], and enforces each route's [`Access`]. Raft's own paths
//! under `/raft` belong to the `peer` crate.

mod client;
mod digest;
mod go_messages;
mod messages;
mod refusal;
mod repair;
pub mod routes;
mod rule;
mod transport;
mod wire;

pub use self::client::{PeerClient, PeerError};
pub use self::digest::{DigestRequest, DigestResponse, Sample, ValueChunk};
pub use self::go_messages::*;
pub use self::messages::*;
pub use self::refusal::{LeaseError, Refusal, RepairError};
pub use self::repair::*;
pub use self::routes::{Handler, serve, serve_renewal};
pub use self::routes::{JOIN_REPORT, MEMBER_LIST, RENEWAL, RULES, rule_for};
pub use self::rule::{Access, Rule};
pub use self::transport::{
    Alone, CLUSTER_ID_HEADER, Database, FirstStart, Identity, Incoming, Method, Network,
    PeerRequest, PeerResponse, Peers, ResolveFuture, ResponseFuture,
};
pub use self::wire::{NoBody, Response};
