//! The member's side of the peer protocol: the HTTP service, the HTTP client, and access control
//! for the repair routes.

mod network;
mod repair_access;
mod service;

pub use network::PeerNetwork;
pub use service::PeerService;
