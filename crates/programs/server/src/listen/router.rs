//! Dispatches the requests of a client connection: gRPC to `grpc`, everything else through the
//! access controller to the JSON gateway, the v2 API, the console or the HTTP endpoints.

use std::convert::Infallible;
use std::sync::{Arc, Once};

use audit::{Guard, Outcome};
use bytes::Bytes;
use config::Config;
use console::Console;
use exporters::{PPROF_PATH, Profiles, Tracer};
use flow::RequestBudget;
use futures_util::future::BoxFuture;
use grpc::{Grpc, GrpcExchange, Metadata, Session};
use http::header::CONTENT_TYPE;
use http::request::Parts;
use http::{Method, Request, Response, StatusCode};
use http_body::Body;
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Empty};
use http2::Head;
use httpd::{Connection, Endpoints, Reply, RequestBody};
use json_gateway::Gateway;
use node::Node;
use service::Remote;
use telemetry::Registry;
use v2http::V2Api;

use crate::Environment;
use crate::listen::access::{self, AccessControl};
use crate::listen::gateway_metrics::GatewayMetrics;
use crate::listen::http2_debug;
use crate::report::console_source::ConsoleSource;
use crate::report::metrics;

type BoxError = Box<dyn std::error::Error + Send + Sync>;
type ResponseBody = UnsyncBoxBody<Bytes, BoxError>;

/// The kinds of request that a listener serves.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Traffic {
    /// `--listen-client-urls` without `--listen-client-http-urls`.
    GrpcAndHttp,
    /// `--listen-client-urls` with `--listen-client-http-urls`.
    Grpc,
    /// `--listen-client-http-urls`.
    Http,
    /// `--listen-metrics-urls`.
    Metrics,
}

impl Traffic {
    /// The `traffic` field of Go's log lines.
    pub const fn name(self) -> &'static str {
        match self {
            Self::GrpcAndHttp => "grpc+http",
            Self::Grpc => "grpc",
            Self::Http => "http",
            Self::Metrics => "metrics",
        }
    }
}

/// The handlers that all client and metrics connections share. Cheap to clone.
#[derive(Clone)]
pub struct Routes(Arc<Handlers>);

struct Handlers {
    api: Arc<api::Server>,
    grpc: Grpc,
    /// `None` without `--audit-log`.
    audit: Option<Arc<audit::Log>>,
    budget: Arc<RequestBudget>,
    /// `None` with `--enable-grpc-gateway=false`.
    gateway: Option<Gateway>,
    /// `None` without `--enable-v2`.
    v2: Option<Arc<V2Api<api::Server>>>,
    /// `None` without `--enable-ui`.
    console: Option<Arc<Console<ConsoleSource>>>,
    access: AccessControl,
    client_endpoints: Endpoints<api::Server>,
    metrics_endpoints: Endpoints<api::Server>,
    /// `--client-cert-auth` is in effect.
    common_names_are_users: bool,
    http2_debug: bool,
    /// `None` without `--enable-pprof`.
    profiles: Option<Profiles>,
    /// `None` without `--enable-distributed-tracing`.
    tracer: Option<Tracer>,
}

/// The handlers that flags enable and that need more of the member than its API.
pub struct OptionalHandlers {
    pub v2: Option<V2Api<api::Server>>,
    pub console: Option<Console<ConsoleSource>>,
    pub tracer: Option<Tracer>,
}

impl Routes {
    pub fn new(
        config: &Config,
        environment: &Environment,
        node: &Node,
        api: &Arc<api::Server>,
        optional: OptionalHandlers,
        common_names_are_users: bool,
        registry: &Registry,
    ) -> Self {
        let api = Arc::clone(api);
        let sleep = |duration| Box::pin(tokio::time::sleep(duration)) as BoxFuture<'static, ()>;
        let budget = RequestBudget::new(node.memory(), api.counters(), sleep);

        let command_line = environment.command_line.clone();
        let variables = move || metrics::debug_variables(&command_line);
        let endpoints = Endpoints::new(Arc::clone(&api), registry.clone(), variables);

        let settings = grpc::Settings {
            request_bytes_max: usize::try_from(config.max_request_bytes).unwrap_or(usize::MAX),
            slow_call: config.warning_unary_request_duration,
            handling_times: config.extensive_metrics,
        };
        let grpc = Grpc::new(Arc::clone(&api), settings, Some(api.counters()), registry);
        let gateway = config.enable_grpc_gateway.then(|| {
            let metrics = Arc::new(GatewayMetrics(grpc.clone()));
            Gateway::new(Arc::clone(&api), settings.request_bytes_max, metrics)
        });

        Self(Arc::new(Handlers {
            api,
            grpc,
            audit: node.audit_log().cloned(),
            budget,
            gateway,
            v2: optional.v2.map(Arc::new),
            console: optional.console.map(Arc::new),
            access: AccessControl::new(config),
            metrics_endpoints: endpoints.for_metrics(),
            client_endpoints: endpoints,
            common_names_are_users,
            http2_debug: environment.http2_debug,
            profiles: config.diagnostics.pprof.then(|| Profiles::new(&environment.command_line)),
            tracer: optional.tracer,
        }))
    }

    /// How much of a request a client may send before there is memory for it.
    pub fn stream_window(&self) -> u32 {
        self.0.budget.stream_window()
    }

    /// The handlers of one connection: its HTTP service, and the function that opens its gRPC
    /// calls.
    ///
    /// Only HTTP/2 is gRPC, as in Go: a browser must not get past the host whitelist by setting the
    /// content type.
    pub fn handlers(
        &self,
        traffic: Traffic,
        connection: Connection,
    ) -> (Router, impl FnMut(Head<'_, Metadata>) -> Option<GrpcExchange> + use<>) {
        let mut remote = Remote::new(&connection.remote_text()).with_budget(&self.0.budget);
        if let Some(certificate) = &connection.certificate {
            remote = remote.with_certificate(certificate.common_name());
            if self.0.common_names_are_users {
                remote = remote.with_common_name(certificate.common_name());
            }
        }
        let has_grpc = matches!(traffic, Traffic::GrpcAndHttp | Traffic::Grpc);
        let mut session = has_grpc.then(|| self.0.grpc.session(remote.clone()));
        let router = Router { handlers: Arc::clone(&self.0), traffic, connection, remote };
        let handlers = Arc::clone(&self.0);
        (router, move |head: Head<'_, Metadata>| handlers.open_call(session.as_mut(), head))
    }
}

impl Handlers {
    /// Sees every HTTP/2 request, and opens those that are gRPC calls.
    fn open_call(
        &self,
        session: Option<&mut Session>,
        head: Head<'_, Metadata>,
    ) -> Option<GrpcExchange> {
        let fields = || head.fields().map(|field| (field.name, field.value));
        if self.http2_debug {
            http2_debug::print_headers(fields());
        }
        let mut call = session?.open(head)?;
        if let Some(span) = self.tracer.as_ref().and_then(|it| it.span(head.path(), fields())) {
            call.on_status(|status| span.finish(status.code.number(), &status.message));
        }
        Some(call)
    }
}

/// The service of one connection.
#[derive(Clone)]
pub struct Router {
    handlers: Arc<Handlers>,
    traffic: Traffic,
    connection: Connection,
    remote: Remote,
}

/// The handler of a request that is not gRPC, and what it needs besides the head.
pub(super) enum Call {
    Gateway { gateway: Gateway, path: String, body: RequestBody },
    V2 { v2: Arc<V2Api<api::Server>>, body: RequestBody },
    Console { console: Arc<Console<ConsoleSource>>, body: RequestBody },
    Endpoint,
}

impl Router {
    /// Picks the handler. The body of a request for an endpoint is dropped at once: if an unread
    /// body lives until the response is polled and garbage follows it, hyper loses the response.
    fn route(&self, head: &Parts, body: RequestBody) -> Call {
        if let Some(console) = &self.handlers.console
            && console::serves(head.uri.path())
        {
            return Call::Console { console: Arc::clone(console), body };
        }
        if let Some(v2) = self.handlers.v2.as_ref().filter(|v2| v2.serves(head)) {
            return Call::V2 { v2: Arc::clone(v2), body };
        }
        if self.handlers.v2.is_none() && head.uri.path().starts_with("/v2/") {
            hint_at_disabled_v2();
        }

        match (&self.handlers.gateway, gateway_path(head)) {
            (Some(gateway), Some(path)) => Call::Gateway { gateway: gateway.clone(), path, body },
            _ => Call::Endpoint,
        }
    }

    /// Handles a request that is not gRPC.
    async fn serve_http(self, head: Parts, call: Call) -> Response<ResponseBody> {
        if matches!(self.traffic, Traffic::Http | Traffic::Metrics) && is_grpc(&head) {
            hint_at_http_only_port(self.remote.as_str());
        }

        match self.traffic {
            Traffic::GrpcAndHttp | Traffic::Http => self.serve_client(head, call).await,
            Traffic::Metrics => self.handlers.metrics_endpoints.call(&head).await.map(boxed),
            Traffic::Grpc => refuse_http(self.remote.as_str()).map(boxed),
        }
    }

    /// Applies the access controller, then passes the request to its handler.
    async fn serve_client(&self, head: Parts, call: Call) -> Response<ResponseBody> {
        if let Some(refusal) = self.refusal(&head, &call) {
            return refusal.map(boxed);
        }

        let origin = self.handlers.access.allowed_origin(&head);
        let mut response = match call {
            // No other origin may read its pages, so it gets no CORS headers.
            Call::Console { console, body } => {
                let (remote, audit) = self.audit("Console", &head);
                let reply =
                    Box::pin(console.call(&head, body, &remote, self.connection.is_tls)).await;
                finish_audit(audit, reply.status(), StatusCode::FORBIDDEN);
                return reply.map(boxed);
            }
            _ if head.method == Method::OPTIONS => empty_response(StatusCode::OK),
            Call::Gateway { path, .. } if path == "/v3" => {
                httpd::head::moved(&head, "/v3/").map(boxed)
            }
            Call::Gateway { gateway, path, body } => {
                let request = Request::from_parts(head, body);
                gateway.call(&path, self.remote.clone(), request).await.map(boxed)
            }
            // Boxed, so that the futures of other requests do not grow.
            Call::V2 { v2, body } => {
                let (remote, audit) = self.audit("V2", &head);
                let reply = Box::pin(v2.call(&head, body, &remote)).await;
                finish_audit(audit, reply.status(), StatusCode::UNAUTHORIZED);
                reply.map(boxed)
            }
            Call::Endpoint => self.serve_endpoint(&head).await.map(boxed),
        };

        if let Some(origin) = origin {
            access::add_cors_headers(response.headers_mut(), origin);
        }
        response
    }

    /// Begins the audit log's call for a request that is no RPC. The query can hold a value, so it
    /// is left out.
    fn audit(&self, method: &'static str, head: &Parts) -> (Remote, Option<Guard>) {
        let remote = self.remote.clone();
        let Some(log) = &self.handlers.audit else { return (remote, None) };
        let certificate = self.connection.certificate.as_ref().map_or("", |it| it.common_name());
        let guard = audit::Call::begin(log, method, remote.as_str(), certificate);
        guard.call().describe(|fields| {
            fields.text("http_method", head.method.as_str()).text("path", head.uri.path());
        });
        (remote.with_audit(guard.call()), Some(guard))
    }

    /// Serves a profiling page or a plain endpoint.
    async fn serve_endpoint(&self, head: &Parts) -> Reply {
        if let Some(profiles) = &self.handlers.profiles
            && let Ok(path) = httpd::head::path(head)
            && let Some(rest) = path.strip_prefix(PPROF_PATH)
        {
            if let Some(page) = rest.strip_prefix('/') {
                return profiles.call(page, head.uri.query()).await;
            } else if rest.is_empty() {
                return httpd::head::moved(head, &format!("{PPROF_PATH}/"));
            }
        }
        self.handlers.client_endpoints.call(head).await
    }

    /// The response to a request that the access controller refuses.
    fn refusal(&self, head: &Parts, call: &Call) -> Option<Reply> {
        if let Some(refusal) = httpd::head::refuse_malformed(head) {
            return Some(refusal);
        }

        let refusal = self.refuse_caller(head, call).or_else(|| self.refuse_origin(head, call))?;

        let (_, audit) = self.audit("HTTP", head);
        // Each of these refusals is logged as a denial, whatever its status.
        finish_audit(audit, refusal.status(), refusal.status());
        Some(refusal)
    }

    fn refuse_origin(&self, head: &Parts, call: &Call) -> Option<Reply> {
        match call {
            Call::Gateway { .. } | Call::V2 { .. } => {
                self.handlers.access.refuse_origin(head, self.connection.is_tls)
            }
            // The console checks its own forms, and the endpoints serve no keys.
            Call::Console { .. } | Call::Endpoint => None,
        }
    }

    fn refuse_caller(&self, head: &Parts, call: &Call) -> Option<Reply> {
        if !self.connection.is_tls {
            let access = &self.handlers.access;
            let is_console = matches!(call, Call::Console { .. });
            return access.refuse_host(head).or_else(|| match call {
                Call::Console { .. } | Call::V2 { .. } => {
                    access.refuse_foreign_host(head, is_console)
                }
                // The gateway has no `GET`, so the origin decides. The endpoints serve no keys.
                Call::Gateway { .. } | Call::Endpoint => None,
            });
        }

        // As in Go, the gateway does not authenticate by certificate, and refuses a client that
        // would rely on that.
        let is_for_gateway = matches!(call, Call::Gateway { path, .. } if path != "/v3");
        let expects_certificate_auth = is_for_gateway
            && self.remote.common_name().is_some_and(|name| !name.is_empty())
            && self.handlers.api.is_auth_enabled();
        expects_certificate_auth.then(access::refuse_common_name)
    }
}

/// `denial` is the status with which the route refuses credentials.
fn finish_audit(guard: Option<Guard>, status: StatusCode, denial: StatusCode) {
    let Some(guard) = guard else { return };
    let error = format!("HTTP {}", status.as_u16());
    guard.finish(match status.as_u16() {
        _ if status == denial => Outcome::Denied(error),
        ..400 => Outcome::Ok,
        400..500 => Outcome::Failed(error),
        500.. => Outcome::Unknown(error),
    });
}

/// The response is Go's bare 404, which does not tell a v2 client what is missing.
fn hint_at_disabled_v2() {
    static HINT: Once = Once::new();
    HINT.call_once(|| {
        tracing::info!(
            hint = "let the client use the v3 API. In Patroni that is the section etcd3, but never \
                    change a running cluster node by node, since the APIs have separate keys. \
                    --enable-v2 serves the v2 API, which v3's auth does not protect",
            "a client requested the v2 API, which is off; this is logged only once"
        );
    });
}

/// The response to an HTTP request at a listener that serves only gRPC.
fn refuse_http(remote: &str) -> Reply {
    const HINT: &str = "use a URL of --listen-client-http-urls. If the client takes its URLs from \
                        the member list, as Patroni does, remove that flag";
    static LOGGED: Once = Once::new();
    LOGGED.call_once(|| {
        tracing::warn!(
            "remote-addr" = remote,
            hint = HINT,
            "refused an HTTP request at a port that serves only gRPC; this is logged only once"
        );
    });
    let text = format!("this port serves only gRPC; {HINT}");
    httpd::reply::error(StatusCode::UNSUPPORTED_MEDIA_TYPE, &text)
}

fn is_grpc(head: &Parts) -> bool {
    head.headers.get(CONTENT_TYPE).is_some_and(|it| it.as_bytes().starts_with(b"application/grpc"))
}

/// The response is Go's 404, which a gRPC client reports as an unimplemented method.
fn hint_at_http_only_port(remote: &str) {
    static LOGGED: Once = Once::new();
    LOGGED.call_once(|| {
        tracing::warn!(
            "remote-addr" = remote,
            hint = "use a URL of --listen-client-urls",
            "refused a gRPC call at a port that serves only HTTP; this is logged only once"
        );
    });
}

/// The decoded path of a request for the gateway, with the alias `/v3beta/` replaced by `/v3/`.
fn gateway_path(head: &Parts) -> Option<String> {
    let path = httpd::head::path(head).ok()?;
    match path.strip_prefix("/v3beta/") {
        Some(rest) => Some(format!("/v3/{rest}")),
        None => (path == "/v3" || path.starts_with("/v3/")).then_some(path),
    }
}

fn empty_response(status: StatusCode) -> Response<ResponseBody> {
    let mut response = Response::new(boxed(Empty::new()));
    *response.status_mut() = status;
    response
}

fn boxed(body: impl Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static) -> ResponseBody {
    body.map_err(Into::into).boxed_unsync()
}

impl hyper::service::Service<Request<RequestBody>> for Router {
    type Response = Response<ResponseBody>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

    fn call(&self, request: Request<RequestBody>) -> Self::Future {
        let (head, body) = request.into_parts();
        // During an outage every v2 request waits before it is routed, because the member's state
        // decides even whether the v2 API serves it.
        let is_v2 = self.handlers.v2.is_some() && head.uri.path().starts_with("/v2/");
        if is_v2 && self.handlers.api.outage().is_some() {
            let router = self.clone();
            return Box::pin(async move {
                match router.handlers.api.wait_until_in_service().await {
                    Ok(()) => router.call(Request::from_parts(head, body)).await,
                    Err(error) => Ok(httpd::reply::out_of_service(&error).map(boxed)),
                }
            });
        }

        let call = self.route(&head, body);
        let mut router = self.clone();
        // Every route takes the certificate's user from here, never from the connection.
        router.remote = self.remote.for_request(head.headers.keys().map(http::HeaderName::as_str));
        Box::pin(async { Ok(router.serve_http(head, call).await) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn audit_log_reports_a_server_error_as_possibly_executed() {
        let log = audit::Log::new(Arc::new(env::RealClock::new()), "a", &[]);
        for (status, result) in [(303, "ok"), (400, "failed"), (401, "denied"), (500, "unknown")] {
            let guard = audit::Call::begin(&log, "HTTP", "", "");
            guard.call().describe(|fields| _ = fields.logged(true));
            let status = StatusCode::from_u16(status).unwrap();
            finish_audit(Some(guard), status, StatusCode::UNAUTHORIZED);

            let mut line = String::new();
            log.take_lines(&mut line);
            assert!(line.contains(&format!(r#""result":"{result}""#)), "{line}");
        }
    }
}
