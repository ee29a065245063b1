//! The interface through which gateway calls are counted together with gRPC calls.
//!
//! In Go the gateway is a gRPC client, so its calls appear in the `grpc_server_*` metrics. Those
//! counters belong to the `grpc` crate, which this crate may not depend on.

use std::any::Any;

use bytes::Bytes;
use proto::error::Code;
use service::{Caller, Remote};

use crate::Route;

/// The counters of all methods.
pub trait Metrics: Send + Sync + 'static {
    /// Counts the start of a call, and sets the caller's source.
    fn start(&self, route: &Route, remote: Remote, caller: &mut Caller) -> Box<dyn CallMetrics>;
}

/// The counters of one call. A call that is dropped without [`finish`](Self::finish) was canceled.
pub trait CallMetrics: Send + Sync {
    /// Counts a request message, whose protobuf encoding is `encoded`.
    fn received(&self, request: &dyn Any, encoded: Bytes);
    /// Counts a response message that has `bytes` in protobuf.
    fn sent(&self, response: &dyn Any, bytes: usize);
    /// Records the call's status.
    fn finish(&self, code: Code);
}
