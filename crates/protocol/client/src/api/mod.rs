//! The typed methods of [`Client`](crate::Client), one module per service.
//!
//! A request with options is a builder that is sent when it is awaited; any other request is an
//! `async fn`. Both return etcd's own response message.

mod auth;
mod cluster;
mod compare;
mod connect;
mod inspect;
mod kv;
mod lease;
mod maintenance;
mod stream;
mod txn;
mod watch;

pub use compare::Compare;
pub use connect::Connect;
pub use kv::{Delete, Get, Put};
pub use stream::ResponseStream;
pub use txn::{OpResponse, Txn};
pub use watch::{WatchBuilder, WatchStream};

/// The future of an awaited builder.
type Pending<T> = std::pin::Pin<Box<dyn Future<Output = Result<T, crate::Error>> + Send>>;
