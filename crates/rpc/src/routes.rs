//! All gRPC services as one HTTP service: the path selects the service, and tonic does the rest.

use std::convert::Infallible;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response, Uri, header};
use http_body::Body;
use service::{Caller, Remote, Service};
use telemetry::Registry;
use tonic::Status;
use tonic::body::Body as TonicBody;
use tonic::codec::CompressionEncoding;
use tonic::server::NamedService;
use tower::Service as _;

use crate::adapter::Adapter;
use crate::calls::{self, Calls};
use crate::go_compat;
use crate::grpc::etcdserverpb::{
    auth_server::AuthServer, cluster_server::ClusterServer, kv_server::KvServer,
    lease_server::LeaseServer, maintenance_server::MaintenanceServer, watch_server::WatchServer,
};
use crate::grpc::health::health_server::HealthServer;
use crate::grpc::v3electionpb::election_server::ElectionServer;
use crate::grpc::v3lockpb::lock_server::LockServer;
use crate::metadata;
use crate::status::status;
use crate::traffic::{Shape, Traffic};
use crate::unary::{self, GrpcBody, ReadBody};

/// How much larger than `--max-request-bytes` a message may be (etcd's `grpcOverheadBytes`).
const OVERHEAD_BYTES: usize = 512 << 10;
/// The name of the KV service.
const KV: &str = "etcdserverpb.KV";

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

/// Whether a request has a gRPC content type, with any message encoding.
#[must_use]
pub fn is_grpc<B>(request: &Request<B>) -> bool {
    let content_type = request.headers().get(header::CONTENT_TYPE);
    let encoding =
        content_type.and_then(|value| value.as_bytes().strip_prefix(b"application/grpc"));
    encoding.is_some_and(|encoding| matches!(encoding, [] | [b'+' | b';', ..]))
}

/// The gRPC services of a member. Cheap to clone.
#[derive(Debug)]
pub struct Grpc<S: Service>(Arc<Services<S>>);

impl<S: Service> Clone for Grpc<S> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

#[derive(Debug)]
struct Services<S: Service> {
    generated: Generated,
    /// The adapter that all services share.
    adapter: Adapter<S>,
    traffic: Arc<Traffic>,
    /// The limit on the size of a request message.
    message_bytes_max: usize,
}

/// The pending response to a gRPC request.
pub type ResponseFuture =
    Pin<Box<dyn Future<Output = Result<Response<GrpcBody>, Infallible>> + Send>>;

impl<S: Service> Grpc<S> {
    /// Creates the services on top of an API, and registers their metrics.
    #[must_use]
    pub fn new(service: Arc<S>, settings: Settings, registry: &Registry) -> Self {
        let traffic = Arc::new(Traffic::new(registry));
        let adapter = Adapter {
            service,
            calls: Arc::new(Calls::new(registry, settings.handling_times)),
            traffic: Arc::clone(&traffic),
            slow: settings.slow_call,
        };
        let message_bytes_max = settings.request_bytes_max.saturating_add(OVERHEAD_BYTES);
        let generated = Generated::new(&adapter.erased(), message_bytes_max);
        Self(Arc::new(Services { generated, adapter, traffic, message_bytes_max }))
    }

    /// Counts the start of a call that arrives by another transport. `None` for an unknown method.
    #[must_use]
    pub fn start_call(&self, service: &str, method: &str) -> Option<calls::Call> {
        self.0.adapter.calls.find(service, method).map(calls::Method::start)
    }

    /// Serves a request from `remote`.
    pub fn call<B>(&self, request: Request<B>, remote: Option<&Remote>) -> ResponseFuture
    where
        B: Body<Data = Bytes> + Send + Unpin + 'static,
        B::Error: Into<Box<dyn std::error::Error + Send + Sync>> + Send + Unpin + 'static,
    {
        let timeout = match go_compat::check_metadata(request.headers()) {
            Ok(timeout) => timeout,
            Err(refusal) => return refuse(refusal),
        };
        let uri = request.uri().clone();
        let (service, method) = match names(path(&uri)) {
            Ok(names) => names,
            Err(refusal) => return refuse(refusal),
        };
        if let Err(refusal) = self.0.traffic.count(request.headers(), Shape::of(method)) {
            return refuse(status(refusal.into()));
        }
        if service == KV && unary::is_plain(request.headers()) {
            let remote = remote.cloned();
            match method {
                "Range" => return self.fast_path(request, remote, timeout, unary::range),
                "Put" => return self.fast_path(request, remote, timeout, unary::put),
                "DeleteRange" => {
                    return self.fast_path(request, remote, timeout, unary::delete_range);
                }
                "Txn" => return self.fast_path(request, remote, timeout, unary::txn),
                _ => {}
            }
        }
        self.0.generated.call(request.map(TonicBody::new), remote.cloned(), timeout)
    }

    /// Serves a unary KV method on the fast path if the body is one uncompressed message, and
    /// otherwise through tonic.
    fn fast_path<B, F>(
        &self,
        request: Request<B>,
        remote: Option<Remote>,
        timeout: Option<Duration>,
        method: impl FnOnce(Adapter<S>, Caller, Option<Remote>, Bytes) -> F + Send + 'static,
    ) -> ResponseFuture
    where
        F: Future<Output = Response<GrpcBody>> + Send + 'static,
        B: Body<Data = Bytes> + Send + Unpin + 'static,
        B::Error: Into<Box<dyn std::error::Error + Send + Sync>> + Send + Unpin + 'static,
    {
        let services = Arc::clone(&self.0);
        let future = async move {
            let (head, body) = request.into_parts();
            match unary::read(body, services.message_bytes_max).await {
                ReadBody::Message(message) => {
                    let caller = metadata::caller_of(&head.headers, remote.as_ref());
                    drop(head);
                    Ok(method(services.adapter.clone(), caller, remote, message).await)
                }
                ReadBody::Other(body) => {
                    let request = Request::from_parts(head, TonicBody::new(body));
                    services.generated.call(request, remote, None).await
                }
            }
        };
        with_timeout(Box::pin(future), timeout)
    }
}

/// tonic's generated servers. They are not generic, so that they are compiled once, in this crate,
/// however many implementations of [`Service`] a program has.
#[derive(Debug)]
struct Generated {
    kv: KvServer<Adapter>,
    watch: WatchServer<Adapter>,
    lease: LeaseServer<Adapter>,
    cluster: ClusterServer<Adapter>,
    maintenance: MaintenanceServer<Adapter>,
    auth: AuthServer<Adapter>,
    lock: LockServer<Adapter>,
    election: ElectionServer<Adapter>,
    health: HealthServer<Adapter>,
}

impl Generated {
    fn new(adapter: &Adapter, message_bytes_max: usize) -> Self {
        macro_rules! server {
            ($server:ident) => {
                $server::new(adapter.clone())
                    .accept_compressed(CompressionEncoding::Gzip)
                    .max_decoding_message_size(message_bytes_max)
                    .max_encoding_message_size(usize::MAX)
            };
        }
        Self {
            kv: server!(KvServer),
            watch: server!(WatchServer),
            lease: server!(LeaseServer),
            cluster: server!(ClusterServer),
            maintenance: server!(MaintenanceServer),
            auth: server!(AuthServer),
            lock: server!(LockServer),
            election: server!(ElectionServer),
            health: server!(HealthServer),
        }
    }

    fn call(
        &self,
        mut request: Request<TonicBody>,
        remote: Option<Remote>,
        timeout: Option<Duration>,
    ) -> ResponseFuture {
        if let Some(remote) = remote {
            request.extensions_mut().insert(remote);
        }
        let uri = request.uri().clone();
        let (service, method) = match names(path(&uri)) {
            Ok(names) => names,
            Err(refusal) => return refuse(refusal),
        };
        macro_rules! route {
            ($($field:ident: $server:ident),*) => {
                match service {
                    // tonic would ignore the query.
                    $(<$server<Adapter> as NamedService>::NAME if uri.query().is_some() => {
                        refuse(go_compat::unknown_method(service, method))
                    }
                    <$server<Adapter> as NamedService>::NAME => {
                        let future = self.$field.clone().call(request);
                        with_timeout(Box::pin(reworded(future, uri)), timeout)
                    })*
                    _ => refuse(Status::unimplemented(format!("unknown service {service}"))),
                }
            };
        }
        route!(
            kv: KvServer,
            watch: WatchServer,
            lease: LeaseServer,
            cluster: ClusterServer,
            maintenance: MaintenanceServer,
            auth: AuthServer,
            lock: LockServer,
            election: ElectionServer,
            health: HealthServer
        )
    }
}

fn refuse(refusal: Status) -> ResponseFuture {
    Box::pin(std::future::ready(Ok(refusal.into_http())))
}

/// Applies the call's timeout to a response.
fn with_timeout(mut future: ResponseFuture, timeout: Option<Duration>) -> ResponseFuture {
    match timeout {
        None => future,
        Some(Duration::ZERO) => Box::pin(std::future::ready(Ok(go_compat::deadline_exceeded()))),
        Some(timeout) => Box::pin(async move {
            match tokio::time::timeout(timeout, &mut future).await {
                Ok(response) => response,
                Err(_) => {
                    calls::with_deadline_exceeded(|| drop(future));
                    Ok(go_compat::deadline_exceeded())
                }
            }
        }),
    }
}

/// Replaces tonic's error texts in a response with grpc-go's.
async fn reworded(
    future: impl Future<Output = Result<Response<TonicBody>, Infallible>>,
    uri: Uri,
) -> Result<Response<GrpcBody>, Infallible> {
    let mut response = future.await?.map(GrpcBody::from);
    if let Ok((service, method)) = names(path(&uri)) {
        go_compat::reword(&mut response, service, method);
    }
    Ok(response)
}

/// The path as it was sent, including any query.
fn path(uri: &Uri) -> &str {
    uri.path_and_query().map_or("", |path| path.as_str())
}

/// `package.Service` and `Method` of `/package.Service/Method`; the first slash may be missing, as
/// in Go.
fn names(path: &str) -> Result<(&str, &str), Status> {
    let malformed = || Status::unimplemented(format!("malformed method name: {path:?}"));
    path.strip_prefix('/').unwrap_or(path).rsplit_once('/').ok_or_else(malformed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_name_a_service_and_a_method() {
        for (path, expected) in [
            ("/etcdserverpb.KV/Range", Some(("etcdserverpb.KV", "Range"))),
            ("//etcdserverpb.KV/Range", Some(("/etcdserverpb.KV", "Range"))),
            ("/a/", Some(("a", ""))),
            ("/a/b/c", Some(("a/b", "c"))),
            ("/a", None),
            ("/", None),
            ("", None),
        ] {
            assert_eq!(names(path).ok(), expected, "{path}");
        }
    }

    #[test]
    fn grpc_is_recognized_by_content_type() {
        let request = |content_type: &str| {
            Request::builder().header(header::CONTENT_TYPE, content_type).body(()).expect("valid")
        };
        for content_type in ["application/grpc", "application/grpc+proto", "application/grpc;x"] {
            assert!(is_grpc(&request(content_type)), "{content_type}");
        }
        for content_type in ["application/grpcx", "application/json", "text/plain"] {
            assert!(!is_grpc(&request(content_type)), "{content_type}");
        }
    }
}
