//! Creates a client.

use std::sync::Arc;
use std::time::Duration;

use super::Pending;
use crate::client::{Client, Config, User};
use crate::connect::Options;
use crate::error::Error;
use crate::pool::{Balancer, Dialer, Home, Pool};
use crate::secure::Tls;

impl Client {
    /// Connects to a cluster. The client sends its requests to the reachable endpoints in turn, and
    /// redials the others in the background. Cancel safe.
    ///
    /// An endpoint is `host:port`, or a URL with the scheme `http`, `https`, `unix` or `unixs`.
    /// Awaiting the result fails if an endpoint is invalid, if none responds within the dial
    /// timeout, or if the user is rejected.
    pub fn connect(endpoints: impl IntoIterator<Item = impl Into<String>>) -> Connect {
        let endpoints = endpoints.into_iter().map(Into::into).collect();
        Config { endpoints, options: Options::default(), user: None }.connect()
    }
}

impl Config {
    /// [`Client::connect`], with these settings.
    pub fn connect(self) -> Connect {
        Connect { config: self, tls: None, sync_interval: Duration::ZERO, policy: Policy::Balanced }
    }
}

/// The settings of [`Client::connect`]. Await it to get the client.
#[derive(Clone, Debug)]
#[must_use = "a client connects only when this is awaited"]
pub struct Connect {
    config: Config,
    tls: Option<Tls>,
    sync_interval: Duration,
    policy: Policy,
}

/// How a client chooses the member for a request.
#[derive(Clone, Copy, Debug)]
enum Policy {
    Balanced,
    Sticky,
    StickyAtRandom,
}

impl Connect {
    /// Authenticates as a user, now and whenever the token becomes invalid.
    pub fn user(mut self, name: &str, password: &str) -> Self {
        self.config.user = Some(User { name: name.to_owned(), password: password.to_owned() });
        self
    }

    /// Uses these certificates, for every endpoint but `http://` ones.
    pub fn tls(mut self, tls: impl Into<Option<Tls>>) -> Self {
        self.tls = tls.into();
        self
    }

    /// Uses one member at a time: the first that responds, until a call on it fails or the
    /// endpoints change. Without a user, the client dials only on its first use.
    pub fn sticky(self) -> Self {
        Self { policy: Policy::Sticky, ..self }
    }

    /// As [`sticky`](Self::sticky), but tries a random endpoint first, so that short-lived clients
    /// spread over the members. A list of mixed schemes keeps its order.
    pub fn sticky_at_random(self) -> Self {
        Self { policy: Policy::StickyAtRandom, ..self }
    }

    /// Calls [`Client::sync_endpoints`] in the background, after connecting and then at this
    /// interval. Zero, the default, turns that off.
    ///
    /// An endpoint of another cluster is then used only if no member of the client's own cluster
    /// responds, as after a restore.
    pub fn auto_sync(mut self, interval: Duration) -> Self {
        self.sync_interval = interval;
        self
    }

    /// Sets the dial timeout, the keepalive pings, or a fixed token.
    pub fn options(mut self, options: Options) -> Self {
        self.config.options = options;
        self
    }
}

impl IntoFuture for Connect {
    type Output = Result<Client, Error>;
    type IntoFuture = Pending<Client>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let mut dialer = Dialer::new(self.config, self.tls)?;
            dialer.home = (!self.sync_interval.is_zero()).then(Home::default);
            let dialer = Arc::new(dialer);

            let pool = match self.policy {
                Policy::Balanced => Pool::Balanced(Balancer::start(&dialer).await?),
                Policy::Sticky => Pool::sticky(),
                Policy::StickyAtRandom => Pool::sticky_at_random(&dialer.config.endpoints),
            };
            let mut client = Client::start(dialer, pool).await?;
            if !self.sync_interval.is_zero() {
                client.start_auto_sync(self.sync_interval);
            }
            Ok(client)
        })
    }
}
