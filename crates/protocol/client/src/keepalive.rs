//! Keeps a lease alive by renewing it after each third of its TTL.
//!
//! Invariant: a lease is considered lost only when the server reports that it no longer exists, or
//! when its TTL has passed since the last successful renewal was sent. The server counts from a
//! later time, so the client never outlasts it. A refusal does not shorten that time, because tools
//! edit a role by revoking a permission and granting it again.

use std::sync::Arc;
use std::time::Duration;

use proto::etcdserverpb::{LeaseKeepAliveRequest, LeaseKeepAliveResponse};
use tokio::sync::mpsc::{Sender, channel};
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;
use types::LeaseId;

use crate::client::Client;
use crate::error::Error;
use crate::grpc::etcdserverpb::lease_client::LeaseClient;
use crate::pool::{Generation, Slot};

/// The TTL assumed until the server's first response (clientv3's default).
const INITIAL_TTL: Duration = Duration::from_secs(5);

/// How long one renewal may take before it is retried on a new stream.
const RENEWAL_TIMEOUT: Duration = Duration::from_secs(5);
/// The least time before a renewal is repeated beside one that is late, unless its member is silent.
/// An election takes less.
const REPEAT_DELAY_MIN: Duration = Duration::from_secs(3);

/// The pause before a refused renewal is sent again (the same as clientv3's).
const REFUSAL_DELAY: Duration = Duration::from_millis(500);

/// Renews a lease. Dropping it lets the lease expire.
#[derive(Debug)]
pub struct KeepAlive {
    /// `None` while a renewal is in flight.
    renewer: Option<Renewer>,
    /// The renewal in flight, which outlasts a canceled call. Its result is `None` after a timeout.
    renewal: JoinSet<(Renewer, Option<Result<Renewed, Error>>)>,
    /// When the next renewal is due.
    next: Instant,
    /// When the lease expires unless it is renewed.
    deadline: Instant,
    expired: bool,
    timed_out: bool,
}

#[derive(Debug)]
struct Renewer {
    client: Arc<Client>,
    lease: LeaseId,
    stream: Option<(OpenStream, Slot)>,
    /// The generation of the connection that the stream is open on, or is being opened on.
    generation: Option<Generation>,
    /// The lease was granted to this client or renewed by it, so a refusal is no mistake in its use.
    is_held: bool,
    /// The latest refusal since the last successful renewal.
    refusal: Option<Error>,
}

struct Renewed {
    sent_at: Instant,
    response: LeaseKeepAliveResponse,
}

impl Renewed {
    /// Zero if the lease does not exist.
    fn ttl(&self) -> Duration {
        Duration::from_secs(self.response.ttl.max(0).unsigned_abs())
    }

    /// Whether the lease may have expired again since this renewal.
    fn is_outdated(&self) -> bool {
        self.response.ttl > 0 && self.sent_at.elapsed() >= self.ttl()
    }
}

#[derive(Debug)]
struct OpenStream {
    requests: Sender<LeaseKeepAliveRequest>,
    responses: Streaming<LeaseKeepAliveResponse>,
}

impl KeepAlive {
    /// Creates a keepalive for `lease`. The first renewal is due immediately.
    #[must_use]
    pub fn new(client: Arc<Client>, lease: LeaseId) -> Self {
        let now = Instant::now();
        let deadline = now + INITIAL_TTL;
        Self {
            renewer: Some(Renewer {
                client,
                lease,
                stream: None,
                generation: None,
                is_held: false,
                refusal: None,
            }),
            renewal: JoinSet::new(),
            next: now,
            deadline,
            expired: false,
            timed_out: false,
        }
    }

    /// Tries the first renewal for `ttl` instead of 5 s. Its response has the lease's actual TTL.
    #[must_use]
    pub fn with_initial_ttl(self, ttl: Duration) -> Self {
        Self { deadline: Instant::now() + ttl, ..self }
    }

    /// Also retries a refused first renewal, for a lease that this client has just been granted.
    pub(crate) fn after_grant(mut self) -> Self {
        if let Some(renewer) = &mut self.renewer {
            renewer.is_held = true;
        }
        self
    }

    /// Whether the lease counts as expired because no renewal succeeded within its TTL. It may
    /// still exist, since a new leader extends all leases.
    #[must_use]
    pub fn has_timed_out(&self) -> bool {
        self.timed_out
    }

    /// One TTL after the last confirmed renewal was sent.
    pub(crate) const fn deadline(&self) -> Instant {
        self.deadline
    }

    /// Waits until a renewal is due, renews the lease and returns the response. Returns `None` once
    /// the lease has expired or was revoked.
    ///
    /// Cancel safe: the renewal continues, and the next call returns its response.
    ///
    /// # Errors
    /// If the server refuses the first renewal, or refuses a later one until the TTL has passed.
    pub async fn next(&mut self) -> Result<Option<LeaseKeepAliveResponse>, Error> {
        tokio::time::sleep_until(self.next).await;
        if self.expired {
            return Ok(None);
        }

        // The renewal runs as a task, so that a canceled call neither loses nor repeats it.
        if let Some(mut renewer) = self.renewer.take() {
            let deadline = self.deadline;
            self.renewal.spawn(async move {
                // The deadline covers logins and failovers, which wait while no member is reachable.
                let result =
                    tokio::time::timeout_at(deadline, renewer.renew_despite_refusals(deadline))
                        .await;
                let refusal = renewer.refusal.take();
                let outcome = match result {
                    Ok(result) => Some(result),
                    Err(_) => refusal.map(Err),
                };
                (renewer, outcome)
            });
        }

        // The task fails only if its runtime has stopped, after which nothing renews the lease.
        let Some(Ok((renewer, outcome))) = self.renewal.join_next().await else {
            self.time_out();
            return Ok(None);
        };
        self.renewer = Some(renewer);

        let renewed = match outcome.transpose()? {
            Some(renewed) if !renewed.is_outdated() => renewed,
            _ => {
                self.time_out();
                return Ok(None);
            }
        };
        if renewed.response.ttl <= 0 {
            self.expired = true;
            return Ok(None);
        }

        self.next = renewed.sent_at + renewed.ttl() / 3;
        self.deadline = renewed.sent_at + renewed.ttl();
        Ok(Some(renewed.response))
    }

    fn time_out(&mut self) {
        self.timed_out = true;
        self.expired = true;
    }
}

impl Renewer {
    async fn renew_despite_refusals(&mut self, deadline: Instant) -> Result<Renewed, Error> {
        loop {
            match Box::pin(self.renew_before(deadline)).await {
                Ok(renewed) => {
                    self.is_held = true;
                    return Ok(renewed);
                }
                Err(error) if self.is_held => self.refusal = Some(error),
                Err(error) => return Err(error),
            }
            self.stream = None;
            tokio::time::sleep(REFUSAL_DELAY).await;
        }
    }

    /// A hung connection must leave time to renew a short lease on another one. But the member may
    /// only be slow, so the first request's response still counts.
    async fn renew_before(&mut self, deadline: Instant) -> Result<Renewed, Error> {
        let sent_at = Instant::now();
        let Some(generation) = self.generation.clone().filter(|_| self.stream.is_some()) else {
            return self.renew_with_retries(None).await;
        };

        let half = deadline.saturating_duration_since(sent_at) / 2;
        let delay = half.clamp(REPEAT_DELAY_MIN, RENEWAL_TIMEOUT);
        generation.member().record_call();
        tokio::select! {
            biased;
            result = self.renew() => return self.renew_with_retries(Some(result)).await,
            _ = tokio::time::timeout(delay, generation.member().avoided()) => {}
        }

        let (mut late, slot) = self.stream.take().expect("a renewal keeps its open stream");
        let response = tokio::select! {
            biased;
            Ok(Some(response)) = late.responses.message() => response,
            result = self.renew_with_retries(Some(Err(Error::Deadline))) => return result,
        };
        self.stream = Some((late, slot));
        self.generation = Some(generation);
        Ok(Renewed { sent_at, response })
    }

    /// `first` is the result of the first attempt, if that was made already.
    async fn renew_with_retries(
        &mut self,
        mut first: Option<Result<Renewed, Error>>,
    ) -> Result<Renewed, Error> {
        let mut tries = 0;
        loop {
            let result = match first.take() {
                Some(result) => Ok(result),
                None => tokio::time::timeout(RENEWAL_TIMEOUT, self.renew()).await,
            };
            match result.unwrap_or(Err(Error::Deadline)) {
                Err(error) if self.client.needs_new_token(&error) => {
                    self.client.authenticate().await?;
                }
                Err(error) if error.is_temporary() || self.client.is_transient(&error) => {}
                Ok(renewed) if renewed.is_outdated() => continue,
                result => return result,
            }

            self.stream = None;
            if let Some(generation) = self.generation.take() {
                self.client.fail_over(generation).await;
            }
            tries += 1;
            self.client.backoff(tries).await;
        }
    }

    async fn renew(&mut self) -> Result<Renewed, Error> {
        let closed = || Error::from(tonic::Status::unavailable("the keepalive stream was closed"));
        let request = LeaseKeepAliveRequest { id: self.lease.0 };

        let mut sent_at = Instant::now();
        let open = match &mut self.stream {
            Some((open, _)) => {
                open.requests.send(request).await.map_err(|_| closed())?;
                open
            }
            empty => {
                let (pooled, generation) = self.client.connected().await?;
                let generation = self.generation.insert(generation);
                // The wait for a connection does not count against the TTL.
                sent_at = Instant::now();
                let opened = generation.open_stream(pooled, |it| OpenStream::new(it, request));
                let (open, _) = empty.insert(opened.await?);
                open
            }
        };

        let response = open.responses.message().await?.ok_or_else(closed)?;
        Ok(Renewed { sent_at, response })
    }
}

impl OpenStream {
    async fn new(connection: crate::Channel, first: LeaseKeepAliveRequest) -> Result<Self, Error> {
        let (requests, receiver) = channel(1);
        requests.try_send(first).expect("a new channel has room");
        let mut client = LeaseClient::new(connection);
        let responses = client.lease_keep_alive(ReceiverStream::new(receiver)).await?;
        Ok(Self { requests, responses: responses.into_inner() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Config, Options};

    /// A keepalive whose renewal in flight has returned `ttl`.
    async fn renewed(sent_at: Instant, ttl: i64) -> KeepAlive {
        let member = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let endpoints = vec![member.local_addr().unwrap().to_string()];
        let config = Config { endpoints, options: Options::default(), user: None };
        let client = Arc::new(config.connect().sticky().await.unwrap());
        let mut keep_alive = KeepAlive::new(client, LeaseId(7));

        let renewer = keep_alive.renewer.take().unwrap();
        let response = LeaseKeepAliveResponse { ttl, ..LeaseKeepAliveResponse::default() };
        keep_alive.renewal.spawn(async move { (renewer, Some(Ok(Renewed { sent_at, response }))) });
        keep_alive
    }

    #[tokio::test]
    async fn lease_counts_as_alive_only_while_the_server_must_still_have_it() {
        for ttl in [-1, 0, 600, 3600] {
            for age in [0, 300, 600, 3000, 3600, 7200] {
                let sent_at = Instant::now() - Duration::from_secs(age);
                let mut keep_alive = renewed(sent_at, ttl).await;
                let is_alive = keep_alive.next().await.unwrap().is_some();

                // At the earliest, the server has renewed the lease when the request was sent.
                let lifetime = Duration::from_secs(ttl.try_into().unwrap_or(0));
                let expiry = sent_at + lifetime;
                assert_eq!(is_alive, Instant::now() < expiry, "TTL {ttl}, sent {age} s ago");
                assert_eq!(keep_alive.has_timed_out(), !is_alive && ttl > 0);
                if is_alive {
                    assert_eq!(keep_alive.deadline, expiry);
                    assert_eq!(keep_alive.next, sent_at + lifetime / 3);
                } else {
                    assert_eq!(keep_alive.next().await.unwrap(), None);
                }
            }
        }
    }
}
