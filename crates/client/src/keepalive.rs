//! Keeps a lease alive by renewing it after each third of its TTL.
//!
//! Invariant: a lease is considered lost only when the server reports that it no longer exists, or
//! when its TTL has passed since the last renewal.

use std::sync::Arc;
use std::time::Duration;

use proto::etcdserverpb::{LeaseKeepAliveRequest, LeaseKeepAliveResponse};
use tokio::sync::mpsc::{Sender, channel};
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;
use types::LeaseId;

use crate::client::Client;
use crate::error::Error;
use crate::grpc::etcdserverpb::lease_client::LeaseClient;
use crate::pool::Generation;

/// The TTL assumed until the server's first response (clientv3's default).
const INITIAL_TTL: Duration = Duration::from_secs(5);

/// How long one renewal may take before it is retried on a new stream.
const RENEWAL_TIMEOUT: Duration = Duration::from_secs(5);

/// Renews a lease. Dropping it lets the lease expire.
#[derive(Debug)]
pub struct KeepAlive {
    client: Arc<Client>,
    lease: LeaseId,
    stream: Option<OpenStream>,
    /// When the next renewal is due.
    next: Instant,
    /// When the lease expires unless it is renewed.
    deadline: Instant,
    /// The generation of the connection that the stream is open on, or is being opened on.
    generation: Option<Generation>,
    expired: bool,
    timed_out: bool,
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
            client,
            lease,
            stream: None,
            next: now,
            deadline,
            generation: None,
            expired: false,
            timed_out: false,
        }
    }

    /// Tries the first renewal for `ttl` instead of 5 s. Its response has the lease's actual TTL.
    #[must_use]
    pub fn with_initial_ttl(self, ttl: Duration) -> Self {
        Self { deadline: Instant::now() + ttl, ..self }
    }

    /// Whether the lease counts as expired because no renewal succeeded within its TTL. It may
    /// still exist, since a new leader extends all leases.
    #[must_use]
    pub fn has_timed_out(&self) -> bool {
        self.timed_out
    }

    /// Waits until a renewal is due, renews the lease and returns the response. Returns `None` once
    /// the lease has expired or was revoked.
    ///
    /// # Errors
    /// If the server rejects the stream.
    pub async fn next(&mut self) -> Result<Option<LeaseKeepAliveResponse>, Error> {
        tokio::time::sleep_until(self.next).await;
        if self.expired {
            return Ok(None);
        }
        // The deadline covers logins and failovers too, which wait while no member is reachable.
        let result = tokio::time::timeout_at(self.deadline, self.renew_with_retries()).await;
        self.timed_out = result.is_err();
        let Some(response) = result.ok().transpose()?.filter(|response| response.ttl > 0) else {
            self.expired = true;
            return Ok(None);
        };
        let ttl = Duration::from_secs(response.ttl.unsigned_abs());
        self.next = Instant::now() + ttl / 3;
        self.deadline = Instant::now() + ttl;
        Ok(Some(response))
    }

    async fn renew_with_retries(&mut self) -> Result<LeaseKeepAliveResponse, Error> {
        let mut tries = 0;
        loop {
            let result = tokio::time::timeout(RENEWAL_TIMEOUT, self.renew()).await;
            match result.unwrap_or(Err(Error::Deadline)) {
                Err(error) if self.client.needs_new_token(&error) => {
                    self.client.authenticate().await?;
                }
                Err(error) if error.is_temporary() || self.client.is_transient(&error) => {}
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

    async fn renew(&mut self) -> Result<LeaseKeepAliveResponse, Error> {
        let closed = || Error::from(tonic::Status::unavailable("the keepalive stream was closed"));
        let request = LeaseKeepAliveRequest { id: self.lease.0 };
        let open = match &mut self.stream {
            Some(open) => {
                open.requests.send(request).await.map_err(|_| closed())?;
                open
            }
            empty => {
                let (channel_to_use, generation) = self.client.connected().await?;
                self.generation = Some(generation);
                let (requests, receiver) = channel(1);
                requests.try_send(request).expect("a new channel has room");
                let mut client = LeaseClient::new(channel_to_use);
                let responses = client.lease_keep_alive(ReceiverStream::new(receiver)).await?;
                let responses = responses.into_inner();
                empty.insert(OpenStream { requests, responses })
            }
        };
        open.responses.message().await?.ok_or_else(closed)
    }
}
