//! Sessions: leases that are kept alive in the background, on which locks and elections are built.

use std::sync::Arc;
use std::time::Duration;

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
    state: watch::Receiver<State>,
    renewal: JoinHandle<()>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum State {
    Alive,
    /// The server does not have the lease, or refuses to renew it.
    Lost,
    TimedOut,
}

impl Session {
    /// Grants a lease of `ttl` seconds ([`SESSION_TTL`] if `ttl` is not positive) and keeps it
    /// alive.
    ///
    /// # Errors
    /// If the grant fails.
    pub async fn new(client: Arc<Client>, ttl: i64) -> Result<Self, Error> {
        let ttl = if ttl > 0 { ttl } else { SESSION_TTL };
        let granted = client.lease_grant(ttl).await?;
        let (lease, ttl) = (LeaseId(granted.id), Duration::from_secs(granted.ttl.unsigned_abs()));
        let (sender, state) = watch::channel(State::Alive);
        let mut keep_alive = KeepAlive::new(client.clone(), lease).with_initial_ttl(ttl);
        let renewal = tokio::spawn(async move {
            while let Ok(Some(_)) = keep_alive.next().await {}
            // Sending fails only if the session has been dropped.
            let _ =
                sender.send(if keep_alive.has_timed_out() { State::TimedOut } else { State::Lost });
        });
        Ok(Self { client, lease, state, renewal })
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
        let mut state = self.state.clone();
        // An error means that the renewal task has stopped, so the lease is lost too.
        let _ = state.wait_for(|state| *state != State::Alive).await;
    }

    /// Whether the lease was lost because no renewal succeeded within its TTL.
    #[must_use]
    pub fn has_timed_out(&self) -> bool {
        *self.state.borrow() == State::TimedOut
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
