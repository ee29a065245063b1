//! The member's side of the peer protocol: the HTTP service, the HTTP client, and access control
//! for the routes that only members may use.

mod connections;
mod guard;
mod local_address;
mod network;
mod service;
mod start;
mod wait;

pub use connections::PeerConnections;
pub use local_address::local_address;
pub use network::PeerNetwork;
pub use service::PeerService;
pub use start::StartingPeers;
pub use wait::PeerWait;
