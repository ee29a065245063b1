//! From the head of a request to a call: checks the metadata, and finds the method and the caller.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use activity::Activity;
use env::RealClock;
use http2::Head;
use proto::error::{Error as EtcdError, Status};
use service::{Caller, Kind, Method, Remote, Service};
use telemetry::Registry;

use crate::exchange::GrpcExchange;
use crate::methods::{named, names};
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
    /// Creates the services on top of an API, and registers their metrics. A member passes its
    /// `activity`, which counts the calls and whose timeline shows where a slow one waited.
    #[must_use]
    pub fn new(
        service: Arc<impl Service>,
        settings: Settings,
        activity: Option<Arc<Activity>>,
        registry: &Registry,
    ) -> Self {
        let traffic = Traffic::new(registry);
        let calls = Calls::new(registry, settings.handling_times);
        let activity =
            activity.unwrap_or_else(|| Arc::new(Activity::new(Arc::new(RealClock::new()))));
        Self(Arc::new(Shared { service, settings, calls, traffic, activity }))
    }

    /// Counts the start of a call that arrives by another transport, and sets the caller's source.
    #[must_use]
    pub fn start_call(&self, method: Method, remote: Remote, caller: &mut Caller) -> ForeignCall {
        let scope = Scope::new(&self.0, remote, Caller::default());
        caller.source = Some(Arc::clone(&scope.source));
        ForeignCall::start(scope, method)
    }

    /// The services for one connection.
    #[must_use]
    pub fn session(&self, remote: Remote) -> Session {
        let caller = Caller { connection: Some(remote.connection()), ..Caller::default() };
        let scope = Scope::new(&self.0, remote, caller);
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
        let mut inbox = Inbox::new(bytes_max, head.is_gzip());
        if let Ok(method) = method {
            inbox.charge_to(self.scope.remote.allotment(method), method.kind());
        }
        Some(GrpcExchange::new(self.scope_of(&head), method, inbox, &head))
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
                named(service, name)
            }
        };

        let kind = method.as_ref().map_or(Kind::Unary, |method| method.kind());
        self.versions.count(&self.scope.shared.traffic, head.client_version, kind);

        // A call whose deadline has already passed is not executed. An unknown method keeps its own
        // error.
        if head.timeout == Some(Duration::ZERO) {
            return method.and(Err(EtcdError::ContextDeadlineExceeded.into()));
        }
        method
    }

    fn scope_of(&mut self, head: &CallHead<'_>) -> Arc<Scope> {
        let Scope { shared, remote, caller, .. } = &*self.scope;
        if let Some(caller) = changed_caller(caller, remote, head) {
            self.scope = Scope::new(shared, remote.clone(), caller);
        }
        Arc::clone(&self.scope)
    }
}

/// The caller of a call, unless it is the same as the connection's `latest`.
fn changed_caller(latest: &Caller, remote: &Remote, head: &CallHead<'_>) -> Option<Caller> {
    let common_name = remote.user(head.is_forwarded);
    let token = head.token();
    let requires_leader = head.requires_leader();
    let known = (latest.token.as_deref(), latest.requires_leader, latest.common_name.as_ref());
    let client_api = head.client_api.unwrap_or_default();
    let accepts_learner = head.accepts_learner;
    let is_changed = known != (token, requires_leader, common_name)
        || (client_api, accepts_learner) != (latest.client_api, latest.accepts_learner);
    if !is_changed {
        return None;
    }

    Some(Caller {
        token: token.map(str::to_owned),
        requires_leader,
        accepts_learner,
        needs_two_passes: false,
        client_api,
        common_name: common_name.cloned(),
        connection: latest.connection,
        source: None,
        stream_login: None,
        audit: None,
    })
}

#[cfg(test)]
mod tests {
    use http2::Meaning;
    use service::ConnectionId;

    use super::*;

    #[test]
    fn connection_id_survives_changes_of_metadata() {
        let remote = Remote::new("@");
        let connection = Some(ConnectionId::unique());
        let mut caller = Caller { connection, ..Caller::default() };
        for (name, value) in [("token", "a"), ("token", "b"), ("hasleader", "true")] {
            let headers = [
                Metadata::parse(b"content-type", b"application/grpc"),
                Metadata::parse(name.as_bytes(), value.as_bytes()),
            ];
            let head = CallHead::new(headers.iter()).unwrap();
            caller = changed_caller(&caller, &remote, &head).unwrap();
            assert_eq!(caller.connection, connection);
            assert_eq!(changed_caller(&caller, &remote, &head), None);
        }
    }
}
