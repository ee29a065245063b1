//! How the listeners of a member that is out of service send clients to other members.
//!
//! - An open HTTP/2 connection gets GOAWAY.
//! - A new one gets nothing before its first request. gRPC's balancers wait for the server's
//!   SETTINGS, so they keep their calls on other members, while operators' tools get through.
//! - An HTTP/1 connection is closed after a response with status 503.
//! - A connection that is half-closed without data gets [`OUT_OF_SERVICE`].
//!
//! A starting member lets a connection or a data request wait for [`START_TIMEOUT`], and then
//! resets it. For any other reason a member *looks dead* at once, because every client leaves a
//! dead member, and few leave one that returns errors or stays silent:
//!
//! - A data request resets its connection, if that is HTTP/1 or a new HTTP/2 connection. oxetcd's
//!   client gets the refusal instead, which allows it to repeat a write.
//! - A new HTTP/2 connection is also reset if it sends no request.
//!
//! An HTTP/1 request with the header [`ACCEPT_REFUSAL`] neither waits nor resets its connection. It
//! gets status 503, which allows the v2 proxy to send a write to another member.
//!
//! A listener without descriptors for further clients looks dead to them too, except to probes. On
//! HTTP/2 it refuses only the stream, since a probe may follow on the same connection.
//!
//! Invariant: a request that finds the member looking dead reaches no handler.

use std::time::Duration;

use http2::Head;
use service::Outage;
use tokio::sync::watch;

/// The response to the TCP gateway's probe. It is sent before any TLS handshake, for which the
/// gateway has no certificate.
pub const OUT_OF_SERVICE: &[u8] = b"out of service\n";

/// The v2 proxy sends this header with every write.
pub(crate) const ACCEPT_REFUSAL: &str = "x-etcd-accept-refusal";

/// How long a member that looks dead waits for the first request of an HTTP/2 connection.
const FIRST_REQUEST_TIMEOUT: Duration = Duration::from_millis(250);
/// With TLS, oxetcd's client waits this long for the server's first bytes before it sends a
/// request.
const TLS_CLIENT_DELAY: Duration = Duration::from_millis(200);

/// Longer than an ordinary start, and short enough for a lease of 10 s to be renewed elsewhere.
/// Immediate resets would raise the backoff of all clients while a whole cluster starts.
const START_TIMEOUT: Duration = Duration::from_secs(5);

/// The beginnings of the paths that a full listener serves: the HTTP checks, and the calls of
/// `etcdctl endpoint health` and `endpoint status`. gRPC's health check must fail, because clients
/// choose their member by it.
const PROBE_PATHS: [&str; 9] = [
    "/health",
    "/livez",
    "/readyz",
    "/metrics",
    "/version",
    "/etcdserverpb.Auth/Authenticate",
    "/etcdserverpb.KV/Range",
    "/etcdserverpb.Maintenance/Alarm",
    "/etcdserverpb.Maintenance/Status",
];

/// Whether the server of a listener is in service. The default always is.
#[derive(Clone, Debug, Default)]
pub struct Availability(Source);

#[derive(Clone, Debug, Default)]
enum Source {
    #[default]
    Always,
    Member(Member),
    Full,
}

#[derive(Clone, Debug)]
struct Member {
    outage: watch::Receiver<Option<Outage>>,
    is_data_path: fn(&[u8]) -> bool,
}

/// The effect of a request on its connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Reception {
    /// The handler responds, or refuses.
    Serve,
    /// The handler waits for the start, and [`Availability::start_timeout`] resets the connection.
    Wait,
    Reset,
}

impl Availability {
    /// For a connection that a full listener has accepted.
    pub(crate) const FULL: Self = Self(Source::Full);

    /// Follows a member's reason for being out of service. `is_data_path` selects the requests for
    /// which the member can look dead, by their path without the query.
    #[must_use]
    pub const fn new(
        outage: watch::Receiver<Option<Outage>>,
        is_data_path: fn(&[u8]) -> bool,
    ) -> Self {
        Self(Source::Member(Member { outage, is_data_path }))
    }

    pub(crate) fn is_in_service(&self) -> bool {
        match &self.0 {
            Source::Always => true,
            Source::Member(member) => member.outage.borrow().is_none(),
            Source::Full => false,
        }
    }

    pub(crate) fn outage(&self) -> Option<Outage> {
        match &self.0 {
            Source::Member(member) => *member.outage.borrow(),
            Source::Always | Source::Full => None,
        }
    }

    pub(crate) const fn is_full(&self) -> bool {
        matches!(self.0, Source::Full)
    }

    /// The treatment of a request for `path`.
    pub(crate) fn admit(&self, path: &[u8]) -> Reception {
        let is_probe = || PROBE_PATHS.iter().any(|it| path.starts_with(it.as_bytes()));
        let member = match &self.0 {
            Source::Member(member) => member,
            Source::Full if !is_probe() => return Reception::Reset,
            Source::Full | Source::Always => return Reception::Serve,
        };

        let outage = *member.outage.borrow();
        let Some(outage) = outage else { return Reception::Serve };
        if !(member.is_data_path)(path) {
            Reception::Serve
        } else if outage.is_startup() {
            Reception::Wait
        } else {
            Reception::Reset
        }
    }

    /// Like [`admit`](Self::admit), on an HTTP/2 connection that has never found the server in
    /// service.
    pub(crate) fn admit_http2<M>(&self, head: Head<'_, M>) -> Reception {
        let path = head.path().split(|byte| *byte == b'?').next().unwrap_or_default();
        if !self.is_full() && is_from_oxetcd_client(head) {
            Reception::Serve
        } else {
            self.admit(path)
        }
    }

    /// Resolves after [`START_TIMEOUT`], unless the server enters service before.
    pub(crate) async fn start_timeout(self) {
        if tokio::time::timeout(START_TIMEOUT, self.in_service()).await.is_ok() {
            std::future::pending().await
        }
    }

    /// Resolves when a new HTTP/2 connection is reset, unless it has sent a request.
    pub(crate) async fn first_request_timeout(self, is_tls: bool) {
        if !self.is_full() {
            let _ = tokio::time::timeout(START_TIMEOUT, self.wait_until(looks_dead)).await;
        }
        let delay = if is_tls { TLS_CLIENT_DELAY } else { Duration::ZERO };
        tokio::time::sleep(delay + FIRST_REQUEST_TIMEOUT).await;
    }

    /// Resolves once the server is in service.
    pub async fn in_service(self) {
        self.wait_until(|outage| outage.is_none()).await;
    }

    /// Resolves once the member is out of service.
    pub(crate) async fn out_of_service(self) {
        self.wait_until(|outage| outage.is_some()).await;
    }

    async fn wait_until(self, is_wanted: fn(Option<Outage>) -> bool) {
        let is_reached = match self.0 {
            Source::Member(mut member) => {
                member.outage.wait_for(|now| is_wanted(*now)).await.is_ok()
            }
            Source::Always => is_wanted(None),
            Source::Full => false,
        };
        if !is_reached {
            std::future::pending().await
        }
    }
}

fn looks_dead(outage: Option<Outage>) -> bool {
    outage.is_some_and(|outage| !outage.is_startup())
}

/// Every release of the client sends both headers. Go's client has another user agent, and other
/// users of tonic send no API version.
fn is_from_oxetcd_client<M>(head: Head<'_, M>) -> bool {
    head.fields().any(|field| field.name == b"client-api-version")
        && head.fields().any(|it| it.name == b"user-agent" && it.value.starts_with(b"tonic/"))
}
