//! Dispatches the requests of a connection: gRPC to `grpc`, and the HTTP endpoints by path.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use exporters::{PPROF_PATH, Profiles};
use flow::RequestBudget;
use futures_util::future::BoxFuture;
use grpc::{Grpc, GrpcExchange, Metadata};
use http::request::Parts;
use http::{Method, Request, StatusCode};
use http2::Head;
use httpd::{Connection, Endpoints, Reply, RequestBody, head, reply};
use proto::error::Error as EtcdError;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{WatchCreateRequest, WatchRequest};
use service::{Read, Remote, Service};
use telemetry::Registry;
use tokio::time::timeout;

use crate::proxy::{HEALTH_KEY, Proxy};
use crate::upstream::ANONYMOUS;

/// Go's timeouts for the read and the watch of a health check.
const READ_TIMEOUT: Duration = Duration::from_secs(1);
const WATCH_TIMEOUT: Duration = Duration::from_secs(3);
/// Requests up to this size are read even if they are too large to forward, as in Go, so that their
/// error names the limit of `--max-send-bytes`.
const REQUEST_BYTES_MIN: usize = 4 << 20;

/// Every HTTP path that the proxy serves, apart from the profiles.
pub const ROUTES: &[&str] = &["/health", "/metrics", "/proxy/health", "/proxy/metrics"];

/// What a listener serves.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    Clients,
    /// Only metrics and health.
    Metrics,
}

pub struct Routes {
    proxy: Arc<Proxy>,
    grpc: Grpc,
    budget: Arc<RequestBudget>,
    endpoints: Endpoints<Proxy>,
    profiles: Option<Profiles>,
}

impl Routes {
    pub fn new(
        proxy: Proxy,
        budget: Arc<RequestBudget>,
        registry: &Registry,
        send_bytes_max: usize,
        profiles: Option<Profiles>,
    ) -> Arc<Self> {
        let proxy = Arc::new(proxy);
        let settings = grpc::Settings {
            request_bytes_max: send_bytes_max.max(REQUEST_BYTES_MIN),
            // The members report slow calls.
            slow_call: Duration::MAX,
            handling_times: false,
        };
        let grpc = Grpc::new(Arc::clone(&proxy), settings, None, registry);
        let endpoints = Endpoints::new(Arc::clone(&proxy), registry.clone(), String::new);
        Arc::new(Self { proxy, grpc, budget, endpoints, profiles })
    }

    /// The handlers of one connection: its HTTP service, and the function that opens its gRPC calls.
    /// A client's certificate identifies no user: members see only the proxy's.
    pub fn handlers(
        self: &Arc<Self>,
        scope: Scope,
        connection: &Connection,
    ) -> (Router, impl FnMut(Head<'_, Metadata>) -> Option<GrpcExchange> + use<>) {
        let remote = Remote::new(&connection.remote_text()).with_budget(&self.budget);
        let mut session = (scope == Scope::Clients).then(|| self.grpc.session(remote));
        (Router { routes: Arc::clone(self), scope }, move |head: Head<'_, Metadata>| {
            session.as_mut()?.open(head)
        })
    }

    async fn serve_http(&self, request: &Parts, scope: Scope) -> Reply {
        let path = match head::path(request) {
            Ok(path) => path,
            Err(reply) => return *reply,
        };

        if scope == Scope::Clients
            && let Some(profiles) = &self.profiles
            && let Some(rest) = path.strip_prefix(PPROF_PATH)
        {
            if rest.is_empty() {
                return head::moved(request, &format!("{path}/"));
            }
            if let Some(page) = rest.strip_prefix('/') {
                return profiles.call(page, request.uri.query()).await;
            }
        }

        let Some(&route) = ROUTES.iter().find(|route| **route == path) else {
            return reply::not_found();
        };
        match route {
            "/health" | "/proxy/health" if request.method != Method::GET => reply::only_get(),
            "/health" => self.endpoints.health_page(self.check_read().await.err()),
            "/proxy/health" => self.endpoints.health_page(self.check_watch().await.err()),
            "/proxy/metrics" => self.endpoints.metrics_page(request).await,
            "/metrics" => match self.proxy.upstream.relay.metrics().await {
                Ok(page) => reply::metrics(request, page).await,
                Err(error) => {
                    tracing::warn!(%error, "failed to fetch the metrics of a member");
                    reply::error(StatusCode::INTERNAL_SERVER_ERROR, "Internal server error")
                }
            },
            _ => reply::not_found(),
        }
    }

    async fn check_read(&self) -> Result<(), String> {
        let read = timeout(READ_TIMEOUT, self.proxy.try_read(Read::Linearizable)).await;
        let read = read.unwrap_or_else(|_| Err(EtcdError::ContextDeadlineExceeded.into()));
        read.map_err(|error| format!("GET ERROR:{}", error.message))
    }

    /// Checks a read, and that the request for a watch gets a response.
    async fn check_watch(&self) -> Result<(), String> {
        self.check_read().await?;
        let created = async {
            let (requests, mut replies) = self.proxy.watch(ANONYMOUS).await.ok()?;
            let create = WatchCreateRequest { key: HEALTH_KEY, ..WatchCreateRequest::default() };
            let request_union = Some(RequestUnion::CreateRequest(create));
            requests.send(WatchRequest { request_union }).await;
            replies.next().await?.ok()
        };
        match timeout(WATCH_TIMEOUT, created).await {
            Ok(Some(_)) => Ok(()),
            Ok(None) | Err(_) => Err("WATCH TIMEOUT".to_owned()),
        }
    }
}

pub struct Router {
    routes: Arc<Routes>,
    scope: Scope,
}

impl hyper::service::Service<Request<RequestBody>> for Router {
    type Response = Reply;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Reply, Infallible>>;

    fn call(&self, request: Request<RequestBody>) -> Self::Future {
        let routes = Arc::clone(&self.routes);
        let scope = self.scope;
        let (head, _) = request.into_parts();
        Box::pin(async move { Ok(routes.serve_http(&head, scope).await) })
    }
}
