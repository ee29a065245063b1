//! Handles a request to a v2 proxy: metrics, the read-only check and CORS, then forwarding.

use std::convert::Infallible;
use std::net::IpAddr;
use std::sync::Arc;

use config::{Config, ProxyMode};
use http::header::{CONTENT_TYPE, ORIGIN};
use http::{HeaderValue, Method, Request, Response, StatusCode};
use http_body_util::Full;
use httpd::{Connection, RequestBody};
use hyper::service::{Service, service_fn};
use telemetry::Registry;
use v2http::proxy::{Proxy, ResponseBody};

use crate::listen::access::{self, AccessControl};

/// The state that all connections share.
pub struct Routes {
    proxy: Proxy,
    registry: Registry,
    access: AccessControl,
    is_readonly: bool,
}

/// The service for one connection.
pub fn service(
    routes: &Arc<Routes>,
    connection: &Connection,
) -> impl Service<
    Request<RequestBody>,
    Response = Response<ResponseBody>,
    Error = Infallible,
    Future: Send,
> + use<> {
    let routes = Arc::clone(routes);
    let client = connection.address.map(|address| address.ip());
    let is_tls = connection.is_tls;
    service_fn(move |request| {
        let routes = Arc::clone(&routes);
        Box::pin(async move { Ok(routes.call(request, client, is_tls).await) })
    })
}

impl Routes {
    pub fn new(config: &Config, proxy: Proxy, registry: Registry) -> Self {
        let is_readonly = config.proxy.mode == ProxyMode::Readonly;
        Self { proxy, registry, access: AccessControl::new(config), is_readonly }
    }

    async fn call(
        &self,
        request: Request<RequestBody>,
        client: Option<IpAddr>,
        is_tls: bool,
    ) -> Response<ResponseBody> {
        let (mut head, body) = request.into_parts();
        if let Some(refusal) = httpd::head::refuse_malformed(&head) {
            return refusal.map(ResponseBody::Left);
        }

        if head.uri.path() == "/metrics" {
            let mut response = httpd::reply::metrics(&head, self.registry.render().into()).await;
            let kind = HeaderValue::from_static("text/plain; version=0.0.4; charset=utf-8");
            response.headers_mut().insert(CONTENT_TYPE, kind);
            return response.map(ResponseBody::Left);
        }

        if self.is_readonly && head.method != Method::GET {
            return respond(StatusCode::NOT_IMPLEMENTED);
        }

        // A member that the proxy reaches over TLS does not check the host.
        let is_console = console::serves(head.uri.path());
        if !is_tls && let Some(refusal) = self.access.refuse_foreign_host(&head, is_console) {
            return refusal.map(ResponseBody::Left);
        }

        let origin = self.access.allowed_origin(&head);
        // A member's console needs the header for its own check.
        if !is_console {
            if let Some(refusal) = self.access.refuse_origin(&head, is_tls) {
                return refusal.map(ResponseBody::Left);
            }
            // The proxy's `--cors` has decided, so the members need not list the origin too.
            head.headers.remove(ORIGIN);
        }

        let mut response = match head.method {
            Method::OPTIONS => respond(StatusCode::OK),
            _ => self.proxy.call(head, body, client).await,
        };
        if let Some(origin) = origin {
            access::add_cors_headers(response.headers_mut(), origin);
        }
        response
    }
}

fn respond(status: StatusCode) -> Response<ResponseBody> {
    let mut response = Response::new(ResponseBody::Left(Full::default()));
    *response.status_mut() = status;
    response
}
