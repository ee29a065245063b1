//! The member's side of the peer protocol: the HTTP service, the HTTP client, and access control
//! for the repair routes.

mod connections;
mod local_address;
mod network;
mod repair_access;
mod service;
mod start;

pub use connections::PeerConnections;
pub use local_address::local_address;
pub use network::PeerNetwork;
pub use service::PeerService;
pub use start::StartingPeers;
