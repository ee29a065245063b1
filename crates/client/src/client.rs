//! A client for one or more members: authentication, token renewal, timeouts and retries.
//!
//! Invariant: a request that may have changed state is never sent twice. A request is retried only
//! if it is a read, if the server rejected it before executing it (invalid token, outdated auth
//! revision, a learner), or if there was no connection to send it on.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use proto::error::Error as EtcdError;
use proto::etcdserverpb::AuthenticateRequest;
use tonic::{Response, Status};

use crate::connect::{Channel, Options};
use crate::error::Error;
use crate::grpc::etcdserverpb::auth_client::AuthClient;
use crate::namespace::Namespace;
use crate::pool::{Dialer, Pool};
use crate::secure::Tls;

/// Maximum attempts of a read while members are unavailable (clientv3's limit).
const READ_TRIES_MAX: u32 = 100;

/// Maximum token renewals for one call.
pub(crate) const RENEWALS_MAX: u32 = 3;

/// Whether a request may be retried when its outcome is unknown.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Safety {
    /// Has no side effects, so it is retried, on other members too.
    Read,
    /// May have changed state, so it is never retried.
    Write,
}

/// The user that a client authenticates as.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct User {
    /// The user's name.
    pub name: String,
    /// The password, in plain text.
    pub password: String,
}

/// The configuration of a [`Client`].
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
/// A client from [`connect`](Self::connect) balances its requests over all reachable members. One
/// from [`new`](Self::new) connects on first use, to the first member that responds, and stays with
/// that member until a call fails.
///
/// Every request fails with the server's error, which [`Error::known`] identifies, or with the
/// connection's. While no member is reachable it waits, unless the client has a
/// [timeout](Self::with_timeout).
#[derive(Clone, Debug)]
pub struct Client {
    dialer: Arc<Dialer>,
    pool: Arc<Pool>,
    pub(crate) namespace: Namespace,
    timeout: Option<Duration>,
}

impl Client {
    /// Creates a client that uses one member at a time. If a user is configured, authenticates
    /// immediately, within the dial timeout. `https://` and `unixs://` endpoints are verified
    /// against the system's roots.
    ///
    /// # Errors
    /// [`Error::NoEndpoints`], or any error from `Authenticate` other than "authentication is not
    /// enabled".
    pub async fn new(config: Config) -> Result<Self, Error> {
        Self::start(Arc::new(Dialer::new(config, None)?), Pool::sticky()).await
    }

    /// As [`new`](Self::new), with TLS for every endpoint but `http://` ones.
    ///
    /// # Errors
    /// As [`new`](Self::new).
    pub async fn with_tls(config: Config, tls: Tls) -> Result<Self, Error> {
        Self::start(Arc::new(Dialer::new(config, Some(tls))?), Pool::sticky()).await
    }

    pub(crate) async fn start(dialer: Arc<Dialer>, pool: Pool) -> Result<Self, Error> {
        let namespace = Namespace::default();
        let client = Self { dialer, pool: Arc::new(pool), namespace, timeout: None };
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
    /// elections. It does not apply to permissions, or to [`call`](Self::call). Namespaces nest.
    ///
    /// ```
    /// # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let (programs, network) = (vec![harness::reference()?.program("etcd")], harness::Network::Loopback);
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

    /// The configured endpoints.
    #[must_use]
    pub fn endpoints(&self) -> &[String] {
        &self.config().endpoints
    }

    /// Returns a connection to a reachable member. Cycles through the endpoints indefinitely, so
    /// the caller must set a timeout.
    ///
    /// # Errors
    /// [`Error::Endpoint`] if no endpoint is a valid address.
    pub async fn channel(&self) -> Result<Channel, Error> {
        Ok(self.connected().await?.0)
    }

    /// Returns once a member responds to a health check; an open but silent port is not enough.
    /// Cycles through the endpoints indefinitely, so the caller must set a timeout.
    ///
    /// # Errors
    /// [`Error::Endpoint`] if no endpoint is a valid address.
    pub async fn wait_connected(&self) -> Result<(), Error> {
        let mut tries = 0;
        loop {
            let (channel, generation) = self.connected().await?;
            if self.dialer.check(&channel).await.is_ok() {
                return Ok(());
            }
            self.fail_over(generation).await;
            tries += 1;
            self.backoff(tries).await;
        }
    }

    /// Sends a unary request on a generated client, with token renewal and the retries that
    /// `safety` allows.
    ///
    /// # Errors
    /// The error of the last attempt.
    pub async fn call<T, F, Pending>(&self, safety: Safety, send: F) -> Result<T, Error>
    where
        F: FnMut(Channel) -> Pending,
        Pending: Future<Output = Result<Response<T>, Status>>,
    {
        let mut in_flight = None;
        let attempts = self.retry(safety, send, &mut in_flight);
        let Some(timeout) = self.timeout else { return attempts.await };
        if let Ok(result) = tokio::time::timeout(timeout, attempts).await {
            return result;
        }
        if let Some(generation) = in_flight {
            // The member may be stalled. Do not wait if another call is already reconnecting.
            self.fail_over(generation).now_or_never();
        }
        Err(Error::Deadline)
    }

    /// The attempts of one call. `in_flight` is the generation of the latest attempt's connection.
    async fn retry<T, F, Pending>(
        &self,
        safety: Safety,
        mut send: F,
        in_flight: &mut Option<u64>,
    ) -> Result<T, Error>
    where
        F: FnMut(Channel) -> Pending,
        Pending: Future<Output = Result<Response<T>, Status>>,
    {
        let (mut tries, mut renewals) = (0, 0);
        loop {
            let (channel, generation) = self.connected().await?;
            *in_flight = Some(generation);
            let error = match send(channel).await {
                Ok(response) => return Ok(response.into_inner()),
                Err(status) => Error::from(status),
            };
            if renewals < RENEWALS_MAX && self.needs_new_token(&error) {
                renewals += 1;
                self.authenticate().await?;
                continue;
            }
            tries += 1;
            if tries < READ_TRIES_MAX && self.raced_with_auth_change(&error) {
                continue;
            }
            if !self.is_transient(&error) {
                return Err(error);
            }
            self.fail_over(generation).await;
            let may_repeat = safety == Safety::Read || self.was_not_executed(&error);
            if !may_repeat || tries >= READ_TRIES_MAX {
                return Err(error);
            }
            self.backoff(tries).await;
        }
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
            let channel = self.dialer.dial_member(endpoint).await?;
            let mut renewals = 0;
            loop {
                let error = match send(channel.clone()).await {
                    Ok(response) => return Ok(response.into_inner()),
                    Err(status) => Error::from_maintenance(status),
                };
                if renewals == RENEWALS_MAX || !self.needs_new_token(&error) {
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
    ///
    /// # Errors
    /// If the `Authenticate` request fails.
    pub async fn authenticate(&self) -> Result<(), Error> {
        let Some(user) = &self.config().user else { return Ok(()) };
        let mut tries = 0;
        loop {
            let (channel, generation) = self.connected().await?;
            let User { name, password } = user.clone();
            let request = AuthenticateRequest { name, password };
            let error = match AuthClient::new(channel).authenticate(request).await {
                Ok(response) => {
                    return self.dialer.credentials.set(Some(&response.into_inner().token));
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
            self.fail_over(generation).await;
            self.backoff(tries).await;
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
        error.is_unavailable()
            || self.pool.is_balanced() && error.is_from_transport()
            || self.was_not_executed(error)
    }

    /// Whether a request failed only because it went to a learner, or the balancer picked a dead
    /// connection.
    fn was_not_executed(&self, error: &Error) -> bool {
        let is_learner = error.known() == Some(EtcdError::NotSupportedForLearner);
        is_learner && self.endpoints().len() > 1 || self.pool.is_balanced() && error.is_unsent()
    }

    fn config(&self) -> &Config {
        &self.dialer.config
    }

    /// Returns the connection for the next request and its generation. May wait for one.
    pub(crate) async fn connected(&self) -> Result<(Channel, u64), Error> {
        self.pool.pick(&self.dialer).await
    }

    /// Stops using the connection of `generation` after a failed call.
    pub(crate) async fn fail_over(&self, generation: u64) {
        self.pool.discard(generation).await;
    }

    /// Sleeps before attempt number `tries`.
    pub(crate) async fn backoff(&self, tries: u32) {
        self.dialer.backoff(tries).await;
    }
}
