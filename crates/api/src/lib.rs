//! A member's implementation of [`service::Service`], on top of `node`.
//!
//! Validates requests, applies the authorization table, fills response headers and returns etcd's
//! error texts. Does not know gRPC or HTTP.
//!
//! Invariants: a method without a row in the authorization table does not compile; a response is
//! sent only after the node has returned the result.

mod server;

pub use server::availability::is_for_operators;
pub use server::{Deployment, LeaseKeys, Quotas, Server, Settings};
