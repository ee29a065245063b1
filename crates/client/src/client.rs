//! A client of one or several members: failover, users and their tokens, what may be tried again.
//!
//! Invariants: a call that may have changed something is never sent twice; a call is sent again
//! only if it reads, or if the server refused it before it looked at it (a token that is not valid
//! any more, an outdated auth revision), or if there was no connection to send it over.

use std::future::Future;
use std::time::Duration;

use proto::error::Error as Known;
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

/// How often a read is tried while members answer that they can't just now (clientv3's limit).
const READ_TRIES_MAX: u32 = 100;

/// How often a token is renewed for one call.
const RENEWALS_MAX: u32 = 3;

/// The pause before the next try; each member is asked once before it grows.
const PAUSE_MIN: Duration = Duration::from_millis(25);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// Whether a call may be sent again when its outcome is unknown.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Safety {
    /// Changes nothing: sent again, to other members too.
    Read,
    /// May have changed something: never sent again.
    Write,
}

/// Who calls.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct User {
    /// The user's name.
    pub name: String,
    /// In plain text.
    pub password: String,
}

/// What a client needs.
#[derive(Clone, Debug)]
pub struct Config {
    /// Members, in the order in which they are tried.
    pub endpoints: Vec<String>,
    /// How to connect. Its token is used when there is no user.
    pub options: Options,
    /// Authenticated at the start, and again when the token is not valid any more.
    pub user: Option<User>,
}

/// A client. Connects when it is first used, to the first member that answers, and stays there.
#[derive(Debug)]
pub struct Client {
    config: Config,
    tls: Option<Tls>,
    /// The rule for endpoints whose scheme, and the first endpoint's, leave TLS open.
    is_tls_by_default: bool,
    credentials: Credentials,
    connection: Mutex<Connection>,
}

#[derive(Debug, Default)]
struct Connection {
    /// The endpoint in use or tried next.
    position: usize,
    channel: Option<Channel>,
    /// Raised with each change of endpoint, so that of several calls that failed over one
    /// connection only the first moves on.
    generation: u64,
}

impl Client {
    /// Makes a client; with a user it authenticates at once, for at most the dial timeout.
    /// `https://` and `unixs://` endpoints are verified against the system's roots.
    ///
    /// # Errors
    /// [`Error::NoEndpoints`]; what `Authenticate` answers, except that authentication is off.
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

    /// The members it knows.
    #[must_use]
    pub fn endpoints(&self) -> &[String] {
        &self.config.endpoints
    }

    /// A connection to a member that answers. Tries all of them, again and again, until one does:
    /// the caller sets the limit.
    ///
    /// # Errors
    /// [`Error::Endpoint`] if none of them is an address.
    pub async fn channel(&self) -> Result<Channel, Error> {
        Ok(self.connected().await?.0)
    }

    /// Returns once a member responds to a health check, which an open but silent port does not.
    /// Tries all of them, again and again: the caller sets the limit.
    ///
    /// # Errors
    /// [`Error::Endpoint`] if none of them is an address.
    pub async fn wait_connected(&self) -> Result<(), Error> {
        let mut tries = 0;
        loop {
            let (channel, generation) = self.connected().await?;
            if self.responds(&channel).await {
                return Ok(());
            }
            self.leave(generation).await;
            tries += 1;
            self.pause(tries).await;
        }
    }

    /// Whether a member responds within the dial timeout. The kernel accepts connections for a
    /// stalled process, so an open connection does not show that.
    async fn responds(&self, channel: &Channel) -> bool {
        let mut health = HealthClient::new(channel.clone());
        let check = health.check(HealthCheckRequest::default());
        match tokio::time::timeout(self.config.options.dial_timeout, check).await {
            Ok(Ok(_)) => true,
            // A refusal is a response too.
            Ok(Err(status)) => !Error::from(status).is_unavailable(),
            Err(_) => false,
        }
    }

    /// Calls a member.
    ///
    /// # Errors
    /// What the last try answered.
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
            if renewals < RENEWALS_MAX && self.is_about_the_token(&error) {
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
            self.leave(generation).await;
            if safety == Safety::Write || tries >= READ_TRIES_MAX {
                return Err(error);
            }
            self.pause(tries).await;
        }
    }

    /// Gets a new token. Does nothing without a user, or where authentication is off.
    ///
    /// # Errors
    /// What `Authenticate` answers.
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
            if error.known() == Some(Known::AuthNotEnabled) {
                return self.credentials.set(None);
            }
            tries += 1;
            if !error.is_unavailable() || tries >= READ_TRIES_MAX {
                return Err(error);
            }
            self.leave(generation).await;
            self.pause(tries).await;
        }
    }

    /// The server did not take the call because of its token, and a new one may do.
    pub(crate) fn is_about_the_token(&self, error: &Error) -> bool {
        let renewable = [Known::InvalidAuthToken, Known::AuthOldRevision, Known::UserEmpty];
        self.config.user.is_some() && error.known().is_some_and(|known| renewable.contains(&known))
    }

    /// A user from a client certificate has no token to renew. Its call is refused, and changes
    /// nothing, if a user or role changes while the call is in flight.
    fn raced_with_auth_change(&self, error: &Error) -> bool {
        let has_token = self.config.user.is_some() || self.config.options.token.is_some();
        !has_token && error.known() == Some(Known::AuthOldRevision)
    }

    /// The connection in use, with its generation.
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
                    self.pause(tries).await;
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

    /// Leaves a connection over which a call failed, for the next endpoint.
    pub(crate) async fn leave(&self, generation: u64) {
        let mut connection = self.connection.lock().await;
        if connection.generation == generation {
            connection.generation += 1;
            connection.position += 1;
            connection.channel = None;
        }
    }

    /// Waits before try number `tries`: longer after each round over all members.
    pub(crate) async fn pause(&self, tries: u32) {
        let rounds = tries / u32::try_from(self.config.endpoints.len()).unwrap_or(u32::MAX).max(1);
        let pause = PAUSE_MIN.saturating_mul(1 << rounds.min(6));
        tokio::time::sleep(pause.min(PAUSE_MAX)).await;
    }
}
