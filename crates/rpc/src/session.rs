//! From the head of a request to a call: checks the metadata, and finds the method and the caller.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use activity::Activity;
use env::RealClock;
use http2::Head;
use proto::error::{Error as EtcdError, Status};
use service::{Caller, DynService, Remote};
use telemetry::Registry;

use crate::exchange::GrpcExchange;
use crate::methods::{Kind, Method, names};
use crate::metrics::calls::Calls;
use crate::metrics::foreign::ForeignCall;
use crate::metrics::traffic::{Traffic, VersionCounters};
use crate::scope::{Scope, Settings, Shared};
use crate::wire::inbox::Inbox;
use crate::wire::metadata::{CallHead, Metadata};

/// How much larger than `--max-request-bytes` a message may be (etcd's `grpcOverheadBytes`).
const OVERHEAD_BYTES: usize = 512 << 10;

/// The gRPC services of a member or a proxy. Cheap to clone.
#[derive(Clone)]
pub struct Grpc(Arc<Shared>);

impl Grpc {
    /// Creates the services on top of an API, and registers their metrics.
    #[must_use]
    pub fn new(service: Arc<impl DynService>, settings: Settings, registry: &Registry) -> Self {
        let traffic = Traffic::new(registry);
        let calls = Calls::new(registry, settings.handling_times);
        let activity = Arc::new(Activity::new(Arc::new(RealClock::new())));
        Self(Arc::new(Shared { service, settings, calls, traffic, activity }))
    }

    /// Counts the calls in a member's activity, whose timeline tells where a slow one waited.
    ///
    /// # Panics
    /// If the services have been cloned.
    #[must_use]
    pub fn with_activity(mut self, activity: Arc<Activity>) -> Self {
        Arc::get_mut(&mut self.0).expect("the services are not shared yet").activity = activity;
        self
    }

    /// Counts the start of a call that arrives by another transport, and sets the caller's source.
    /// `None` for an unknown method.
    #[must_use]
    pub fn start_call(
        &self,
        (service, method): (&str, &str),
        remote: Remote,
        caller: &mut Caller,
    ) -> Option<ForeignCall> {
        let method = Method::named(service, method).ok()?;
        let scope = Scope::new(&self.0, remote, Caller::default());
        caller.source = Some(Arc::clone(&scope.source));
        Some(ForeignCall::start(scope, method))
    }

    /// The services for one connection.
    #[must_use]
    pub fn session(&self, remote: Remote) -> Session {
        let scope = Scope::new(&self.0, remote, Caller::default());
        Session { scope, versions: VersionCounters::default() }
    }
}

impl fmt::Debug for Grpc {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Grpc").finish_non_exhaustive()
    }
}

/// Opens the calls of one connection.
pub struct Session {
    /// The scope of the latest call, which the next one usually shares.
    scope: Arc<Scope>,
    versions: VersionCounters,
}

impl Session {
    /// The exchange that serves a request. `None` if it has no gRPC content type.
    pub fn open(&mut self, request: Head<'_, Metadata>) -> Option<GrpcExchange> {
        let head = CallHead::new(request.meanings())?;
        let method = self.admit(&head, request.path());
        let bytes_max = self.scope.shared.settings.request_bytes_max.saturating_add(OVERHEAD_BYTES);
        let inbox = Inbox::new(bytes_max, head.is_gzip());
        Some(GrpcExchange::new(self.scope_of(&head), method, inbox, head.timeout))
    }

    /// Counts a call with well-formed metadata, and finds its method.
    fn admit(&mut self, head: &CallHead<'_>, path: &[u8]) -> Result<Method, Status> {
        if let Some(refusal) = head.refusal {
            return Err(refusal.clone());
        }
        let method = match head.method {
            Some(method) => Ok(method),
            None => {
                let path = String::from_utf8_lossy(path);
                let (service, name) = names(&path)?;
                Method::named(service, name)
            }
        };
        let kind = method.as_ref().map_or(Kind::Unary, |method| method.kind());
        self.versions.count(&self.scope.shared.traffic, head.client_version, kind);
        if head.timeout == Some(Duration::ZERO) {
            return method.and(Err(EtcdError::ContextDeadlineExceeded.into()));
        }
        method
    }

    fn scope_of(&mut self, head: &CallHead<'_>) -> Arc<Scope> {
        let Scope { shared, remote, caller, .. } = &*self.scope;
        let common_name = remote.common_name().filter(|_| !head.is_from_gateway);
        let (token, requires_leader) = (head.token(), head.requires_leader());
        let latest = (caller.token.as_deref(), caller.requires_leader, caller.common_name.as_ref());
        if latest != (token, requires_leader, common_name) {
            let (token, common_name) = (token.map(str::to_owned), common_name.cloned());
            let caller = Caller { token, requires_leader, common_name, source: None };
            self.scope = Scope::new(shared, remote.clone(), caller);
        }
        Arc::clone(&self.scope)
    }
}
