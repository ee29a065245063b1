//! A client for one or more members: failover, authentication, token renewal and retries.
//!
//! Invariant: a request that may have changed state is never sent twice. A request is retried only
//! if it is a read, if the server rejected it before executing it (invalid token, outdated auth
//! revision), or if there was no connection to send it on.

use std::future::Future;
use std::time::Duration;

use proto::error::Error as EtcdError;
use proto::etcdserverpb::AuthenticateRequest;
use proto::grpc::health::v1::HealthCheckRequest;
use tokio::sync::Mutex;
use tonic::{Response, Status};

use crate::connect::{Channel, Credentials, Options, connect_as, system_tls};
use crate::error::Error;
use crate::grpc::etcdserverpb::auth_client::AuthClient;
use crate::grpc::health::health_client::HealthClient;
use crate::secure::Tls;
use crate::target::Security;

/// Maximum attempts of a read while members are unavailable (clientv3's limit).
const READ_TRIES_MAX: u32 = 100;

/// Maximum token renewals for one call.
const RENEWALS_MAX: u32 = 3;

/// Initial retry backoff. It grows only after every member has been tried once.
const BACKOFF_MIN: Duration = Duration::from_millis(25);
const BACKOFF_MAX: Duration = Duration::from_secs(1);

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

/// An etcd client. It connects on first use, to the first member that responds, and stays with that
/// member until a call fails.
#[derive(Debug)]
pub struct Client {
    config: Config,
    tls: Option<Tls>,
    /// Whether to use TLS if neither an endpoint's scheme nor the first endpoint's decides it.
    is_tls_by_default: bool,
    credentials: Credentials,
    connection: Mutex<Connection>,
}

#[derive(Debug, Default)]
struct Connection {
    /// Index of the endpoint in use or to be tried next, modulo the number of endpoints.
    position: usize,
    channel: Option<Channel>,
    /// Incremented on each failover, so that when several calls fail on one connection only the
    /// first switches endpoints.
    generation: u64,
}

impl Client {
    /// Creates a client. If a user is configured, authenticates immediately, within the dial
    /// timeout. `https://` and `unixs://` endpoints are verified against the system's roots.
    ///
    /// # Errors
    /// [`Error::NoEndpoints`], or any error from `Authenticate` other than "authentication is not
    /// enabled".
    pub async fn new(config: Config) -> Result<Self, Error> {
        Self::start(config, None).await
    }

    /// As [`new`](Self::new), with TLS for every endpoint but `http://` ones.
    ///
    /// # Errors
    /// As [`new`](Self::new).
    pub async fn with_tls(config: Config, tls: Tls) -> Result<Self, Error> {
        Self::start(config, Some(tls)).await
    }

    async fn start(config: Config, tls: Option<Tls>) -> Result<Self, Error> {
        if config.endpoints.is_empty() {
            return Err(Error::NoEndpoints);
        }
        let credentials = Credentials::default();
        credentials.set(config.options.token.as_deref())?;
        let is_tls_by_default = tls.is_some();
        let tls = match tls {
            Some(tls) => Some(tls),
            None => system_tls(config.endpoints.iter().map(String::as_str))?,
        };
        let client =
            Self { config, tls, is_tls_by_default, credentials, connection: Mutex::default() };
        if client.config.user.is_some() {
            let renewal = client.authenticate();
            tokio::time::timeout(client.config.options.dial_timeout, renewal)
                .await
                .map_err(|_| Error::Deadline)??;
        }
        Ok(client)
    }

    /// The configured endpoints.
    #[must_use]
    pub fn endpoints(&self) -> &[String] {
        &self.config.endpoints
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
            if self.responds(&channel).await {
                return Ok(());
            }
            self.fail_over(generation).await;
            tries += 1;
            self.backoff(tries).await;
        }
    }

    /// Whether a member responds within the dial timeout. The kernel accepts connections for a
    /// stalled process, so an open connection does not show that.
    async fn responds(&self, channel: &Channel) -> bool {
        let mut health = HealthClient::new(channel.clone());
        let check = health.check(HealthCheckRequest::default());
        match tokio::time::timeout(self.config.options.dial_timeout, check).await {
            Ok(Ok(_)) => true,
            // An error response also shows that the member is alive.
            Ok(Err(status)) => !Error::from(status).is_unavailable(),
            Err(_) => false,
        }
    }

    /// Sends a unary request, with token renewal and the retries that `safety` allows.
    ///
    /// # Errors
    /// The error of the last attempt.
    pub async fn call<T, F, Pending>(&self, safety: Safety, mut send: F) -> Result<T, Error>
    where
        F: FnMut(Channel) -> Pending,
        Pending: Future<Output = Result<Response<T>, Status>>,
    {
        let (mut tries, mut renewals) = (0, 0);
        loop {
            let (channel, generation) = self.connected().await?;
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
            if !error.is_unavailable() {
                return Err(error);
            }
            self.fail_over(generation).await;
            if safety == Safety::Write || tries >= READ_TRIES_MAX {
                return Err(error);
            }
            self.backoff(tries).await;
        }
    }

    /// Obtains a new token. Does nothing if no user is configured or authentication is disabled.
    ///
    /// # Errors
    /// If the `Authenticate` request fails.
    pub async fn authenticate(&self) -> Result<(), Error> {
        let Some(user) = &self.config.user else { return Ok(()) };
        let mut tries = 0;
        loop {
            let (channel, generation) = self.connected().await?;
            let User { name, password } = user.clone();
            let request = AuthenticateRequest { name, password };
            let error = match AuthClient::new(channel).authenticate(request).await {
                Ok(response) => return self.credentials.set(Some(&response.into_inner().token)),
                Err(status) => Error::from(status),
            };
            if error.known() == Some(EtcdError::AuthNotEnabled) {
                return self.credentials.set(None);
            }
            tries += 1;
            if !error.is_unavailable() || tries >= READ_TRIES_MAX {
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
        self.config.user.is_some() && error.known().is_some_and(|known| renewable.contains(&known))
    }

    /// A user from a client certificate has no token to renew. Its call is refused, and changes
    /// nothing, if a user or role changes while the call is in flight.
    fn raced_with_auth_change(&self, error: &Error) -> bool {
        let has_token = self.config.user.is_some() || self.config.options.token.is_some();
        !has_token && error.known() == Some(EtcdError::AuthOldRevision)
    }

    /// Returns the current connection and its generation, connecting first if necessary.
    pub(crate) async fn connected(&self) -> Result<(Channel, u64), Error> {
        let mut connection = self.connection.lock().await;
        let mut tries = 0;
        loop {
            if let Some(channel) = &connection.channel {
                return Ok((channel.clone(), connection.generation));
            }
            let count = self.config.endpoints.len();
            let endpoint = &self.config.endpoints[connection.position % count];
            let options = &self.config.options;
            match connect_as(endpoint, options, self.tls_for(endpoint), self.credentials.clone())
                .await
            {
                // A write cannot be retried elsewhere, so a stalled member is skipped beforehand.
                Ok(channel) if count == 1 || self.responds(&channel).await => {
                    connection.channel = Some(channel);
                }
                Err(error @ Error::Endpoint { .. }) if tries as usize + 1 >= count => {
                    return Err(error);
                }
                Ok(_) | Err(_) => {
                    tries += 1;
                    connection.position += 1;
                    self.backoff(tries).await;
                }
            }
        }
    }

    fn tls_for(&self, endpoint: &str) -> Option<&Tls> {
        self.tls.as_ref().filter(|_| match Security::in_list(endpoint, &self.config.endpoints[0]) {
            Security::Required => true,
            Security::Off => false,
            Security::Optional => self.is_tls_by_default,
        })
    }

    /// Drops the connection of `generation` after a failed call and moves to the next endpoint.
    pub(crate) async fn fail_over(&self, generation: u64) {
        let mut connection = self.connection.lock().await;
        if connection.generation == generation {
            connection.generation += 1;
            connection.position += 1;
            connection.channel = None;
        }
    }

    /// Sleeps before attempt number `tries`. The delay doubles after each round over all members.
    pub(crate) async fn backoff(&self, tries: u32) {
        let rounds = tries / u32::try_from(self.config.endpoints.len()).unwrap_or(u32::MAX).max(1);
        let backoff = BACKOFF_MIN.saturating_mul(1 << rounds.min(6));
        tokio::time::sleep(backoff.min(BACKOFF_MAX)).await;
    }
}
