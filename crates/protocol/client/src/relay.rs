//! Forwards the requests of other clients, for a proxy.
//!
//! Messages stay encoded, so one piece of code serves every method. A relay has no identity of its
//! own: each call carries its caller's token, and a rejected token is the caller's to renew.
//!
//! Invariants: a request that may have changed state is never sent twice. A member's error response
//! does not take its connection away from other callers, unless the member is stopping, is out of
//! service or is a learner.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, PoisonError, RwLock};

use bytes::Bytes;
use dial::liveness::Member;
use http::uri::PathAndQuery;
use proto::error::Error as EtcdError;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::client::Grpc;
use tonic::metadata::MetadataValue;
use tonic::{Code, Request, Status, Streaming};

use crate::client::{Client, Config};
use crate::connect::{Channel, Options};
use crate::error::Error;
use crate::metrics::{FetchError, fetch_metrics};
use crate::pool::{Balancer, Dialer, Home, Pool};
use crate::retry::{RetryRules, Safety};
use crate::secure::Tls;
use crate::unary::{self, BytesCodec};

/// The attempts of one call, beyond one for each endpoint.
const EXTRA_TRIES: usize = 2;
/// A longer token is invalid. Sent on, it could exceed a member's limit on headers, which closes
/// the connection that all callers share.
const TOKEN_BYTES_MAX: usize = 128 << 10;

/// The settings of a [`Relay`].
#[derive(Clone, Debug)]
pub struct RelayConfig {
    /// Connection options. A call fails if no member is connected within their dial timeout.
    pub options: Options,
    /// Used for every endpoint but `http://` ones.
    pub tls: Option<Tls>,
    /// Sends keepalive pings also while no call is active.
    pub pings_while_idle: bool,
    /// The size limit of a request message.
    pub send_bytes_max: usize,
    /// The size limit of a response message.
    pub receive_bytes_max: usize,
}

/// A method and the metadata of its caller.
#[derive(Clone, Copy)]
pub struct RelayCall<'a> {
    /// `/package.Service/Method`.
    pub path: &'static str,
    /// Whether the request may be repeated.
    pub safety: Safety,
    /// The caller's auth token.
    pub token: Option<&'a str>,
    /// A member without a leader must reject the call.
    pub requires_leader: bool,
    /// The call cannot wait for a silent member, and is also sent to another. Only for a read.
    pub is_urgent: bool,
}

/// Balances encoded requests over the reachable members of a cluster.
#[derive(Debug)]
pub struct Relay {
    config: RelayConfig,
    members: RwLock<Arc<Members>>,
    home: Option<Home>,
    client: OnceLock<Client>,
}

/// The connections to one list of endpoints.
#[derive(Debug)]
struct Members {
    dialer: Arc<Dialer>,
    balancer: Balancer,
}

impl Members {
    fn dial(
        endpoints: Vec<String>,
        config: &RelayConfig,
        home: Option<Home>,
    ) -> Result<Arc<Self>, Error> {
        let options = Options { token: None, ..config.options.clone() };
        let mut dialer =
            Dialer::new(Config { endpoints, options, user: None }, config.tls.clone())?;
        dialer.home = home;
        let dialer = Arc::new(dialer);
        let balancer = Balancer::spawn_with(&dialer, config.pings_while_idle)?;
        Ok(Arc::new(Self { dialer, balancer }))
    }

    /// A client discards connections after errors that a relay's callers must not suffer from, so
    /// it has its own.
    fn balancer_for_client(&self) -> Balancer {
        Balancer::spawn(&self.dialer).expect("the endpoints were valid for the relay")
    }
}

impl Relay {
    /// Starts to dial the endpoints. None has to be reachable yet.
    ///
    /// # Errors
    /// If there is no endpoint, or one is not a valid address.
    pub fn new(endpoints: Vec<String>, config: RelayConfig) -> Result<Self, Error> {
        Self::start(endpoints, config, None)
    }

    /// As [`new`](Self::new), for a relay that follows the member list. It avoids the endpoints of
    /// other clusters, as a client with [`auto_sync`](crate::Connect::auto_sync) does.
    ///
    /// # Errors
    /// As [`new`](Self::new).
    pub fn for_one_cluster(endpoints: Vec<String>, config: RelayConfig) -> Result<Self, Error> {
        Self::start(endpoints, config, Some(Home::default()))
    }

    fn start(
        endpoints: Vec<String>,
        config: RelayConfig,
        home: Option<Home>,
    ) -> Result<Self, Error> {
        let members = RwLock::new(Members::dial(endpoints, &config, home.clone())?);
        Ok(Self { members, config, home, client: OnceLock::new() })
    }

    /// Sets the cluster of a relay from [`for_one_cluster`](Self::for_one_cluster). Call it with the
    /// ID in each member list, so that the relay follows a restored cluster.
    pub fn set_cluster(&self, cluster_id: u64) {
        if let Some(home) = &self.home {
            home.set(cluster_id);
        }
    }

    /// A client without a user, for the proxy's own requests. It follows the relay's endpoints.
    #[must_use]
    pub fn client(&self) -> &Client {
        let members = self.members.read().unwrap_or_else(PoisonError::into_inner);
        self.client.get_or_init(|| {
            Client::without_login(
                Arc::clone(&members.dialer),
                Pool::Balanced(members.balancer_for_client()),
            )
        })
    }

    /// The current endpoints.
    #[must_use]
    pub fn endpoints(&self) -> Vec<String> {
        self.members().dialer.config.endpoints.clone()
    }

    /// Replaces the endpoints, once one of the new ones responds. Calls in flight continue.
    /// Cancel safe.
    ///
    /// # Errors
    /// As [`new`](Self::new), or if none responds within the dial timeout. Nothing changes then.
    pub async fn set_endpoints(&self, endpoints: Vec<String>) -> Result<(), Error> {
        let members = Members::dial(endpoints, &self.config, self.home.clone())?;
        members.balancer.reach_home(self.config.options.dial_timeout).await?;

        let mut current = self.members.write().unwrap_or_else(PoisonError::into_inner);
        if let Some(client) = self.client.get() {
            client.pool.replace(Arc::clone(&members.dialer), members.balancer_for_client());
        }
        *current = members;
        Ok(())
    }

    /// Sends one message and returns the one response.
    /// Cancel safe for a read. A write may still take effect.
    ///
    /// # Errors
    /// The member's status, or `Unavailable` if no member responded.
    pub async fn unary(&self, call: RelayCall<'_>, message: Bytes) -> Result<Bytes, Status> {
        self.check_size(&message)?;
        let attempts = AtomicUsize::new(0);
        let send = |grpc, dialer: &Arc<Dialer>, _: &Arc<Member>| {
            let mut request = request(call, message.clone());
            if let Ok(request) = &mut request {
                let rules =
                    RetryRules { endpoints: dialer.config.endpoints.len(), is_balanced: true };
                rules.announce(attempts.fetch_add(1, Ordering::Relaxed), request);
            }
            async move { Ok(unary::exchange(grpc, call.path, request?).await?.into_inner()) }
        };
        // Boxed, so that the futures of the callers stay small.
        Box::pin(self.send(call, send)).await
    }

    /// Opens a stream with its first request. Unless `is_duplex`, that is also the last one.
    /// Cancel safe for a read. A write may still take effect.
    ///
    /// # Errors
    /// As [`unary`](Self::unary).
    pub async fn stream(
        &self,
        call: RelayCall<'_>,
        first: Bytes,
        is_duplex: bool,
    ) -> Result<RelayStream, Status> {
        self.check_size(&first)?;

        let send = |mut grpc: Grpc<Channel>, dialer: &Arc<Dialer>, member: &Arc<Member>| {
            let dialer = Arc::clone(dialer);
            let member = Arc::clone(member);
            let (sender, receiver) = mpsc::channel(RelayStream::REQUESTS_MAX);
            // Go etcd sends no response headers before it has a request.
            sender.try_send(first.clone()).expect("a new channel has room");
            // Unless `is_duplex`, this drops the sender, which closes the request stream.
            let requests = is_duplex.then_some(sender);
            let request = request(call, ReceiverStream::new(receiver));

            async move {
                unary::ready(&mut grpc).await?;
                let path = PathAndQuery::from_static(call.path);
                let responses = grpc.streaming(request?, path, BytesCodec).await?.into_inner();
                Ok(RelayStream { requests, responses, member, _dialer: dialer })
            }
        };
        Box::pin(self.send(call, send)).await
    }

    /// The `/metrics` of the first endpoint that returns them within the dial timeout. Cancel safe.
    ///
    /// # Errors
    /// The error of the last endpoint.
    pub async fn metrics(&self) -> Result<Bytes, FetchError> {
        let dialer = &self.members().dialer;
        let mut result = Err(Error::NoEndpoints.into());
        for endpoint in dialer.config.endpoints.iter().filter(|it| !dialer.is_hung(it)) {
            let fetch = Box::pin(fetch_metrics(endpoint, dialer.tls_for(endpoint)));
            let fetched = tokio::time::timeout(self.config.options.dial_timeout, fetch).await;
            result = fetched.unwrap_or_else(|_| Err(Error::Deadline.into()));
            if result.is_ok() {
                break;
            }
        }
        result
    }

    async fn send<T, Pending>(
        &self,
        call: RelayCall<'_>,
        send: impl Fn(Grpc<Channel>, &Arc<Dialer>, &Arc<Member>) -> Pending,
    ) -> Result<T, Status>
    where
        Pending: Future<Output = Result<T, Status>>,
    {
        if !call.is_urgent || call.safety == Safety::Write {
            return self.retry(call.safety, send).await;
        }

        let hedged = |grpc, dialer: &Arc<Dialer>, member: &Arc<Member>| {
            let first = send(grpc, dialer, member);
            let repeat = self.retry(call.safety, &send);
            let member = Arc::clone(member);
            async move { member.hedge(first, repeat).await }
        };
        // Boxed, so that the future of other calls does not grow.
        Box::pin(self.retry(call.safety, hedged)).await
    }

    async fn retry<T, Pending>(
        &self,
        safety: Safety,
        send: impl Fn(Grpc<Channel>, &Arc<Dialer>, &Arc<Member>) -> Pending,
    ) -> Result<T, Status>
    where
        Pending: Future<Output = Result<T, Status>>,
    {
        let mut tries = 0;
        let mut refusals = 0;
        loop {
            let members = self.members();
            let endpoints = members.dialer.config.endpoints.len();
            let (channel, id) =
                members.balancer.pick_within(self.config.options.dial_timeout).await?;
            let grpc = Grpc::new(channel).max_decoding_message_size(self.config.receive_bytes_max);
            let member = members.dialer.member(id);
            member.record_call();
            let status = match send(grpc, &members.dialer, member).await {
                Ok(response) => return Ok(response),
                Err(status) => status,
            };

            let error = Error::Status(Box::new(status.clone()));
            let rules = RetryRules { endpoints, is_balanced: true };
            if rules.repeats_at_once(&error) && rules.accepts_refusal(refusals) {
                refusals += 1;
                continue;
            }

            let is_stopping = error.known() == Some(EtcdError::Stopped);
            // Other callers share the connection, so it stays unless it would fail them too.
            if is_stopping || error.is_from_transport() || rules.skips_member(&error) {
                members.balancer.discard(id.generation);
            }

            // A stopping member's error counts by its text, whichever code it has.
            let may_repeat =
                rules.may_repeat(safety, &error) || (is_stopping && safety == Safety::Read);
            tries += 1;
            if !may_repeat || tries >= endpoints + EXTRA_TRIES {
                return Err(for_caller(status));
            }
        }
    }

    fn check_size(&self, message: &Bytes) -> Result<(), Status> {
        let size = message.len();
        let limit = self.config.send_bytes_max;
        if size > limit {
            // grpc-go's text.
            let text = format!("trying to send message larger than max ({size} vs. {limit})");
            return Err(Status::resource_exhausted(text));
        }
        Ok(())
    }

    fn members(&self) -> Arc<Members> {
        Arc::clone(&self.members.read().unwrap_or_else(PoisonError::into_inner))
    }
}

/// An open stream of encoded messages. Dropping it cancels the call.
#[derive(Debug)]
pub struct RelayStream {
    requests: Option<mpsc::Sender<Bytes>>,
    responses: Streaming<Bytes>,
    member: Arc<Member>,
    /// Keeps the members monitored after the relay's endpoints have changed.
    _dialer: Arc<Dialer>,
}

impl RelayStream {
    /// The requests that may wait to be sent. Those that wait together share a frame.
    pub const REQUESTS_MAX: usize = 1024;

    /// Queues a further request. It is dropped if the queue is full or the stream is closed.
    pub fn try_send(&self, message: Bytes) {
        if let Some(requests) = &self.requests {
            self.member.record_call();
            let _ = requests.try_send(message);
        }
    }

    /// The member that serves the stream.
    #[must_use]
    pub fn member(&self) -> Arc<Member> {
        Arc::clone(&self.member)
    }

    /// The next response; `None` once the member has closed the stream. Cancel safe.
    ///
    /// # Errors
    /// The member's status, or `Unavailable` if the connection broke.
    pub async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        self.responses.message().await.map_err(for_caller)
    }
}

fn request<T>(call: RelayCall<'_>, message: T) -> Result<Request<T>, Status> {
    let mut request = Request::new(message);
    if let Some(token) = call.token {
        let value = token.parse().ok().filter(|_| token.len() <= TOKEN_BYTES_MAX);
        let invalid = || Status::unauthenticated(EtcdError::InvalidAuthToken.text());
        request.metadata_mut().insert("token", value.ok_or_else(invalid)?);
    }
    if call.requires_leader {
        request.metadata_mut().insert("hasleader", MetadataValue::from_static("true"));
    }
    Ok(request)
}

/// Gives tonic's own errors the codes that grpc-go uses, which clients base their retries on.
fn for_caller(status: Status) -> Status {
    if std::error::Error::source(&status).is_some() {
        return Status::unavailable(format!("error reading from server: {}", status.message()));
    }
    if status.code() == Code::OutOfRange && status.message().contains("message length too large") {
        return Status::resource_exhausted(status.message());
    }
    status
}
