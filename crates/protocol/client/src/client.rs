//! A client for one or more members: authentication, token renewal, timeouts and retries.
//!
//! Invariant: a request that may have changed state is never sent twice. A request is retried only
//! if it is a read, if the server rejected it before executing it (invalid token, outdated auth
//! revision, a learner, out of service, cut off), or if there was no connection to send it on.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use prost::Message as _;
use proto::error::Error as EtcdError;
use proto::etcdserverpb::{AuthenticateRequest, AuthenticateResponse};
use tokio::task::JoinSet;
use tonic::client::Grpc;
use tonic::metadata::MetadataValue;
use tonic::{Request, Response, Status};

use crate::connect::{Channel, Options, Tuning};
use crate::error::Error;
use crate::namespace::Namespace;
use crate::pool::{Dialer, Generation, Pool, SharedPool};
use crate::retry::{RetryRules, Safety};
use crate::unary::{self, UnaryRequest};

/// Maximum attempts of a read while members are unavailable (clientv3's limit).
const READ_TRIES_MAX: u32 = 100;

/// Maximum token renewals for one call.
const RENEWALS_MAX: u32 = 3;

/// Each change of a user or role outdates a JWT, and a script makes many in a row.
pub(crate) fn renewals_max(error: &Error) -> u32 {
    if error.known() == Some(EtcdError::AuthOldRevision) { READ_TRIES_MAX } else { RENEWALS_MAX }
}

/// The user that a client authenticates as.
#[derive(Clone, PartialEq, Eq)]
pub struct User {
    /// The user's name.
    pub name: String,
    /// The password, in plain text.
    pub password: String,
}

/// Omits the password.
impl std::fmt::Debug for User {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("User").field("name", &self.name).finish_non_exhaustive()
    }
}

/// The settings of a [`Client`] as a value, for a program that connects several times.
#[derive(Clone, Debug)]
pub struct Config {
    /// Member endpoints, in the order in which they are tried.
    pub endpoints: Vec<String>,
    /// Connection options. Their token is used if `user` is `None`.
    pub options: Options,
    /// Authenticated when the client is created, and again when the token becomes invalid.
    pub user: Option<User>,
}

/// An etcd client. Clones are cheap, and share the connections and the auth token.
///
/// [`connect`](Self::connect) creates one. It balances its requests over all reachable members,
/// unless it is [sticky](crate::Connect::sticky).
///
/// Every request fails with the server's error, which [`Error::known`] identifies, or with the
/// connection's. While no member is reachable it waits, unless the client has a
/// [timeout](Self::with_timeout).
#[derive(Clone, Debug)]
pub struct Client {
    /// Has the settings, the token and the initial endpoints.
    pub(crate) dialer: Arc<Dialer>,
    pub(crate) pool: SharedPool,
    /// Aborts the task that follows the member list when the last clone is dropped.
    pub(crate) _auto_sync: Option<Arc<JoinSet<()>>>,
    pub(crate) requires_leader: bool,
    /// Whether a Go 3.5 learner counts as connected. It refuses the health check, but sends snapshots.
    accepts_learner: bool,
    pub(crate) namespace: Namespace,
    timeout: Option<Duration>,
    pub(crate) response_bytes_max: usize,
}

/// The progress of one call.
#[derive(Default)]
struct Attempts {
    tries: u32,
    renewals: u32,
    /// The generation of the latest attempt's connection.
    in_flight: Option<Generation>,
}

/// Where a request is sent.
#[derive(Clone, Copy)]
enum Route<'a> {
    Pool(Safety),
    Member(&'a str),
}

impl Client {
    pub(crate) fn without_login(dialer: Arc<Dialer>, pool: Pool) -> Self {
        let namespace = Namespace::default();
        Self {
            pool: SharedPool::new(Arc::clone(&dialer), pool),
            dialer,
            _auto_sync: None,
            requires_leader: false,
            accepts_learner: false,
            namespace,
            timeout: None,
            response_bytes_max: usize::MAX,
        }
    }

    pub(crate) async fn start(dialer: Arc<Dialer>, pool: Pool) -> Result<Self, Error> {
        let client = Self::without_login(dialer, pool);
        if client.config().user.is_some() {
            let renewal = client.authenticate();
            tokio::time::timeout(client.config().options.dial_timeout, renewal)
                .await
                .map_err(|_| Error::Deadline)??;
        }
        Ok(client)
    }

    /// Returns a client that sees only the keys that start with `prefix`, without that prefix.
    ///
    /// This applies to keys, ranges, transactions, watches, the keys of leases, locks and
    /// elections. It does not apply to permissions, [`send`](Self::send) or [`call`](Self::call).
    /// Namespaces nest.
    ///
    /// ```
    /// # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let (programs, network) = (vec![harness::oxetcd()?.join("etcd")], harness::Network::Loopback);
    /// # let cluster = harness::Cluster::started(&harness::ClusterOptions { programs, network, arguments: vec![] })?;
    /// # let client = client::Client::connect(cluster.endpoints()).await?;
    /// let app = client.with_namespace("app/");
    /// app.put("color", "red").await?;
    ///
    /// assert_eq!(app.get(client::Keys::all()).await?.kvs[0].key, "color");
    /// assert_eq!(client.get("app/color").await?.kvs[0].value, "red");
    /// # Ok(()) }
    /// ```
    #[must_use]
    pub fn with_namespace(&self, prefix: impl AsRef<[u8]>) -> Self {
        Self { namespace: self.namespace.nested(prefix.as_ref()), ..self.clone() }
    }

    /// Returns a client whose requests fail with [`Error::Deadline`] after `timeout`, retries
    /// included. For a watch or a snapshot, this limits only the wait for the first response.
    #[must_use]
    pub fn with_timeout(&self, timeout: Duration) -> Self {
        Self { timeout: Some(timeout), ..self.clone() }
    }

    /// Returns a client that rejects a response of more than `bytes`. There is no limit by default.
    /// This does not apply to streams, or to [`call`](Self::call).
    #[must_use]
    pub fn with_response_limit(&self, bytes: usize) -> Self {
        Self { response_bytes_max: bytes, ..self.clone() }
    }

    /// Returns a client with a connection of its own to one of the initial endpoints, with the large
    /// windows of [`snapshot`](Self::snapshot). For `etcdctl`, which also needs the pool's retries.
    #[doc(hidden)]
    #[must_use]
    pub fn with_download_connection(&self) -> Self {
        let pool = SharedPool::new(Arc::clone(&self.dialer), Pool::for_download());
        Self { pool, accepts_learner: true, ..self.clone() }
    }

    /// Returns a client whose requests and watches fail with [`EtcdError::NoLeader`] instead of
    /// waiting for an election or reading stale data, as with clientv3's `WithRequireLeader`. Reads
    /// and watches first make as many attempts as there are endpoints.
    ///
    /// This does not apply to lease renewals, locks, campaigns, snapshots, logins or
    /// [`call`](Self::call).
    #[must_use]
    pub fn with_require_leader(&self) -> Self {
        Self { requires_leader: true, ..self.clone() }
    }

    /// The endpoints that the client was created with. See also
    /// [`current_endpoints`](Self::current_endpoints).
    #[must_use]
    pub fn endpoints(&self) -> &[String] {
        &self.config().endpoints
    }

    /// Returns a connection to a reachable member. Cycles through the endpoints indefinitely, so
    /// the caller must set a timeout. Cancel safe.
    ///
    /// # Errors
    /// [`Error::Endpoint`] if no endpoint is a valid address.
    pub async fn channel(&self) -> Result<Channel, Error> {
        let (channel, generation) = self.connected().await?;
        Ok(generation.reconnecting(channel).await)
    }

    /// Returns once a member responds to a health check; an open but silent port is not enough.
    /// Cycles through the endpoints indefinitely, so the caller must set a timeout. Cancel safe.
    ///
    /// # Errors
    /// [`Error::Endpoint`] if no endpoint is a valid address.
    pub async fn wait_connected(&self) -> Result<(), Error> {
        let mut tries = 0;
        loop {
            let (channel, generation) = self.connected().await?;
            let Err(error) = self.dialer.check(&channel).await else { return Ok(()) };
            if self.accepts_learner && error.known() == Some(EtcdError::NotSupportedForLearner) {
                return Ok(());
            }
            self.fail_over(generation).await;
            tries += 1;
            self.backoff(tries).await;
        }
    }

    /// Sends any unary request as it is, with token renewal and the retries that `safety` allows.
    /// Cancel safe for a read. A write may still take effect.
    ///
    /// # Errors
    /// The error of the last attempt.
    pub async fn send<R: UnaryRequest>(
        &self,
        safety: Safety,
        request: &R,
    ) -> Result<R::Response, Error> {
        let response = self.send_encoded(Route::Pool(safety), R::PATH, request.encode_to_vec());
        Ok(unary::decode(response.await?)?)
    }

    /// As [`send`](Self::send), with the rules of [`call_member`](Self::call_member).
    pub(crate) async fn send_to<R: UnaryRequest>(
        &self,
        endpoint: &str,
        request: &R,
    ) -> Result<R::Response, Error> {
        let response = self.send_encoded(Route::Member(endpoint), R::PATH, request.encode_to_vec());
        Ok(unary::decode(response.await?)?)
    }

    /// Boxed and not generic, so that all methods and all dependent crates share one copy.
    fn send_encoded<'a>(
        &'a self,
        route: Route<'a>,
        path: &'static str,
        request: Vec<u8>,
    ) -> BoxFuture<'a, Result<Bytes, Error>> {
        let request = Bytes::from(request);
        let rules = matches!(route, Route::Pool(_)).then(|| self.rules());
        let mut attempt = 0;
        let send = move |channel| {
            let grpc = Grpc::new(channel).max_decoding_message_size(self.response_bytes_max);
            let mut request = Request::new(request.clone());
            if let Some(rules) = rules {
                rules.announce(attempt, &mut request);
            }
            attempt += 1;
            if self.requires_leader {
                request.metadata_mut().insert("hasleader", MetadataValue::from_static("true"));
            }
            unary::exchange(grpc, path, request)
        };
        match route {
            Route::Pool(safety) => self.call(safety, send).boxed(),
            Route::Member(endpoint) => self.call_member(endpoint, send).boxed(),
        }
    }

    /// Sends a request on a generated client, with token renewal and the retries that `safety`
    /// allows. Cancel safe for a read. A write may still take effect.
    ///
    /// # Errors
    /// The error of the last attempt.
    pub async fn call<T, F, Pending>(&self, safety: Safety, mut send: F) -> Result<T, Error>
    where
        F: FnMut(Channel) -> Pending,
        Pending: Future<Output = Result<Response<T>, Status>>,
    {
        let mut attempts = Attempts::default();
        let retries = async {
            loop {
                let (channel, generation) = self.connected().await?;
                attempts.in_flight = Some(generation.clone());
                let error = match send(channel).await {
                    Ok(response) => return Ok(response.into_inner()),
                    Err(status) => Error::from(status),
                };
                self.prepare_retry(safety, error, generation, &mut attempts).await?;
            }
        };

        let Some(timeout) = self.timeout else { return retries.await };
        if let Ok(result) = tokio::time::timeout(timeout, retries).await {
            return result;
        }

        if let Some(generation) = attempts.in_flight {
            // The member may be stalled. Do not wait if another call is already reconnecting.
            self.fail_over(generation).now_or_never();
        }
        Err(Error::Deadline)
    }

    /// Renews the token or fails over after a failed attempt. Returns an error if the call must not
    /// be repeated. Boxed, so that it is not compiled into each instance of [`call`](Self::call).
    fn prepare_retry<'a>(
        &'a self,
        safety: Safety,
        error: Error,
        generation: Generation,
        attempts: &'a mut Attempts,
    ) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async move {
            // A request with a rejected token was not executed, so even a write may be repeated.
            if attempts.renewals < renewals_max(&error) && self.needs_new_token(&error) {
                attempts.renewals += 1;
                return self.authenticate().await;
            }

            attempts.tries += 1;
            if attempts.tries < READ_TRIES_MAX && self.raced_with_auth_change(&error) {
                return Ok(());
            }

            if attempts.tries < READ_TRIES_MAX && self.rules().repeats_at_once(&error) {
                return Ok(());
            }

            // A call that is not repeated fails over too, so that the next one avoids the member.
            if self.is_transient(&error) {
                self.fail_over(generation).await;
            }
            if !self.rules().may_repeat(safety, &error)
                || attempts.tries >= READ_TRIES_MAX
                || self.lacks_required_leader(&error, attempts.tries)
            {
                return Err(error);
            }
            self.backoff(attempts.tries).await;
            Ok(())
        })
    }

    /// Sends a request to the member at `endpoint`, on a connection of its own. Retries only after
    /// renewing the token.
    pub(crate) async fn call_member<T, F, Pending>(
        &self,
        endpoint: &str,
        mut send: F,
    ) -> Result<T, Error>
    where
        F: FnMut(Channel) -> Pending,
        Pending: Future<Output = Result<Response<T>, Status>>,
    {
        self.within_timeout(async {
            let channel = self.dialer.dial_member(endpoint, Tuning::for_download()).await?;
            let mut renewals = 0;
            loop {
                let error = match send(channel.clone()).await {
                    Ok(response) => return Ok(response.into_inner()),
                    Err(status) => Error::from_maintenance(status),
                };

                if renewals >= renewals_max(&error) || !self.needs_new_token(&error) {
                    return Err(error);
                }
                renewals += 1;
                self.authenticate().await?;
            }
        })
        .await
    }

    /// Applies the client's timeout, if it has one.
    pub(crate) async fn within_timeout<T>(
        &self,
        work: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        let Some(timeout) = self.timeout else { return work.await };
        tokio::time::timeout(timeout, work).await.unwrap_or(Err(Error::Deadline))
    }

    /// Obtains a new token. Does nothing if no user is configured or authentication is disabled.
    /// Cancel safe.
    ///
    /// # Errors
    /// If the `Authenticate` request fails.
    pub async fn authenticate(&self) -> Result<(), Error> {
        let Some(user) = &self.config().user else { return Ok(()) };
        let mut tries = 0;
        loop {
            let (channel, generation) = self.connected().await?;
            let User { name, password } = user.clone();
            let mut login =
                Request::new(AuthenticateRequest { name, password }.encode_to_vec().into());
            self.rules().announce(tries as usize, &mut login);
            let response =
                unary::exchange(Grpc::new(channel), AuthenticateRequest::PATH, login).await;
            let error = match response.and_then(|it| unary::decode(it.into_inner())) {
                Ok(AuthenticateResponse { token, .. }) => {
                    return self.dialer.credentials.set(Some(&token));
                }
                Err(status) => Error::from(status),
            };
            if error.known() == Some(EtcdError::AuthNotEnabled) {
                return self.dialer.credentials.set(None);
            }

            tries += 1;
            if !self.is_transient(&error) || tries >= READ_TRIES_MAX {
                return Err(error);
            }
            if !self.rules().repeats_at_once(&error) {
                self.fail_over(generation).await;
                self.backoff(tries).await;
            }
        }
    }

    /// Whether the server rejected the request because of its token, and a new token may succeed.
    pub(crate) fn needs_new_token(&self, error: &Error) -> bool {
        let renewable =
            [EtcdError::InvalidAuthToken, EtcdError::AuthOldRevision, EtcdError::UserEmpty];
        self.config().user.is_some()
            && error.known().is_some_and(|known| renewable.contains(&known))
    }

    /// A user from a client certificate has no token to renew. Its call is refused, and changes
    /// nothing, if a user or role changes while the call is in flight.
    fn raced_with_auth_change(&self, error: &Error) -> bool {
        let has_token = self.config().user.is_some() || self.config().options.token.is_some();
        !has_token && error.known() == Some(EtcdError::AuthOldRevision)
    }

    /// Whether another member or a later attempt may succeed.
    pub(crate) fn is_transient(&self, error: &Error) -> bool {
        self.rules().is_transient(error)
    }

    /// Whether to return `error` after `tries` attempts, rather than wait for a leader.
    pub(crate) fn lacks_required_leader(&self, error: &Error, tries: u32) -> bool {
        self.requires_leader
            && error.known() == Some(EtcdError::NoLeader)
            && tries as usize >= self.rules().endpoints
    }

    fn rules(&self) -> RetryRules {
        let endpoints = self.pool.dialer().config.endpoints.len();
        RetryRules { endpoints, is_balanced: self.pool.is_balanced() }
    }

    fn config(&self) -> &Config {
        &self.dialer.config
    }

    /// Returns the connection for the next request and its generation. May wait for one.
    pub(crate) fn connected(&self) -> BoxFuture<'_, Result<(Channel, Generation), Error>> {
        self.pool.pick().boxed()
    }

    /// Stops using the connection of `generation` after a failed call.
    pub(crate) async fn fail_over(&self, generation: Generation) {
        self.pool.discard(generation).await;
    }

    /// Sleeps before attempt number `tries`.
    pub(crate) async fn backoff(&self, tries: u32) {
        self.pool.dialer().backoff(tries).await;
    }
}
