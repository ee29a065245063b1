//! The JSON gateway: etcd's v3 API as JSON over HTTP and WebSocket, compatible with grpc-gateway.
//!
//! Each route in [`ROUTES`] calls the same [`::service::Service`] method as its gRPC counterpart, in
//! process. Where etcd 3.5 and 3.7 differ, the gateway follows 3.7.
//!
//! Does not know listeners, TLS, CORS or the host whitelist; the `server` crate applies those first.
//!
//! Invariants: authorization is left to `api`; a request message that is rejected here never
//! reaches `api`; a call buffers a bounded number of messages; nothing is logged.

mod call;
mod error;
mod input;
pub mod json;
mod metadata;
mod metered;
mod metrics;
mod response;
mod routes;
mod service;
mod websocket;

pub use metrics::{CallMetrics, Metrics};
pub use response::Body;
pub use routes::{ROUTES, Route};
pub use service::Gateway;
