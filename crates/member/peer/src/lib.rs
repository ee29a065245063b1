//! The transport between members, called rafthttp in Go (`docs/dev/formats/peer.md`): streams,
//! pipeline, snapshots and probing.
//!
//! * [`Transport`]: sends messages to peers and serves their requests under `/raft`.
//! * [`Inbound`]: messages from peers, and delivery reports.
//! * [`Statistics`]: optional counts and latencies of append messages.
//! * [`client`]: single requests to a peer's other endpoints.
//! * [`append_stream`], [`message_stream`]: the codecs of the two streams, without I/O.
//!
//! The crate knows nothing of raft's rules, membership decisions, or how connections are accepted.
//!
//! Invariants: no call waits for a peer; every queue is bounded by count and by bytes; input from a
//! peer never causes a panic, or an allocation larger than the bytes received plus a bound.

mod address;
pub mod append_stream;
mod chunks;
pub mod client;
mod client_pool;
mod connect;
mod exits;
mod frame;
mod headers;
mod http_pool;
mod inbound;
pub mod limits;
mod members;
pub mod message_stream;
mod metrics;
mod options;
mod peer;
mod peer_status;
mod pipeline;
mod probe;
mod queue;
mod reader;
mod reply;
mod serve;
mod shared;
mod snapshot_receive;
mod snapshot_send;
mod statistics;
mod stream_kind;
mod stream_writer;
mod transport;
mod unlisted_source;
#[cfg(test)]
mod waits_test;

pub use address::{Address, PeerUrl};
pub use chunks::Chunks;
pub use connect::{Connector, Plain, Secure};
pub use dial::http1::Io;
pub use frame::Error as StreamError;
pub use inbound::{Event, Inbound, SnapshotOutcome};
pub use membership::UrlError;
pub use options::Options;
pub use reply::ReplyBody;
pub use serve::ROUTES;
pub use statistics::{Appends, FollowerStatistics, Rate, Statistics};
pub use transport::Transport;
