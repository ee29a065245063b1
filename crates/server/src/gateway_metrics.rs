//! Counts the JSON gateway's calls in the `grpc_server_*` metrics, as Go does.

use std::sync::{Mutex, MutexGuard, PoisonError};

use gateway::{CallMetrics, Route};
use proto::error::Code;
use rpc::Grpc;

/// The gRPC counters, as the gateway uses them.
pub struct GatewayMetrics(pub Grpc);

struct GatewayCall(Mutex<rpc::Call>);

impl gateway::Metrics for GatewayMetrics {
    fn start(&self, route: &Route) -> Box<dyn CallMetrics> {
        let call = self.0.start_call(route.service, route.method);
        Box::new(GatewayCall(Mutex::new(call.expect("every route is a gRPC method"))))
    }
}

impl GatewayCall {
    fn lock(&self) -> MutexGuard<'_, rpc::Call> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl CallMetrics for GatewayCall {
    fn received(&self) {
        self.lock().received();
    }

    fn sent(&self) {
        self.lock().sent();
    }

    fn finish(&self, code: Code) {
        self.lock().finish(code);
    }
}
