//! The plain HTTP endpoints of the client and metrics listeners, by path.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use http::Method;
use http::request::Parts;
use service::Service;
use telemetry::{Counter, Gauge, Registry};
use tokio::sync::Mutex;

use crate::head;
use crate::health::{self, Group, Metrics};
use crate::query::Query;
use crate::reply::{self, Reply};

/// Every path that is served here. One that ends in `/` is a prefix.
pub const ROUTES: &[&str] =
    &["/version", "/debug/vars", "/metrics", "/health", "/livez", "/livez/", "/readyz", "/readyz/"];

/// Serves plain HTTP requests.
pub struct Endpoints<S> {
    service: Arc<S>,
    registry: Registry,
    metrics: Metrics,
    scrapes: Scrapes,
    scope: Scope,
    /// Renders the process's `/debug/vars`, as members of a JSON object.
    process: Arc<dyn Fn() -> String + Send + Sync>,
}

/// Which endpoints a listener serves.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Scope {
    /// All endpoints.
    Clients,
    /// Metrics and health.
    Metrics,
}

impl<S> Clone for Endpoints<S> {
    fn clone(&self) -> Self {
        Self {
            service: Arc::clone(&self.service),
            registry: self.registry.clone(),
            metrics: self.metrics.clone(),
            scrapes: self.scrapes.clone(),
            scope: self.scope,
            process: Arc::clone(&self.process),
        }
    }
}

impl<S: Service> Endpoints<S> {
    /// Creates the endpoints on top of an API. `/metrics` shows `registry`. `process` renders the
    /// JSON object members that precede raft's state in `/debug/vars`.
    #[must_use]
    pub fn new(
        service: Arc<S>,
        registry: Registry,
        process: impl Fn() -> String + Send + Sync + 'static,
    ) -> Self {
        let process = Arc::new(process);
        let metrics = Metrics::new(&registry);
        let scrapes = Scrapes::new(&registry);
        Self { service, registry, metrics, scrapes, scope: Scope::Clients, process }
    }

    /// The subset of endpoints for a metrics listener (`--listen-metrics-urls`).
    #[must_use]
    pub fn for_metrics(&self) -> Self {
        Self { scope: Scope::Metrics, ..self.clone() }
    }

    /// Serves a request.
    pub async fn call(&self, request: &Parts) -> Reply {
        let path = match head::path(request) {
            Ok(path) => path,
            Err(reply) => return *reply,
        };
        let query = Query::parse(request.uri.query().unwrap_or_default());
        let Some(endpoint) = Endpoint::of(&path, self.scope) else { return reply::not_found() };
        if request.method != Method::GET && !endpoint.takes_any_method() {
            return reply::only_get();
        }

        match endpoint {
            Endpoint::Version => self.version(),
            Endpoint::Variables => self.variables().await,
            Endpoint::Metrics => self.metrics_page(request).await,
            Endpoint::Health => health::health(&*self.service, &self.metrics, &query).await,
            Endpoint::Checks(group, only) => {
                health::checks(&*self.service, &self.metrics, group, only, &query).await
            }
        }
    }

    /// The response of `/metrics`.
    pub async fn metrics_page(&self, request: &Parts) -> Reply {
        reply::metrics(request, self.scrapes.page(&self.registry).await).await
    }

    /// The response of `/health` for a check that the caller ran; `failure` is its reason.
    pub fn health_page(&self, failure: Option<String>) -> Reply {
        let is_out_of_service = false;
        health::report(&self.metrics, failure, is_out_of_service)
    }

    async fn variables(&self) -> Reply {
        let raft = self.service.raft_json().await;
        let raft = raft.as_deref().unwrap_or("null");
        reply::json_utf8(format!("{{\n{},\n\"raft.status\": {raft}\n}}\n", (self.process)()))
    }

    fn version(&self) -> Reply {
        let versions = self.service.versions();
        reply::json(format!(
            r#"{{"etcdserver":"{}","etcdcluster":"{}","storage":"{}"}}"#,
            versions.server, versions.cluster, versions.storage
        ))
    }
}

/// Renders the metrics one scrape at a time, off the serving threads. All requests that arrived
/// before a scrape started share its result, so any number of scrapers costs other clients little.
#[derive(Clone)]
struct Scrapes {
    page: Arc<Mutex<Page>>,
    /// The number of scrapes started.
    started: Arc<AtomicU64>,
    in_flight: Gauge,
    done: Counter,
}

impl Scrapes {
    fn new(registry: &Registry) -> Self {
        let done = registry.counters(
            "promhttp_metric_handler_requests_total",
            "Total scrapes, by HTTP status code.",
            &["code"],
        );
        // A scrape cannot fail here, but alerts on these codes should find zeros.
        for code in ["500", "503"] {
            let _ = done.with(&[code]);
        }

        let in_flight =
            registry.gauge("promhttp_metric_handler_requests_in_flight", "Scrapes in progress.");
        let page = Arc::default();
        let started = Arc::default();
        Self { page, started, in_flight, done: done.with(&["200"]) }
    }

    async fn page(&self, registry: &Registry) -> Bytes {
        // Scrapes up to this number began before the request, so their values may be too old for
        // it.
        let seen = self.started.load(Ordering::SeqCst);
        let mut page = Arc::clone(&self.page).lock_owned().await;

        if page.scrape <= seen {
            let started = Arc::clone(&self.started);
            let registry = registry.clone();
            let in_flight = self.in_flight.clone();
            // The task holds the lock until it finishes, even if the client disconnects.
            let scrape = tokio::task::spawn_blocking(move || {
                page.scrape = started.fetch_add(1, Ordering::SeqCst) + 1;
                in_flight.inc();
                page.text = registry.render().into();
                in_flight.dec();
                page
            });
            page = match scrape.await {
                Ok(page) => page,
                Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
                // The server is shutting down, so this response is never sent.
                Err(_) => return Bytes::new(),
            };
        }

        self.done.inc();
        page.text.clone()
    }
}

/// The result of the last scrape.
#[derive(Default)]
struct Page {
    /// The scrape's sequence number, counted from 1.
    scrape: u64,
    text: Bytes,
}

enum Endpoint<'a> {
    Version,
    Variables,
    Metrics,
    Health,
    Checks(Group, Option<&'a str>),
}

impl<'a> Endpoint<'a> {
    fn of(path: &'a str, scope: Scope) -> Option<Self> {
        let route = go_format::path::find_route(ROUTES, path)?;
        let check = route.ends_with('/').then(|| &path[route.len()..]);
        match route {
            "/version" if scope == Scope::Clients => Some(Self::Version),
            "/debug/vars" if scope == Scope::Clients => Some(Self::Variables),
            "/metrics" => Some(Self::Metrics),
            "/health" => Some(Self::Health),
            "/livez" | "/livez/" => Some(Self::Checks(Group::Livez, check)),
            "/readyz" | "/readyz/" => Some(Self::Checks(Group::Readyz, check)),
            _ => None,
        }
    }

    const fn takes_any_method(&self) -> bool {
        matches!(self, Self::Metrics)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::time::Duration;

    use telemetry::Kind;

    use super::*;

    const DEADLINE: Duration = Duration::from_secs(30);
    /// More scrapes than the test should cause.
    const SCRAPES_MAX: usize = 32;

    #[tokio::test]
    async fn concurrent_metrics_requests_share_a_scrape() {
        let registry = Registry::new();
        let scrapes = Scrapes::new(&registry);
        let (started, starts) = mpsc::sync_channel(SCRAPES_MAX);
        let (allow, allowed) = mpsc::sync_channel::<()>(SCRAPES_MAX);
        let allowed = std::sync::Mutex::new(allowed);
        registry.collect("readings", "", Kind::Counter, move |samples| {
            started.send(()).expect("the test listens");
            allowed.lock().expect("one scrape at a time").recv().expect("the test allows it");
            samples.add("", &[], 1.0);
        });
        let read = || {
            let scrapes = scrapes.clone();
            let registry = registry.clone();
            tokio::spawn(async move { scrapes.page(&registry).await })
        };
        let first = read();
        tokio::task::yield_now().await;
        starts.recv_timeout(DEADLINE).expect("the first scrape starts");
        // These requests must see what has changed since the first scrape started.
        let others: Vec<_> = (0..20).map(|_| read()).collect();
        tokio::task::yield_now().await;
        allow.send(()).expect("the scrape waits");
        assert!(!first.await.expect("it does not panic").is_empty());
        allow.send(()).expect("the scrape waits");
        for other in others {
            assert!(!other.await.expect("it does not panic").is_empty());
        }
        assert_eq!(starts.try_iter().count(), 1, "twenty requests share one scrape");
        assert_eq!(scrapes.started.load(Ordering::SeqCst), 2);
    }
}
