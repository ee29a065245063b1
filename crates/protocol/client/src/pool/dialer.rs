//! Opens and checks connections with a client's settings and token.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use dial::liveness::{Member, Monitor};
use futures_util::future::BoxFuture;
use proto::error::Error as EtcdError;
use proto::grpc::health::v1::HealthCheckRequest;
use tonic::Status;

use super::ConnectionId;
use super::home::{Home, UNKNOWN, cluster_of};
use super::prober::{Prober, SCHEDULE};
use super::streams::Streams;
use crate::client::Config;
use crate::connect::{Channel, Credentials, Tuning, connect_as, system_tls};
use crate::error::Error;
use crate::secure::Tls;
use crate::target::Security;
use crate::unary;

/// The first and the longest delay between attempts.
const BACKOFF_MIN: Duration = Duration::from_millis(25);
pub(super) const BACKOFF_MAX: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct Dialer {
    /// Has at least one endpoint.
    pub config: Config,
    pub credentials: Credentials,
    tls: Option<Tls>,
    /// Whether to use TLS if neither an endpoint's scheme nor the first endpoint's decides it.
    is_tls_by_default: bool,
    /// One for each configured endpoint.
    pub(super) probers: BTreeMap<String, Prober>,
    /// In the order of the endpoints.
    pub(super) streams: Vec<Streams>,
    /// Set with `auto_sync`. The cluster of each connection is then checked.
    pub home: Option<Home>,
}

impl Dialer {
    pub(crate) fn new(config: Config, tls: Option<Tls>) -> Result<Self, Error> {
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

        let streams = config.endpoints.iter().map(|_| Streams::default()).collect();
        let mut dialer = Self {
            config,
            credentials,
            tls,
            is_tls_by_default,
            probers: BTreeMap::new(),
            streams,
            home: None,
        };

        let monitor = Monitor::start(SCHEDULE);
        for endpoint in &dialer.config.endpoints {
            let prober = Prober::new(&monitor, endpoint.clone(), dialer.tls_for(endpoint).cloned());
            dialer.probers.insert(endpoint.clone(), prober);
        }
        Ok(dialer)
    }

    /// A dialer for other endpoints, which shares this one's token.
    pub(crate) fn with_endpoints(&self, endpoints: Vec<String>) -> Result<Self, Error> {
        // A client that started with `https://` keeps TLS for endpoints without a scheme.
        let keeps_tls = self.is_tls_by_default || self.uses_tls(&self.config.endpoints[0]);
        let tls = if keeps_tls { self.tls.clone() } else { None };
        let dialer = Self::new(Config { endpoints, ..self.config.clone() }, tls)?;
        Ok(Self { credentials: self.credentials.clone(), home: self.home.clone(), ..dialer })
    }

    /// Whether a configured endpoint has stopped responding, while another one responds.
    pub(crate) fn is_hung(&self, endpoint: &str) -> bool {
        self.probers[endpoint].member.is_hung()
    }

    /// The monitored member that a pool's connection leads to.
    pub(crate) fn member(&self, id: ConnectionId) -> &Arc<Member> {
        &self.probers[&self.config.endpoints[id.position]].member
    }

    /// Dials a configured endpoint.
    pub(super) async fn dial(&self, endpoint: &str, tuning: Tuning) -> Result<Channel, Error> {
        if self.is_hung(endpoint) {
            return Err(Status::unavailable(format!("{endpoint} has stopped responding")).into());
        }
        let member = Some(Arc::clone(&self.probers[endpoint].member));
        // tonic would reconnect without a check of the cluster.
        let tuning = Tuning { member, reconnects: self.home.is_none(), ..tuning };
        self.dial_with(endpoint, tuning, self.tls.as_ref()).await
    }

    /// Returns a connection on which the member has responded and the member's cluster ID, or the
    /// cause of the failure.
    pub(super) async fn open(
        &self,
        endpoint: &str,
        tuning: Tuning,
    ) -> Result<(Channel, u64), String> {
        let channel = self.dial(endpoint, tuning).await.map_err(|error| error.with_cause())?;
        // A Go 3.5 learner rejects the check as unavailable, but serves serializable reads.
        if let Err(error) = self.check(&channel).await
            && error.known() != Some(EtcdError::NotSupportedForLearner)
        {
            return Err(format!("check the health of {endpoint}: {error}"));
        }

        let Some(home) = &self.home else { return Ok((channel, UNKNOWN)) };
        let cluster = tokio::time::timeout(self.config.options.dial_timeout, cluster_of(&channel));
        let cluster = cluster.await.unwrap_or(Err(Error::Deadline));
        let cluster =
            cluster.map_err(|error| format!("read the cluster ID of {endpoint}: {error}"))?;
        home.set_if_unknown(cluster);
        Ok((channel, cluster))
    }

    /// Dials any endpoint. It may require TLS although no configured endpoint does.
    pub(crate) async fn dial_member(
        &self,
        endpoint: &str,
        tuning: Tuning,
    ) -> Result<Channel, Error> {
        let tls = match &self.tls {
            Some(tls) => Some(tls.clone()),
            None => system_tls([endpoint])?,
        };
        self.dial_with(endpoint, tuning, tls.as_ref()).await
    }

    fn dial_with<'a>(
        &'a self,
        endpoint: &'a str,
        tuning: Tuning,
        tls: Option<&'a Tls>,
    ) -> BoxFuture<'a, Result<Channel, Error>> {
        let tls = tls.filter(|_| self.uses_tls(endpoint));
        let credentials = self.credentials.clone();
        // Boxed, so that the future of every call does not have the size of a dial.
        Box::pin(connect_as(endpoint, &self.config.options, tuning, tls, credentials))
    }

    pub(crate) fn uses_tls(&self, endpoint: &str) -> bool {
        match Security::in_list(endpoint, &self.config.endpoints[0]) {
            Security::Required => true,
            Security::Off => false,
            Security::Optional => self.is_tls_by_default,
        }
    }

    /// The TLS settings for a configured endpoint; `None` for plain text.
    pub(crate) fn tls_for(&self, endpoint: &str) -> Option<&Tls> {
        self.tls.as_ref().filter(|_| self.uses_tls(endpoint))
    }

    /// Checks that a member responds within the dial timeout. The kernel accepts connections for a
    /// stalled process, so an open connection does not show that. The server's HTTP/2 SETTINGS
    /// would, but only on a new connection, and a proxy or an unavailable member sends them too.
    pub(crate) async fn check(&self, channel: &Channel) -> Result<(), Error> {
        let request = HealthCheckRequest::default();
        let check = unary::send_once(channel.clone(), &request);
        let response = tokio::time::timeout(self.config.options.dial_timeout, check).await;
        match response.map_err(|_| Error::Deadline)?.map_err(Error::from) {
            Err(error) if error.is_unavailable() || error.is_from_transport() => Err(error),
            // An error response also shows that the member is alive.
            Ok(_) | Err(_) => Ok(()),
        }
    }

    /// Sleeps before attempt number `tries`. The delay doubles after each round over all members.
    pub(crate) async fn backoff(&self, tries: u32) {
        let members = u32::try_from(self.config.endpoints.len()).unwrap_or(u32::MAX);
        tokio::time::sleep(delay(tries / members)).await;
    }
}

/// The delay after a member has failed `failures` times in a row.
pub(crate) fn delay(failures: u32) -> Duration {
    BACKOFF_MIN.saturating_mul(1 << failures.min(6)).min(BACKOFF_MAX)
}
