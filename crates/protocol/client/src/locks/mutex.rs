//! The deprecated lock, which belongs to a session and not to a Rust value.

#![allow(deprecated)]

use bytes::Bytes;
use proto::etcdserverpb::ResponseHeader;

use super::place::Place;
use super::ticket::Ticket;
use crate::error::Error;
use crate::session::Session;

/// A held lock. It is released by [`unlock`](Self::unlock) or when the session's lease expires.
/// Dropping it does not release it, and the tasks of a session do not exclude each other.
#[deprecated(note = "use `Session::lock`, whose guard releases the lock when it is dropped")]
#[derive(Debug)]
pub struct Mutex<'a> {
    session: &'a Session,
    ticket: Ticket,
    header: ResponseHeader,
}

impl<'a> Mutex<'a> {
    /// Waits for the lock `name` and acquires it. On failure the waiter's key is removed.
    ///
    /// Cancel safe: a dropped call leaves the queue, unless another handle uses the key.
    ///
    /// # Errors
    /// [`Error::SessionExpired`] if the session is lost while waiting, or the error of a request.
    pub async fn lock(session: &'a Session, name: &[u8]) -> Result<Self, Error> {
        let (ticket, header) = Ticket::acquire_kept(session, name, None).await?;
        Ok(Self { session, ticket, header })
    }

    /// Acquires the lock `name` unless another session holds it, in which case it returns `None`.
    ///
    /// A session has one place in a lock's queue. As in clientv3, this succeeds if the session
    /// already holds the lock through a `Mutex`. Cancel safe.
    ///
    /// # Errors
    /// If a request fails.
    pub async fn try_lock(session: &'a Session, name: &[u8]) -> Result<Option<Self>, Error> {
        let place = Place::of(session, name);
        let Ok(_turn) = place.turn.try_read() else { return Ok(None) };
        let mut ticket = place.enter(None).await?;
        let Some(header) = ticket.acquired else {
            // `clean_up` deletes the key only if no ticket uses it.
            drop(ticket);
            return place.clean_up().await.map(|()| None);
        };
        ticket.keep();
        Ok(Some(Self { session, ticket, header }))
    }

    /// The lock key, which exists for as long as the lock is held.
    #[must_use]
    pub fn key(&self) -> &Bytes {
        &self.ticket.entry.key
    }

    /// The header of the response that confirmed ownership of the lock.
    #[must_use]
    pub fn header(&self) -> &ResponseHeader {
        &self.header
    }

    /// Releases the lock. Not cancel safe: the lock may stay held.
    ///
    /// # Errors
    /// If the request fails.
    pub async fn unlock(self) -> Result<(), Error> {
        self.session.places.release_kept(&self.session.lease, &self.ticket.entry).await.map(drop)
    }
}
