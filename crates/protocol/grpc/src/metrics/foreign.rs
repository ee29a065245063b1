//! Counts and logs the calls of the JSON gateway like gRPC calls. In Go they are gRPC calls.

use std::any::Any;
use std::sync::Arc;

use activity::StreamMeter;
use bytes::Bytes;
use proto::error::Code;
use service::{Kind, Method};

use super::calls::Call;
use super::stats::Stats;
use crate::scope::Scope;

/// A call that arrived by another transport. It was canceled if it is dropped before it finishes.
pub struct ForeignCall {
    scope: Arc<Scope>,
    method: Method,
    /// `None` until a single request has been read: its upload is not part of the call.
    call: Option<Call>,
    /// Set while a unary call is served.
    stats: Option<Stats>,
}

impl ForeignCall {
    pub(crate) fn start(scope: Arc<Scope>, method: Method) -> Self {
        let call = (method.kind() == Kind::BidiStream).then(|| scope.shared.calls.start(method));
        Self { call, scope, method, stats: None }
    }

    /// Counts a request message, whose protobuf encoding is `encoded`.
    pub fn received(&mut self, request: &dyn Any, encoded: Bytes) {
        let call = self.call.get_or_insert_with(|| self.scope.shared.calls.start(self.method));
        call.received();
        if self.method.kind() == Kind::Unary {
            self.stats = Some(Stats::begin(Arc::clone(&self.scope), self.method, request, encoded));
        } else {
            StreamMeter::new(&self.scope.source).received(request, encoded.len());
        }
    }

    /// Counts a response message that has `bytes` in protobuf.
    pub fn sent(&mut self, response: &dyn Any, bytes: usize) {
        if let Some(call) = &self.call {
            call.sent();
        }
        match self.stats.take() {
            Some(mut stats) => {
                stats.replied(response);
                stats.succeed(bytes);
            }
            None => StreamMeter::new(&self.scope.source).sent(response, bytes),
        }
    }

    /// Sets the status that the call is counted with.
    pub fn finish(&mut self, code: Code) {
        if let Some(call) = &mut self.call {
            call.finish(code);
        }
        self.stats = None;
    }
}
