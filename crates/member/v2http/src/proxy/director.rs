//! The endpoints that requests go to: their order, their availability and their idle connections.

use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use bytes::Bytes;
use dial::liveness::{Member, Monitor, Probe, Schedule};
use env::{RealRng, Rng};
use http::header::HOST;
use http::{Request, Uri};
use http_body_util::{BodyExt, Full};
use hyper_util::client::legacy::Client;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use peer::PeerUrl;
use types::locked;

use crate::proxy::dialer::{Dialer, TimedIo};

/// The idle connections kept for each endpoint, as in Go.
const IDLE_CONNECTIONS_MAX: usize = 128;

const SCHEDULE: Schedule = Schedule { silent_seconds: 5, probes_unused: true };

/// The client URLs of the cluster's members.
pub(super) struct Director {
    dialer: Dialer,
    monitor: Monitor,
    failure_wait: Duration,
    endpoints: Mutex<Vec<Arc<Endpoint>>>,
}

/// One client URL.
pub(super) struct Endpoint {
    pub(super) url: PeerUrl,
    /// Dials `url`, whatever the authority of a request's URI is.
    pub(super) client: Client<Target, Full<Bytes>>,
    pub(super) member: Arc<Member>,
    failed_at: Mutex<Option<Instant>>,
}

impl Director {
    pub(super) fn new(dialer: Dialer, failure_wait: Duration) -> Self {
        Self {
            dialer,
            monitor: Monitor::start(SCHEDULE),
            failure_wait,
            endpoints: Mutex::default(),
        }
    }

    /// The endpoints that are not hung or in their failure wait, in the order to try them.
    pub(super) fn available(&self) -> Vec<Arc<Endpoint>> {
        let is_available = |endpoint: &&Arc<Endpoint>| {
            !endpoint.member.is_hung()
                && locked(&endpoint.failed_at).is_none_or(|at| at.elapsed() >= self.failure_wait)
        };
        locked(&self.endpoints).iter().filter(is_available).cloned().collect()
    }

    /// Replaces the endpoints. They are shuffled, so that several proxies spread their load. An
    /// endpoint that stays keeps its connections, and its failure wait is over, as in Go.
    pub(super) fn replace(&self, urls: Vec<PeerUrl>) {
        let mut endpoints = locked(&self.endpoints);
        let mut next = Vec::new();
        for url in urls {
            let known = endpoints.iter().find(|endpoint| endpoint.url == url).cloned();
            let endpoint = known.unwrap_or_else(|| Arc::new(Endpoint::new(self, url)));
            *locked(&endpoint.failed_at) = None;
            next.insert(RealRng.below(next.len() as u64 + 1) as usize, endpoint);
        }
        *endpoints = next;
    }
}

impl Endpoint {
    fn new(director: &Director, url: PeerUrl) -> Self {
        let pool = |member| {
            Client::builder(TokioExecutor::new())
                .pool_timer(TokioTimer::new())
                .pool_max_idle_per_host(IDLE_CONNECTIONS_MAX)
                .build(Target(Arc::new(Destination {
                    dialer: director.dialer.clone(),
                    url: url.clone(),
                    member,
                })))
        };

        let probes = pool(None);
        let probed = url.clone();
        let member =
            director.monitor.add(url.to_string(), Box::new(move || responds(&probes, &probed)));
        let client = pool(Some(Arc::clone(&member)));
        Self { url, client, member, failed_at: Mutex::new(None) }
    }

    /// Makes the endpoint unavailable for the failure wait.
    pub(super) fn mark_failed(&self) {
        *locked(&self.failed_at) = Some(Instant::now());
        tracing::info!(endpoint = %self.url, "marked endpoint unavailable");
    }
}

/// Requests `/version`, which needs no quorum, disk or login. Any status counts as a response.
fn responds(client: &Client<Target, Full<Bytes>>, url: &PeerUrl) -> Probe {
    let request = Request::get("http://member/version").header(HOST, url.host_header());
    let response = request.body(Full::default()).map(|request| client.request(request));
    Box::pin(async move {
        let Ok(response) = response else { return false };
        let Ok(mut response) = response.await else { return false };
        // The connection is reused only if the body has been read.
        while let Some(Ok(_)) = response.frame().await {}
        true
    })
}

/// Opens the connections of one endpoint's pool.
#[derive(Clone)]
pub(super) struct Target(Arc<Destination>);

struct Destination {
    dialer: Dialer,
    url: PeerUrl,
    /// Fails the connections when it hangs. `None` in the pool for probes.
    member: Option<Arc<Member>>,
}

impl tower::Service<Uri> for Target {
    type Response = TokioIo<TimedIo>;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<Self::Response>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        let target = Arc::clone(&self.0);
        Box::pin(async move {
            let Destination { dialer, url, member } = &*target;
            let io = dialer.dial(url).await?;
            Ok(TokioIo::new(match member {
                Some(member) => io.monitored(Arc::clone(member)),
                None => io,
            }))
        })
    }
}
