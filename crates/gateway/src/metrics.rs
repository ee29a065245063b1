//! The interface through which gateway calls are counted together with gRPC calls.
//!
//! In Go the gateway is a gRPC client, so its calls appear in the `grpc_server_*` metrics. Those
//! counters belong to the `rpc` crate, which this crate may not depend on.

use proto::error::Code;

use crate::Route;

/// The counters of all methods.
pub trait Metrics: Send + Sync + 'static {
    /// Counts the start of a call.
    fn start(&self, route: &Route) -> Box<dyn CallMetrics>;
}

/// The counters of one call. A call that is dropped without [`finish`](Self::finish) was canceled.
pub trait CallMetrics: Send + Sync {
    /// Counts a request message.
    fn received(&self);
    /// Counts a response message.
    fn sent(&self);
    /// Records the call's status.
    fn finish(&self, code: Code);
}
