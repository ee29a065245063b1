//! What a call needs besides its request: the API, the metrics and the caller.

use std::sync::Arc;
use std::time::Duration;

use activity::{Activity, Source};
use service::{Caller, Remote, Service};

use crate::metrics::calls::Calls;
use crate::metrics::traffic::Traffic;

/// The flags that configure gRPC calls.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// `--max-request-bytes`.
    pub request_bytes_max: usize,
    /// `--warning-unary-request-duration`.
    pub slow_call: Duration,
    /// Enables per-method latency histograms (`--metrics=extensive`).
    pub handling_times: bool,
}

/// What all connections share.
pub(crate) struct Shared {
    pub(crate) service: Arc<dyn Service>,
    pub(crate) settings: Settings,
    pub(crate) calls: Calls,
    pub(crate) traffic: Traffic,
    pub(crate) activity: Arc<Activity>,
}

/// What the calls of one connection share as long as their credentials are the same.
pub(crate) struct Scope {
    pub(crate) shared: Arc<Shared>,
    pub(crate) remote: Remote,
    pub(crate) caller: Caller,
    /// The same as the caller's.
    pub(crate) source: Arc<Source>,
}

impl Scope {
    /// Gives the caller a new source.
    pub(crate) fn new(shared: &Arc<Shared>, remote: Remote, caller: Caller) -> Arc<Self> {
        let source = remote.source(&shared.activity);
        let caller = Caller { source: Some(Arc::clone(&source)), ..caller };
        Arc::new(Self { shared: Arc::clone(shared), remote, caller, source })
    }

    pub(crate) fn service(&self) -> &dyn Service {
        &*self.shared.service
    }
}
