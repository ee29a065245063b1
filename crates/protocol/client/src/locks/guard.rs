//! Locks and leaderships that are released when they are dropped.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;

use super::place::{Place, Turn};
use super::ticket::Ticket;
use crate::api::Compare;
use crate::error::Error;
use crate::keys::copy;
use crate::messages::{CompareResult, ResponseHeader};
use crate::retry::repeat;
use crate::session::{Renewal, Session};

/// # Locks and elections
///
/// The queues are those of Go's clientv3. Temporary errors are retried while the session lives.
impl Session {
    /// Waits for the lock `name`. The session's other tasks are excluded too, so a task that takes
    /// a lock twice waits for itself. The client's timeout does not limit the wait.
    ///
    /// Cancel safe: a dropped call leaves the queue, and so loses its position.
    ///
    /// # Errors
    /// [`Error::SessionExpired`] if the session or the waiter's key is lost, or a request's error.
    pub async fn lock(&self, name: impl AsRef<[u8]>) -> Result<LockGuard, Error> {
        self.acquire(Place::of(self, name.as_ref()), None).await
    }

    /// Takes the lock `name` if it is free. Returns `None` if another session or task holds it or
    /// waits for it. Cancel safe.
    ///
    /// # Errors
    /// As [`lock`](Self::lock), and [`Error::Deadline`] after the client's timeout.
    pub async fn try_lock(&self, name: impl AsRef<[u8]>) -> Result<Option<LockGuard>, Error> {
        let place = Place::of(self, name.as_ref());
        let attempt = Box::pin(async {
            let Some(turn) = place.try_turn() else { return Ok(None) };
            let ticket = repeat(|| place.enter(None)).await?;
            if let Some(header) = ticket.acquired {
                return Ok(Some(self.guard(ticket, turn, header)));
            }
            // `clean_up` deletes the key only if no ticket uses it.
            drop(ticket);
            repeat(|| place.clean_up()).await.map(|()| None)
        });
        self.client().within_timeout(self.lease.while_alive(attempt)).await
    }

    /// Waits until this task leads the election `name`, with `value` for its observers. It queues
    /// as [`lock`](Self::lock) does, and is cancel safe in the same way.
    ///
    /// # Errors
    /// As [`lock`](Self::lock).
    pub async fn campaign(
        &self,
        name: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
    ) -> Result<LeaderGuard, Error> {
        self.acquire(Place::of(self, name.as_ref()), Some(copy(value))).await.map(LeaderGuard)
    }

    fn acquire(
        &self,
        place: Arc<Place>,
        value: Option<Bytes>,
    ) -> BoxFuture<'_, Result<LockGuard, Error>> {
        Box::pin(self.lease.while_alive(async move {
            let turn = place.take_turn().await;
            let ticket = repeat(|| place.enter(value.clone())).await?;
            let header = repeat(|| ticket.wait()).await?;
            Ok(self.guard(ticket, turn, header))
        }))
    }

    fn guard(&self, ticket: Ticket, turn: Turn, header: ResponseHeader) -> LockGuard {
        LockGuard { ticket, turn, header, _renewal: Arc::clone(&self.renewal) }
    }
}

/// A held lock, from [`Session::lock`]. It keeps its session's lease alive.
///
/// Dropping the guard releases the lock in the background. If the runtime stops first, the lock is
/// released when the lease expires.
#[derive(Debug)]
#[must_use = "dropping the guard releases the lock"]
pub struct LockGuard {
    /// Dropped before the turn, so that the session's next task gets a new key.
    ticket: Ticket,
    turn: Turn,
    header: ResponseHeader,
    _renewal: Arc<Renewal>,
}

impl LockGuard {
    /// The holder's key, `<name>/<lease ID in hexadecimal>`. The session's later guards have the
    /// same key, so its existence does not prove ownership.
    #[must_use]
    pub fn key(&self) -> &Bytes {
        &self.ticket.entry.key
    }

    /// The header of the response that confirmed ownership.
    #[must_use]
    pub fn header(&self) -> &ResponseHeader {
        &self.header
    }

    /// A number that is greater for each later holder: the create revision of the key. A system
    /// outside etcd can reject a request with a lower token than it has seen.
    #[must_use]
    pub fn fencing_token(&self) -> i64 {
        self.ticket.entry.revision
    }

    /// A condition that holds only while this guard has the lock, for a transaction in the
    /// session's namespace.
    pub fn is_owner(&self) -> Compare {
        Compare::create_revision(self.key(), CompareResult::Equal, self.fencing_token())
    }

    /// Waits until the key is deleted or the session is lost. The next holder may have begun by
    /// then, so protect writes with [`is_owner`](Self::is_owner). Cancel safe.
    pub async fn lost(&self) {
        self.ticket.lost().await;
    }

    /// Releases the lock, and waits until that is done. A lost lock is not an error.
    ///
    /// Cancel safe: the release continues in the background, as it does after an error.
    ///
    /// # Errors
    /// A request's error that is not temporary, [`Error::Deadline`] after the client's timeout, or
    /// [`Error::SessionExpired`] if no member was reachable until the lease expired.
    pub async fn unlock(self) -> Result<(), Error> {
        let place = Arc::clone(&self.ticket.place);
        // The turn stays held during the deletion. The ticket goes first, because `clean_up`
        // deletes the key only if no ticket uses it.
        let _turn = self.turn;
        drop(self.ticket);
        let deletion = place.lease.until_expired(repeat(|| place.clean_up()));
        place.lease.store.0.within_timeout(Box::pin(deletion)).await
    }
}

/// The leadership of an election, from [`Session::campaign`]. It is dropped like a [`LockGuard`].
#[derive(Debug)]
#[must_use = "dropping the guard resigns"]
pub struct LeaderGuard(LockGuard);

impl LeaderGuard {
    /// As [`LockGuard::key`].
    #[must_use]
    pub fn key(&self) -> &Bytes {
        self.0.key()
    }

    /// As [`LockGuard::header`].
    #[must_use]
    pub fn header(&self) -> &ResponseHeader {
        self.0.header()
    }

    /// As [`LockGuard::fencing_token`].
    #[must_use]
    pub fn fencing_token(&self) -> i64 {
        self.0.fencing_token()
    }

    /// As [`LockGuard::is_owner`].
    pub fn is_owner(&self) -> Compare {
        self.0.is_owner()
    }

    /// As [`LockGuard::lost`]. Cancel safe.
    pub async fn lost(&self) {
        self.0.lost().await;
    }

    /// Publishes a new value without a new election. Not cancel safe: it may still take effect.
    ///
    /// # Errors
    /// [`Error::SessionExpired`] if the leadership is lost, or the error of the request.
    pub async fn proclaim(&self, value: impl AsRef<[u8]>) -> Result<ResponseHeader, Error> {
        self.0.ticket.proclaim(copy(value)).await
    }

    /// Gives up the leadership, and waits until that is done. Cancel safe.
    ///
    /// # Errors
    /// As [`LockGuard::unlock`].
    pub async fn resign(self) -> Result<(), Error> {
        self.0.unlock().await
    }
}
