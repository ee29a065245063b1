//! Opens the TCP connections of peers, clients, proxies and discovery.
//!
//! [`resolve`] looks up a name, [`race`] dials its addresses, and [`connect`] does both. The
//! resulting [`Stream`] fails once the other host has stopped acknowledging it.
//!
//! [`http1`] sends requests over such a stream, and [`liveness`] detects hung members.
//!
//! Does not know TLS. The caller sets the timeouts, and may drop any future.
//!
//! Invariant: a lookup's result is never reused, because a pod's address can pass to another
//! cluster.
//!
//! On a busy connection, detecting a dead host needs Linux and `AF_NETLINK` sockets. It does not
//! work behind a relay that acknowledges data and then loses it; there, give `grpc-proxy`
//! `--dial-keepalive-time=10s`.

pub mod http1;
pub mod liveness;
mod lookup;
mod race;
mod send_queue;
mod stream;

pub use lookup::{resolve, resolve_host_port};
pub use race::{connect, race};
pub use stream::Stream;
