//! Sessions: leases that are kept alive in the background, on which locks and elections are built.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use proto::error::Error as EtcdError;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use types::{LeaseId, locked};

use crate::client::Client;
use crate::error::Error;
use crate::keepalive::KeepAlive;
use crate::locks::Places;
use crate::pool::delay;
use crate::store::ClientStore;

/// A session's default TTL in seconds (the same as clientv3's).
pub const SESSION_TTL: i64 = 60;

/// A lease kept alive in the background. Once the session and its guards are dropped, renewal stops
/// and the lease expires.
#[derive(Debug)]
pub struct Session {
    client: Arc<Client>,
    pub(crate) lease: Arc<Lease>,
    pub(crate) places: Arc<Places>,
    pub(crate) renewal: Arc<Renewal>,
}

/// The part of a session that its background tasks share.
#[derive(Debug)]
pub(crate) struct Lease {
    pub id: LeaseId,
    pub store: ClientStore,
    /// Guards may be dropped on any thread.
    pub runtime: Handle,
    ttl: Duration,
    /// One TTL after the last confirmed renewal was sent.
    deadline: Mutex<Instant>,
    state: watch::Sender<State>,
}

/// Stops the renewal of a lease when it is dropped.
#[derive(Debug)]
pub(crate) struct Renewal(Arc<Lease>);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum State {
    Alive,
    /// The server does not have the lease, or refused to renew it until its TTL had passed, or the
    /// session has stopped.
    Lost,
    TimedOut,
}

impl Session {
    /// Grants a lease of `ttl` seconds ([`SESSION_TTL`] if `ttl` is not positive) and keeps it
    /// alive. Cancel safe: an unused lease expires.
    ///
    /// # Errors
    /// If the grant fails.
    pub async fn new(client: impl Into<Arc<Client>>, ttl: i64) -> Result<Self, Error> {
        let client = client.into();
        let ttl = if ttl > 0 { ttl } else { SESSION_TTL };
        let sent_at = Instant::now();
        let granted = client.lease_grant(ttl).await?;
        let id = LeaseId(granted.id);
        let ttl = Duration::from_secs(granted.ttl.unsigned_abs());

        let mut keep_alive = KeepAlive::new(client.clone(), id).after_grant().with_initial_ttl(ttl);
        let elapsed = sent_at.elapsed();
        if elapsed < ttl / 3 {
            keep_alive = keep_alive.with_initial_ttl(ttl - elapsed);
        } else {
            // The grant waited for a member, so only a renewal shows how long the lease lasts.
            keep_alive.next().await?;
        }

        let store = ClientStore::for_session(&client);
        let state = watch::Sender::new(State::Alive);
        let deadline = Mutex::new(keep_alive.deadline());
        let lease = Arc::new(Lease { id, store, runtime: Handle::current(), ttl, deadline, state });
        tokio::spawn(Renewal(Arc::clone(&lease)).run(keep_alive));
        let renewal = Arc::new(Renewal(Arc::clone(&lease)));
        Ok(Self { client, lease, places: Arc::default(), renewal })
    }

    /// The client that the session was created with.
    #[must_use]
    pub fn client(&self) -> &Arc<Client> {
        &self.client
    }

    /// The ID of the session's lease.
    #[must_use]
    pub fn lease(&self) -> LeaseId {
        self.lease.id
    }

    /// The TTL that the server has granted.
    #[must_use]
    pub fn ttl(&self) -> Duration {
        self.lease.ttl
    }

    /// The earliest time at which the lease can expire: one TTL after the last confirmed renewal
    /// was sent. Work under a lock must have stopped by then.
    #[must_use]
    pub fn deadline(&self) -> Instant {
        *locked(&self.lease.deadline)
    }

    /// Waits until the lease is lost. A session that holds or awaits a lock or a leadership notices
    /// a revocation at once, and any other at its next renewal. Cancel safe.
    pub async fn lost(&self) {
        self.lease.lost().await;
    }

    /// Whether the lease was lost because no renewal succeeded within its TTL.
    #[must_use]
    pub fn has_timed_out(&self) -> bool {
        *self.lease.state.borrow() == State::TimedOut
    }

    /// Revokes the lease, which deletes all keys attached to it. The session's guards are lost.
    /// Cancel safe: a lease that was not revoked expires.
    ///
    /// # Errors
    /// If the revocation fails.
    pub async fn close(self) -> Result<(), Error> {
        self.lease.stop(State::Lost);
        self.client.lease_revoke(self.lease.id).await?;
        Ok(())
    }
}

impl Lease {
    pub(crate) async fn lost(&self) {
        // This cannot fail while `self` has the sender.
        let _ = self.state.subscribe().wait_for(|state| *state != State::Alive).await;
    }

    /// Runs `work` until the lease is lost.
    pub(crate) async fn while_alive<T>(
        &self,
        work: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        let result = tokio::select! {
            biased;
            () = self.lost() => Err(Error::SessionExpired),
            result = work => result,
        };
        if result.as_ref().is_err_and(|error| error.known() == Some(EtcdError::LeaseNotFound)) {
            self.stop(State::Lost);
            return Err(Error::SessionExpired);
        }
        result
    }

    /// Runs `work` until a TTL after the loss, since the lease's keys can exist for that long.
    pub(crate) async fn until_expired<T>(
        &self,
        work: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        let expired = async {
            self.lost().await;
            sleep(self.ttl).await;
        };
        tokio::select! {
            biased;
            result = work => result,
            () = expired => Err(Error::SessionExpired),
        }
    }

    /// Finds out, before the next renewal would, whether a key was deleted by a revocation. One
    /// check is not enough, because the leader may apply that later than the watch's member.
    pub(crate) async fn check_revocation(&self) {
        let mut pause = delay(0);
        while pause < self.ttl / 3 {
            let renewal = Box::pin(self.store.0.lease_keep_alive_once(self.id));
            if matches!(self.while_alive(renewal).await, Err(Error::SessionExpired)) {
                return;
            }
            sleep(pause).await;
            pause *= 4;
        }
    }

    /// Ends the session, and wakes the tasks that wait for its loss. The first reason stays.
    fn stop(&self, reason: State) {
        self.state.send_modify(|state| {
            if *state == State::Alive {
                *state = reason;
            }
        });
    }
}

impl Renewal {
    async fn run(self, mut keep_alive: KeepAlive) {
        while let Ok(Some(_)) = self.0.while_alive(keep_alive.next()).await {
            *locked(&self.0.deadline) = keep_alive.deadline();
        }
        if keep_alive.has_timed_out() {
            self.0.stop(State::TimedOut);
        }
    }
}

impl Drop for Renewal {
    fn drop(&mut self) {
        self.0.stop(State::Lost);
    }
}
