//! Opens the TCP connections of peers, clients, proxies and discovery.
//!
//! [`resolve`] looks up a name, [`race`] dials its addresses, and [`connect`] does both. The
//! resulting [`Stream`] fails once the other host has stopped acknowledging it.
//!
//! Does not know TLS or HTTP. The caller sets the timeouts, and may drop any future.
//!
//! Invariant: a lookup's result is never reused, because a pod's address can pass to another
//! cluster.

mod lookup;
mod race;
mod send_queue;
mod stream;

pub use lookup::{resolve, resolve_host_port};
pub use race::{connect, race};
pub use stream::Stream;
