//! Counts the JSON gateway's calls in the `grpc_server_*` metrics, as Go does, and in the member's
//! activity.

use std::any::Any;
use std::sync::{Mutex, MutexGuard};

use bytes::Bytes;
use grpc::{ForeignCall, Grpc};
use json_gateway::{CallMetrics, Route};
use proto::error::Code;
use service::{Caller, Remote};
use types::locked;

/// The gRPC counters, as the gateway uses them.
pub struct GatewayMetrics(pub Grpc);

struct GatewayCall(Mutex<ForeignCall>);

impl json_gateway::Metrics for GatewayMetrics {
    fn start(&self, route: &Route, remote: Remote, caller: &mut Caller) -> Box<dyn CallMetrics> {
        let call = self.0.start_call(route.method, remote, caller);
        Box::new(GatewayCall(Mutex::new(call)))
    }
}

impl GatewayCall {
    fn lock(&self) -> MutexGuard<'_, ForeignCall> {
        locked(&self.0)
    }
}

impl CallMetrics for GatewayCall {
    fn received(&self, request: &dyn Any, encoded: Bytes) {
        self.lock().received(request, encoded);
    }

    fn sent(&self, response: &dyn Any, bytes: usize) {
        self.lock().sent(response, bytes);
    }

    fn finish(&self, code: Code) {
        self.lock().finish(code);
    }
}
