//! HTTP: listeners, connections, and the plain endpoints beside gRPC.
//!
//! Does not know the store: endpoints get their data from a [`service::Service`]. Does not know
//! gRPC: the caller serves such requests as [`http2::Exchange`]s. HTTP/1 runs on hyper, and HTTP/2
//! on the `http2` crate.
//!
//! Invariants: an accept error never stops a listener; a connection that sends nothing is closed
//! after [`limits::FIRST_BYTES_TIMEOUT`].
//!
//! # Minor differences from Go etcd
//!
//! | case | Go | oxetcd |
//! |---|---|---|
//! | an empty line before a request | rejects it | skips it |
//! | a folded header, or more than 1,024 headers | accepts it | rejects it |
//! | a request line longer than 4 KiB on a client listener | drops the connection | responds |
//! | response to `CONNECT` | has a body | has none |
//! | `/members/promote` or `/raft/stream` without the trailing slash | redirects | does not redirect |
//! | an empty `POST /leases/internal` | panics in the handler | responds |

mod availability;
#[cfg(test)]
mod borrowed_test;
mod connection;
mod descriptors;
mod endpoints;
mod gzip;
mod half_close;
pub mod head;
mod health;
pub mod limits;
mod linger;
pub mod listener;
mod multiplex;
mod preface;
mod query;
pub mod reply;
pub mod serve;
mod unopened;
#[cfg(test)]
mod waits_test;

pub use availability::{Availability, OUT_OF_SERVICE};
pub use connection::{Connection, Security};
pub use descriptors::{Descriptors, descriptor_limit, proxy_descriptors};
pub use endpoints::{Endpoints, ROUTES};
pub use listener::{Address, Listener, Stream};
pub use multiplex::RequestBody;
pub use reply::Reply;
pub use serve::{Limits, PingPolicy, serve, serve_with_exchanges};
pub use unopened::{Unopened, reply_while_unopened};
