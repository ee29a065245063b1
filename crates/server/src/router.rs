//! Dispatches the requests of a client connection: gRPC to `rpc`, everything else to the HTTP
//! handlers.

use std::convert::Infallible;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use api::Remote;
use bytes::Bytes;
use config::Config;
use http::{Request, Response, StatusCode};
use http_body::{Body, Frame, SizeHint};
use http_body_util::BodyExt;
use http_body_util::combinators::UnsyncBoxBody;
use httpd::{Connection, Endpoints};
use hyper::body::Incoming;
use rpc::{Grpc, GrpcBody};
use telemetry::Registry;

use crate::{Environment, http2_debug};

type BoxError = Box<dyn std::error::Error + Send + Sync>;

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
    grpc: Grpc<api::Server>,
    client_endpoints: Endpoints<api::Server>,
    metrics_endpoints: Endpoints<api::Server>,
    /// `--client-cert-auth` is in effect.
    common_names_are_users: bool,
    http2_debug: bool,
}

impl Routes {
    pub fn new(
        config: &Config,
        environment: &Environment,
        api: Arc<api::Server>,
        endpoints: Endpoints<api::Server>,
        common_names_are_users: bool,
        registry: &Registry,
    ) -> Self {
        let settings = rpc::Settings {
            request_bytes_max: usize::try_from(config.max_request_bytes).unwrap_or(usize::MAX),
            slow_call: config.warning_unary_request_duration,
            handling_times: config.extensive_metrics,
        };
        Self(Arc::new(Handlers {
            grpc: Grpc::new(api, settings, registry),
            metrics_endpoints: endpoints.of_metrics(),
            client_endpoints: endpoints,
            common_names_are_users,
            http2_debug: environment.http2_debug,
        }))
    }

    /// The service for one connection.
    pub fn router(&self, traffic: Traffic, connection: Connection) -> Router {
        let mut remote = Remote::new(&connection.remote_text());
        if self.0.common_names_are_users
            && let Some(certificate) = &connection.certificate
        {
            remote = remote.with_common_name(certificate.common_name());
        }
        Router { handlers: Arc::clone(&self.0), traffic, connection, remote }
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

impl Router {
    /// Handles a request that is not gRPC. Its extensions hold the [`Connection`].
    async fn serve_http(self, request: Request<Incoming>) -> Response<ResponseBody> {
        let endpoints = match self.traffic {
            Traffic::GrpcAndHttp | Traffic::Http => &self.handlers.client_endpoints,
            Traffic::Metrics => &self.handlers.metrics_endpoints,
            Traffic::Grpc => {
                let mut response = Response::new(ResponseBody::Http(UnsyncBoxBody::default()));
                *response.status_mut() = StatusCode::UNSUPPORTED_MEDIA_TYPE;
                return response;
            }
        };
        let (head, _body) = request.into_parts();
        endpoints.call(&head).await.map(ResponseBody::http)
    }
}

impl hyper::service::Service<Request<Incoming>> for Router {
    type Response = Response<ResponseBody>;
    type Error = Infallible;
    type Future = ResponseFuture;

    fn call(&self, mut request: Request<Incoming>) -> Self::Future {
        if self.handlers.http2_debug {
            http2_debug::print_headers(&request);
        }
        if matches!(self.traffic, Traffic::GrpcAndHttp | Traffic::Grpc) && rpc::is_grpc(&request) {
            return ResponseFuture::Grpc(self.handlers.grpc.call(request, Some(&self.remote)));
        }
        request.extensions_mut().insert(self.connection.clone());
        ResponseFuture::Http(Box::pin(self.clone().serve_http(request)))
    }
}

/// A pending response. An enum, so that gRPC calls need no second allocation.
pub enum ResponseFuture {
    Grpc(rpc::Answer),
    Http(Pin<Box<dyn Future<Output = Response<ResponseBody>> + Send>>),
}

impl Future for ResponseFuture {
    type Output = Result<Response<ResponseBody>, Infallible>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        match self.get_mut() {
            Self::Grpc(future) => {
                future.as_mut().poll(context).map_ok(|response| response.map(ResponseBody::Grpc))
            }
            Self::Http(future) => future.as_mut().poll(context).map(Ok),
        }
    }
}

/// The body of a response; both kinds may stream.
pub enum ResponseBody {
    Grpc(GrpcBody),
    Http(UnsyncBoxBody<Bytes, BoxError>),
}

impl ResponseBody {
    fn http(body: impl Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static) -> Self {
        Self::Http(body.map_err(Into::into).boxed_unsync())
    }
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        match self.get_mut() {
            Self::Grpc(body) => Pin::new(body).poll_frame(context).map_err(Into::into),
            Self::Http(body) => Pin::new(body).poll_frame(context),
        }
    }

    fn is_end_stream(&self) -> bool {
        match self {
            Self::Grpc(body) => body.is_end_stream(),
            Self::Http(body) => body.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Self::Grpc(body) => body.size_hint(),
            Self::Http(body) => body.size_hint(),
        }
    }
}
