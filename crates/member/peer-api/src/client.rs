//! Queries the routes of other members.

use std::time::Duration;

use membership::Member;
use proto::error::Error as EtcdError;
use proto::etcdserverpb as pb;
use types::ClusterId;

use super::go_messages::PeerVersions;
use super::messages::{RenewalRequest, RenewalResponse, TimeToLiveRequest};
use super::refusal::BUSY;
use super::routes;
use super::rule::{Route, Rule};
use super::transport::{Network, PeerRequest};
use super::wire::{NoBody, Request, Response};

/// Why a request to a peer failed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum PeerError {
    /// No response arrived, or it could not be decoded.
    #[error("{0}")]
    NoAnswer(String),
    /// The response had a status other than 200.
    #[error("unknown error({}): {}", status, text.trim_end())]
    Refused {
        /// The HTTP status.
        status: u16,
        /// The response body.
        text: String,
    },
}

impl PeerError {
    /// Whether the peer lacks the route or the requested object.
    pub const fn is_not_found(&self) -> bool {
        matches!(self, Self::Refused { status: 404, .. })
    }

    /// Whether the peer does not recognize this member's certificate or address.
    pub const fn is_forbidden(&self) -> bool {
        matches!(self, Self::Refused { status: 403, .. })
    }

    /// Whether the peer is sending a database copy to another member.
    pub const fn is_busy(&self) -> bool {
        matches!(self, Self::Refused { status: BUSY, .. })
    }

    /// Decodes the leader's rejection of a promotion; `None` if the request should be retried.
    pub fn promotion_refusal(&self) -> Option<EtcdError> {
        let Self::Refused { status, text } = self else { return None };
        match status {
            404 => Some(EtcdError::MemberNotFound),
            412 if text.contains(EtcdError::LearnerNotReady.text()) => {
                Some(EtcdError::LearnerNotReady)
            }
            412 if text.contains(&membership::Error::NotLearner.to_string()) => {
                Some(EtcdError::MemberNotLearner)
            }
            408 => Some(EtcdError::Timeout),
            _ => None,
        }
    }
}

type Result<T> = std::result::Result<T, PeerError>;

/// Sends queries through a [`Network`].
#[derive(Clone, Copy)]
pub struct PeerClient<'a> {
    network: &'a dyn Network,
    cluster: Option<ClusterId>,
    /// For each request to one URL.
    timeout: Duration,
}

impl<'a> PeerClient<'a> {
    /// A client without a cluster ID, which can use only the open routes.
    pub const fn new(network: &'a dyn Network, timeout: Duration) -> Self {
        Self { network, cluster: None, timeout }
    }

    /// Sends this cluster ID with each request.
    pub const fn of_cluster(self, cluster: ClusterId) -> Self {
        Self { cluster: Some(cluster), ..self }
    }

    /// Tries the member's URLs in turn. If all fail, a refusal is preferred to a missing response.
    pub async fn query<Q: Request, R: Response>(
        self,
        route: Route<Q, R>,
        member: &Member,
        request: &Q,
    ) -> Result<R> {
        let mut failure = PeerError::NoAnswer("the member has no peer URL".to_owned());
        for url in &member.peer_urls {
            match self.send(route.rule, url, request).await {
                Ok(response) => return Ok(response),
                Err(error) if matches!(failure, PeerError::NoAnswer(_)) => failure = error,
                Err(_) => {}
            }
        }
        Err(failure)
    }

    /// Sends one request to one URL.
    pub fn query_url<Q: Request, R: Response>(
        self,
        route: Route<Q, R>,
        url: &str,
        request: &Q,
    ) -> impl Future<Output = Result<R>> {
        self.send(route.rule, url, request)
    }

    async fn send<R: Response>(self, rule: Rule, url: &str, message: &impl Request) -> Result<R> {
        let mut request = PeerRequest {
            url: url.to_owned(),
            method: rule.method,
            path: rule.path.to_owned(),
            cluster: self.cluster.filter(|_| rule.sends_cluster()),
            token: None,
            body: None,
            timeout: self.timeout,
        };
        message.write(&mut request);

        let response = self.network.request(request).await.map_err(PeerError::NoAnswer)?;
        if response.status != 200 {
            let text = String::from_utf8_lossy(&response.body).into_owned();
            return Err(PeerError::Refused { status: response.status, text });
        }

        R::read(response).map_err(|error| {
            PeerError::NoAnswer(format!("unmarshal the response of {}: {error}", rule.path))
        })
    }

    /// A member's versions. Logs a failure as Go does.
    pub async fn versions(self, member: &Member) -> Option<PeerVersions> {
        for url in &member.peer_urls {
            match self.query_url(routes::VERSION, url, &NoBody).await {
                Ok(versions) => return Some(versions),
                Err(error) => {
                    tracing::warn!(address = %format!("{url}{}", routes::VERSION.rule.path),
                        "remote-member-id" = %member.id, %error, "failed to reach the peer URL");
                }
            }
        }
        None
    }

    /// Forwards a lease renewal to the leader.
    pub async fn renew_lease(self, url: &str, request: RenewalRequest) -> Result<RenewalResponse> {
        let response = self.query_url(routes::LEASES, url, &request).await?;
        if response.id != request.id {
            return Err(PeerError::NoAnswer("lease: renew id mismatch".to_owned()));
        }
        Ok(response)
    }

    /// Forwards a time-to-live request to the leader.
    pub async fn lease_time_to_live(
        self,
        url: &str,
        forwarded: TimeToLiveRequest,
    ) -> Result<pb::LeaseTimeToLiveResponse> {
        let id = forwarded.request.map(|request| request.id);
        let response = self.query_url(routes::LEASES_INTERNAL, url, &forwarded).await?;
        let response = response.lease_time_to_live_response.filter(|it| Some(it.id) == id);
        response.ok_or_else(|| PeerError::NoAnswer("lease: TTL id mismatch".to_owned()))
    }
}
