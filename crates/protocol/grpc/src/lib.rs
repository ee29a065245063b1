//! The gRPC transport of the API: a call is an [`http2::Exchange`] that runs in its connection's
//! task.
//!
//! Converts requests into calls of [`service::Service`], and converts the responses, errors and
//! streams back, with grpc-go's texts. Does not know the store, sockets or HTTP routes.
//!
//! Invariants: a handler makes no decisions, because authorization and semantics belong to `api`; a
//! call has no task, timer or header map of its own.

mod exchange;
mod handlers;
mod methods;
mod metrics;
mod scope;
mod session;
mod wire;

pub use exchange::GrpcExchange;
pub use metrics::foreign::ForeignCall;
pub use scope::Settings;
pub use session::{Grpc, Session};
pub use wire::metadata::Metadata;
