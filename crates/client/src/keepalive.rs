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
    expired: bool,
}

#[derive(Debug)]
struct OpenStream {
    requests: Sender<LeaseKeepAliveRequest>,
    responses: Streaming<LeaseKeepAliveResponse>,
    generation: u64,
}

impl KeepAlive {
    /// Creates a keepalive for `lease`. The first renewal is due immediately.
    #[must_use]
    pub fn new(client: Arc<Client>, lease: LeaseId) -> Self {
        let now = Instant::now();
        let deadline = now + INITIAL_TTL;
        Self { client, lease, stream: None, next: now, deadline, expired: false }
    }

    /// Waits until a renewal is due, renews the lease and returns the response. Returns `None` once
    /// the lease has expired or was revoked.
    ///
    /// # Errors
    /// If the server rejects the stream.
    pub async fn next(&mut self) -> Result<Option<LeaseKeepAliveResponse>, Error> {
        tokio::time::sleep_until(self.next).await;
        let mut tries = 0;
        while !self.expired {
            let remaining = self.deadline.saturating_duration_since(Instant::now());
            if remaining.is_zero() {
                self.expired = true;
                break;
            }
            let result = tokio::time::timeout(remaining.min(RENEWAL_TIMEOUT), self.renew()).await;
            match result {
                Ok(Ok(response)) if response.ttl > 0 => {
                    let ttl = Duration::from_secs(response.ttl.unsigned_abs());
                    self.next = Instant::now() + ttl / 3;
                    self.deadline = Instant::now() + ttl;
                    return Ok(Some(response));
                }
                Ok(Ok(_)) => self.expired = true,
                Ok(Err(error)) if self.client.needs_new_token(&error) => {
                    self.client.authenticate().await?;
                    self.reconnect(&mut tries).await;
                }
                Ok(Err(error)) if !self.client.is_transient(&error) => return Err(error),
                Ok(Err(_)) | Err(_) => self.reconnect(&mut tries).await,
            }
        }
        Ok(None)
    }

    async fn reconnect(&mut self, tries: &mut u32) {
        if let Some(open) = self.stream.take() {
            self.client.fail_over(open.generation).await;
        }
        *tries += 1;
        self.client.backoff(*tries).await;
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
                let (requests, receiver) = channel(1);
                requests.try_send(request).expect("a new channel has room");
                let mut client = LeaseClient::new(channel_to_use);
                let responses = client.lease_keep_alive(ReceiverStream::new(receiver)).await?;
                let responses = responses.into_inner();
                empty.insert(OpenStream { requests, responses, generation })
            }
        };
        open.responses.message().await?.ok_or_else(closed)
    }
}
