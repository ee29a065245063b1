//! HTTP: listeners, connections, and the plain endpoints beside gRPC.
//!
//! Does not know the store: endpoints get their data from a [`service::Service`]. Does not know
//! gRPC: such requests go to the HTTP service that the caller provides.
//!
//! Invariants: an accept error never stops a listener; a connection that sends nothing is closed
//! after [`limits::FIRST_BYTES_TIMEOUT`].

mod connection;
mod endpoints;
mod first_byte_timeout;
pub mod head;
mod health;
pub mod limits;
mod linger;
pub mod listener;
mod pings;
mod query;
pub mod reply;
pub mod serve;
mod write_coalescing;

pub use connection::{Connection, Security};
pub use endpoints::{Endpoints, ROUTES};
pub use listener::{Address, Listener, Stream};
pub use pings::PingPolicy;
pub use reply::Reply;
pub use serve::{Limits, serve};
