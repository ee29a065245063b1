//! The peer listener's service: routes raft's paths to the transport and the other endpoints to the
//! node. See `docs/dev/formats/peer.md`.

use std::convert::Infallible;
use std::future::{Future, ready};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use http::header::{ALLOW, AUTHORIZATION, CONTENT_TYPE, USER_AGENT, X_CONTENT_TYPE_OPTIONS};
use http::{HeaderValue, Request, Response, StatusCode};
use http_body::{Body, Frame, SizeHint};
use http_body_util::{BodyExt, Full, Limited};
use httpd::{Connection, RequestBody, reply};
use node::Node;
use peer::{ReplyBody, Transport};
use peer_api::{Method, PeerRequest, PeerResponse};
use startup::empty_start::Joiner;
use tokio::runtime::Handle;
use tokio::sync::SetOnce;
use tokio::task::JoinSet;
use types::ClusterId;

use super::PeerWait;
use super::guard::{Guard, MemberAddresses, Verdict};
use crate::report::trial::MEMBER_ID_HEADER;

/// The limit on a request body, in bytes.
const BODY_BYTES_MAX: usize = 64 << 10;
/// A request whose body never arrives must not keep its descriptor.
const BODY_TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout field of an inbound request. The requesting peer's own timeout is the one that
/// applies.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
const CLUSTER_ID: &str = peer_api::CLUSTER_ID_HEADER;

type Reply = Response<PeerBody>;

/// Serves requests from other members.
#[derive(Clone)]
pub struct PeerService {
    /// Empty while the member waits to join.
    member: Arc<SetOnce<(Node, Transport)>>,
    joiner: Option<Arc<Joiner>>,
    wait: Arc<PeerWait>,
    addresses: MemberAddresses,
    /// The runtime for endpoints other than raft's.
    others: Handle,
}

impl PeerService {
    /// Creates the service. Endpoints other than raft's run in the current runtime.
    ///
    /// # Panics
    /// If called outside a runtime.
    pub fn new(joiner: Option<Arc<Joiner>>, wait: Arc<PeerWait>) -> Self {
        let addresses = MemberAddresses::default();
        Self { member: Arc::default(), joiner, wait, addresses, others: Handle::current() }
    }

    /// Serves the member's routes from now on, on open connections too.
    pub fn attach(&self, node: Node, transport: Transport) {
        let _ = self.member.set((node, transport));
    }

    /// The service for one connection.
    pub fn for_connection(&self, connection: Connection) -> PeerRouter {
        let remote = connection.remote_text();
        let guard = Guard::new(connection, self.addresses.clone());
        PeerRouter { service: self.clone(), guard, remote }
    }
}

/// The service of one peer connection.
pub struct PeerRouter {
    service: PeerService,
    guard: Guard,
    /// The caller's address.
    remote: String,
}

impl hyper::service::Service<Request<RequestBody>> for PeerRouter {
    type Response = Reply;
    type Error = Infallible;
    type Future = Pin<Box<dyn Future<Output = Result<Reply, Infallible>> + Send>>;

    fn call(&self, request: Request<RequestBody>) -> Self::Future {
        let (parts, body) = request.into_parts();
        let path = match httpd::head::path(&parts) {
            Ok(path) => path,
            Err(reply) => return Box::pin(ready(Ok(reply.map(PeerBody::Whole)))),
        };
        let text_reply =
            |status, line: &str| ready(Ok(reply::error(status, line).map(PeerBody::Whole)));

        // A browser sends a `POST` for any page, and marks it with this header. No member does.
        if parts.method == http::Method::POST && parts.headers.contains_key(http::header::ORIGIN) {
            return Box::pin(text_reply(StatusCode::FORBIDDEN, "peer URLs serve no web page"));
        }

        // Joining members query each other, so the report is served before there is a member.
        if path == peer_api::JOIN_REPORT.path
            && parts.method == http::Method::GET
            && let Some(report) = self.service.joiner.as_deref().and_then(Joiner::report)
        {
            return Box::pin(text_reply(StatusCode::OK, &report));
        }

        let Some((node, transport)) = self.service.member.get() else {
            // The initial members wait for each other's lists.
            if path == peer_api::MEMBER_LIST.path
                && parts.method == http::Method::GET
                && let Some(list) = self.service.wait.list.get()
            {
                return Box::pin(ready(Ok(to_http(list.clone()).map(PeerBody::Whole))));
            }

            // Go etcd parses a 503 as a version, and warns. So its request waits, as at a Go member
            // that starts. oxetcd's members send no user agent.
            if path == "/version" && parts.headers.contains_key(USER_AGENT) {
                let member = Arc::clone(&self.service.member);
                let guard = self.guard.clone();
                let request = Request::from_parts(parts, body);
                return Box::pin(async move {
                    let (node, transport) = member.wait().await;
                    let reply = serve_endpoint(node, transport, &guard, path, request).await;
                    Ok(reply.map(PeerBody::Whole))
                });
            }
            return Box::pin(text_reply(
                StatusCode::SERVICE_UNAVAILABLE,
                "this member has not joined yet",
            ));
        };
        let request = Request::from_parts(parts, body);

        // Raft's requests stay in the peers' runtime.
        if path == "/raft" || path.starts_with("/raft/") {
            self.note_sender(node, &path, request.headers());
            let transport = transport.clone();
            return Box::pin(async move { Ok(transport.serve(request).await.map(PeerBody::Raft)) });
        }

        // All others move to the clients' runtime, where they cannot delay a heartbeat. Only a
        // renewal that needs no wait stays, because it takes less time than the move.
        let node = node.clone();
        let transport = transport.clone();
        let guard = self.guard.clone();
        let others = self.service.others.clone();
        Box::pin(async move {
            let reply = if path == peer_api::RENEWAL.path {
                match read_request(&node, &transport, &guard, path, request).await {
                    Ok(request) => serve_renewal(&others, node, request).await,
                    Err(refusal) => *refusal,
                }
            } else {
                let serve =
                    async move { serve_endpoint(&node, &transport, &guard, path, request).await };
                run_in(&others, serve).await
            };
            Ok(reply.map(PeerBody::Whole))
        })
    }
}

impl PeerRouter {
    /// Reports the sender of a raft request to the node, because the transport rejects strangers.
    fn note_sender(&self, node: &Node, path: &str, headers: &http::HeaderMap) {
        let text = |name| headers.get(name)?.to_str().ok();
        let id = |name| membership::ids::parse(text(name)?);
        let (Some(cluster), Some(member)) = (id(CLUSTER_ID), id("x-server-from")) else { return };
        let cluster = ClusterId(cluster);
        let member = types::MemberId(member);

        if cluster != node.cluster_id() {
            node.agreement().note_foreign_request(cluster, member);
        }
        if path.starts_with("/raft/stream/") {
            let address = text("x-peerurls").unwrap_or(&self.remote);
            node.cluster().note_stream_request(cluster, member, address);
        }
    }
}

/// Runs `serve` as a task of `runtime`.
async fn run_in(
    runtime: &Handle,
    serve: impl Future<Output = httpd::Reply> + Send + 'static,
) -> httpd::Reply {
    // A `JoinSet`, so that the task is aborted when the peer disconnects.
    let mut work = JoinSet::new();
    work.spawn_on(serve, runtime);
    let reply = work.join_next().await.and_then(Result::ok);
    reply
        .unwrap_or_else(|| reply::error(StatusCode::INTERNAL_SERVER_ERROR, "Internal Server Error"))
}

async fn serve_renewal(others: &Handle, node: Node, request: PeerRequest) -> httpd::Reply {
    match node.serve_peer_at_once(&request) {
        Some(response) => to_http(response),
        None => run_in(others, async move { to_http(node.serve_peer(request).await) }).await,
    }
}

async fn serve_endpoint(
    node: &Node,
    transport: &Transport,
    guard: &Guard,
    path: String,
    request: Request<RequestBody>,
) -> httpd::Reply {
    let wants_member_id = request.headers().contains_key(MEMBER_ID_HEADER);
    let request = match read_request(node, transport, guard, path, request).await {
        Ok(request) => request,
        Err(refusal) => return *refusal,
    };

    let mut reply = to_http(node.serve_peer(request).await);
    let own = node.member_id();
    // The doctor's trial checks which member it has reached.
    if wants_member_id && let Ok(id) = HeaderValue::from_str(&own.to_string()) {
        reply.headers_mut().insert(MEMBER_ID_HEADER, id);
    }
    reply
}

/// Checks the route, the caller and the method, and reads the body.
async fn read_request(
    node: &Node,
    transport: &Transport,
    guard: &Guard,
    path: String,
    request: Request<RequestBody>,
) -> Result<PeerRequest, Box<httpd::Reply>> {
    let refuse = |status, line| Err(Box::new(reply::error(status, line)));
    let (parts, body) = request.into_parts();
    let Some(rule) = peer_api::rule_for(&path) else {
        return Err(reply::not_found().into());
    };

    match guard.check(node, transport, rule.access, &path).await {
        Verdict::Admitted => {}
        Verdict::Refused => {
            return refuse(StatusCode::FORBIDDEN, "the caller is not a member of this cluster");
        }
        Verdict::Undecided => {
            return refuse(
                StatusCode::SERVICE_UNAVAILABLE,
                "the members' names are not resolved yet",
            );
        }
    }

    let (method, name) = match rule.method {
        Method::Get => (http::Method::GET, "GET"),
        Method::Post => (http::Method::POST, "POST"),
    };
    if parts.method != method {
        let mut reply = reply::error(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed");
        if rule.has_allow_header {
            reply.headers_mut().insert(ALLOW, HeaderValue::from_static(name));
        }
        return Err(reply.into());
    }

    let collecting = Limited::new(body, BODY_BYTES_MAX).collect();
    let Ok(collected) = tokio::time::timeout(BODY_TIMEOUT, collecting).await else {
        return refuse(StatusCode::REQUEST_TIMEOUT, "error reading body");
    };
    let body = match collected {
        Ok(collected) => collected.to_bytes(),
        Err(error) if error.is::<http_body_util::LengthLimitError>() => {
            return refuse(StatusCode::PAYLOAD_TOO_LARGE, "request body too large");
        }
        Err(_) => return refuse(StatusCode::BAD_REQUEST, "error reading body"),
    };

    let header = |name: &str| parts.headers.get(name).and_then(|value| value.to_str().ok());
    // A malformed ID becomes 0, which matches no cluster.
    let cluster = header(CLUSTER_ID)
        .filter(|text| !text.is_empty())
        .map(|text| ClusterId(membership::ids::parse(text).unwrap_or(0)));
    Ok(PeerRequest {
        url: String::new(),
        method: rule.method,
        path,
        cluster,
        token: header(AUTHORIZATION.as_str()).map(str::to_owned),
        body: Some(("", body)),
        timeout: REQUEST_TIMEOUT,
    })
}

fn to_http(response: PeerResponse) -> Response<Full<Bytes>> {
    let mut reply = Response::new(Full::new(response.body));
    *reply.status_mut() =
        StatusCode::from_u16(response.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);

    let headers = reply.headers_mut();
    if response.status >= 400 {
        headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    }
    if let Some(content_type) = response.content_type {
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    }
    if let Some(cluster) = response.cluster
        && let Ok(cluster) = HeaderValue::from_str(&cluster.to_string())
    {
        headers.insert(CLUSTER_ID, cluster);
    }
    reply
}

/// The body of a response on the peer listener.
pub enum PeerBody {
    /// A body from the raft transport.
    Raft(ReplyBody),
    /// A complete body from the node's endpoints.
    Whole(Full<Bytes>),
}

impl Body for PeerBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        match self.get_mut() {
            Self::Raft(body) => Pin::new(body).poll_frame(context),
            Self::Whole(body) => Pin::new(body).poll_frame(context),
        }
    }

    fn is_end_stream(&self) -> bool {
        match self {
            Self::Raft(body) => body.is_end_stream(),
            Self::Whole(body) => body.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Self::Raft(body) => body.size_hint(),
            Self::Whole(body) => body.size_hint(),
        }
    }
}
