//! The peer protocol outside of raft messages, and the traits for the network.
//!
//! Everything about the small endpoints (`/members`, `/version`, `/leases`, repair and so on) is
//! here: `routes` has the paths, `client` encodes requests and decodes responses, and `server` does
//! the reverse around a `Handler`. The `server` crate only adapts HTTP to [`PeerRequest`] and
//! [`PeerResponse`]. Raft's own paths under `/raft` belong to the `peer` crate.

pub(crate) mod client;
mod deadlines;
mod digest;
mod handler;
mod rank;
mod repair;
mod routes;
mod server;
mod space;
mod transport;

pub(crate) use self::client::{PeerError, PeerHash, PeerVersions};
pub(crate) use self::deadlines::{DeadlinesRequest, DeadlinesResponse, IdleLease};
pub(crate) use self::digest::{DigestRequest, DigestResponse, Sample, ValueChunk};
pub(crate) use self::handler::{Handler, LeaseError, RepairError};
pub(crate) use self::rank::{Fitness, Rank};
pub(crate) use self::repair::{CopyKind, DbCopy};
pub(crate) use self::routes::MEMBERS;
pub use self::routes::{
    CLUSTER_ID_HEADER, DIGEST, ROUTES, has_allow_header, is_repair_route, method,
};
pub(crate) use self::server::serve;
pub(crate) use self::space::SpaceReport;
pub use self::transport::{
    Alone, Database, Identity, Incoming, Method, Network, PeerRequest, PeerResponse, Peers,
    ResolveFuture, ResponseFuture,
};
