//! Sessions: leases that are kept alive in the background, on which locks and elections are built.

use std::sync::Arc;

use tokio::sync::watch;
use tokio::task::JoinHandle;
use types::LeaseId;

use crate::client::Client;
use crate::error::Error;
use crate::keepalive::KeepAlive;

/// A session's default TTL in seconds (the same as clientv3's).
pub const SESSION_TTL: i64 = 60;

/// A lease kept alive in the background. Dropping the session stops renewal and lets the lease
/// expire.
#[derive(Debug)]
pub struct Session {
    client: Arc<Client>,
    lease: LeaseId,
    lost: watch::Receiver<bool>,
    renewal: JoinHandle<()>,
}

impl Session {
    /// Grants a lease of `ttl` seconds ([`SESSION_TTL`] if `ttl` is not positive) and keeps it
    /// alive.
    ///
    /// # Errors
    /// If the grant fails.
    pub async fn new(client: Arc<Client>, ttl: i64) -> Result<Self, Error> {
        let ttl = if ttl > 0 { ttl } else { SESSION_TTL };
        let lease = LeaseId(client.lease_grant(ttl).await?.id);
        let (sender, lost) = watch::channel(false);
        let mut keep_alive = KeepAlive::new(client.clone(), lease);
        let renewal = tokio::spawn(async move {
            while let Ok(Some(_)) = keep_alive.next().await {}
            // Sending fails only if the session has been dropped.
            let _ = sender.send(true);
        });
        Ok(Self { client, lease, lost, renewal })
    }

    /// The client that the session was created with.
    #[must_use]
    pub fn client(&self) -> &Arc<Client> {
        &self.client
    }

    /// The ID of the session's lease.
    #[must_use]
    pub fn lease(&self) -> LeaseId {
        self.lease
    }

    /// Waits until the lease is lost.
    pub async fn lost(&self) {
        let mut lost = self.lost.clone();
        // An error means that the renewal task has stopped, so the lease is lost too.
        let _ = lost.wait_for(|lost| *lost).await;
    }

    /// Revokes the lease, which deletes all keys attached to it.
    ///
    /// # Errors
    /// If the revocation fails.
    pub async fn close(self) -> Result<(), Error> {
        self.renewal.abort();
        self.client.lease_revoke(self.lease).await?;
        Ok(())
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.renewal.abort();
    }
}
