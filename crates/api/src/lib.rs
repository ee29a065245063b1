//! Every RPC as a function of a caller and a request, independent of the transport.
//!
//! Validates requests, applies the authorization table, fills response headers and returns etcd's
//! error texts. Does not know gRPC or HTTP: `rpc` and `httpd` put those in front of [`Service`].
//!
//! Invariants: a method without a row in the authorization table does not compile; a response is
//! sent only after the node has returned the result; streams buffer at most
//! [`stream::STREAM_MESSAGES_MAX`] messages.

mod caller;
pub mod check;
pub mod concurrency;
mod health;
mod overlap;
mod server;
mod service;
pub mod stream;

pub use caller::{Caller, Remote};
pub use health::{Health, Read, Versions};
pub use proto::error::Status as Error;
pub use server::{Server, Settings};
pub use service::Service;
pub use stream::{Replies, Requests, replies, requests};
