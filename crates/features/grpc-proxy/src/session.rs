//! A lease of the proxy itself, for its leasing keys.

use std::sync::Arc;
use std::time::Duration;

use proto::error::Error as EtcdError;
use proto::etcdserverpb as pb;
use service::{Error, Method};
use tokio::time::{Instant, sleep, timeout};

use crate::upstream::{ANONYMOUS, Upstream};

/// The pause before one of the proxy's own requests is repeated.
pub const RETRY_DELAY: Duration = Duration::from_secs(1);
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// Fails one of the proxy's own requests if a member stalls on it.
pub async fn bounded<T>(request: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
    timeout(REQUEST_TIMEOUT, request).await.unwrap_or_else(|_| Err(EtcdError::Timeout.into()))
}

pub struct Session {
    upstream: Arc<Upstream>,
    pub lease: i64,
    ttl: Duration,
    /// The lease does not expire before this time.
    pub deadline: Instant,
}

impl Session {
    /// Grants a lease of `ttl` seconds.
    pub async fn grant(upstream: &Arc<Upstream>, ttl: i64) -> Result<Self, Error> {
        let sent_at = Instant::now();
        let request = pb::LeaseGrantRequest { ttl, id: 0 };
        let granted: pb::LeaseGrantResponse =
            bounded(upstream.call(Method::LeaseGrant, ANONYMOUS, &request)).await?;
        let ttl = Duration::from_secs(granted.ttl.unsigned_abs());
        Ok(Self { upstream: Arc::clone(upstream), lease: granted.id, ttl, deadline: sent_at + ttl })
    }

    /// Waits for a third of the TTL and renews the lease. Fails once the lease is lost.
    pub async fn renew(&mut self) -> Result<(), Error> {
        sleep(self.ttl / 3).await;

        let request = pb::LeaseKeepAliveRequest { id: self.lease };
        loop {
            let sent_at = Instant::now();
            match bounded(self.upstream.call(Method::LeaseKeepAlive, ANONYMOUS, &request)).await {
                Ok(pb::LeaseKeepAliveResponse { ttl: 1.., .. }) => {
                    self.deadline = sent_at + self.ttl;
                    return Ok(());
                }
                Ok(_) => return Err(EtcdError::LeaseNotFound.into()),
                Err(error) if Instant::now() >= self.deadline => return Err(error),
                Err(_) => sleep(RETRY_DELAY).await,
            }
        }
    }

    /// Revokes the lease if a member is reachable. Otherwise it expires.
    pub async fn close(self) {
        let request = pb::LeaseRevokeRequest { id: self.lease };
        let _: Result<pb::LeaseRevokeResponse, _> =
            bounded(self.upstream.call(Method::LeaseRevoke, ANONYMOUS, &request)).await;
    }
}
