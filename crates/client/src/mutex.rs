//! A distributed lock, held by one session at a time.

use bytes::Bytes;
use concurrency::{QueueEntry, lock};
use proto::etcdserverpb::ResponseHeader;

use crate::error::Error;
use crate::session::Session;
use crate::store::ClientStore;

/// A held lock. It is released by [`unlock`](Self::unlock) or when the session's lease expires.
#[derive(Debug)]
pub struct Mutex<'a> {
    session: &'a Session,
    entry: QueueEntry,
    header: ResponseHeader,
}

impl<'a> Mutex<'a> {
    /// Waits for the lock `name` and acquires it. On failure the waiter's key is removed.
    ///
    /// # Errors
    /// [`Error::SessionExpired`] if the session is lost while waiting, or the error of a request.
    pub async fn lock(session: &'a Session, name: &[u8]) -> Result<Self, Error> {
        let store = ClientStore::for_session(session);
        let name = Bytes::copy_from_slice(name);
        let (entry, header) = lock::enqueue(&store, name, session.lease().0).await?;
        if let Some(header) = header {
            return Ok(Self { session, entry, header });
        }
        let waited = tokio::select! {
            waited = lock::wait(&store, &entry) => waited,
            () = session.lost() => Ok(None),
        };
        match waited.and_then(|header| header.ok_or(Error::SessionExpired)) {
            Ok(header) => Ok(Self { session, entry, header }),
            Err(error) => {
                // If this fails too, the key is deleted when its lease expires.
                let _ = entry.remove(&store).await;
                Err(error)
            }
        }
    }

    /// Acquires the lock `name` unless another session holds it, in which case it returns `None`.
    ///
    /// A session has one place in a lock's queue. As in clientv3, this succeeds if the session
    /// already holds the lock, and gives up its place if it is waiting in [`lock`](Self::lock).
    ///
    /// # Errors
    /// If a request fails. The session may then stay in the queue until it is closed.
    pub async fn try_lock(session: &'a Session, name: &[u8]) -> Result<Option<Self>, Error> {
        let store = ClientStore::for_session(session);
        match lock::enqueue(&store, Bytes::copy_from_slice(name), session.lease().0).await? {
            (entry, Some(header)) => Ok(Some(Self { session, entry, header })),
            (entry, None) => entry.remove(&store).await.map(|_| None),
        }
    }

    /// The lock key, which exists for as long as the lock is held.
    #[must_use]
    pub fn key(&self) -> &Bytes {
        &self.entry.key
    }

    /// The header of the response that confirmed ownership of the lock.
    #[must_use]
    pub fn header(&self) -> &ResponseHeader {
        &self.header
    }

    /// Releases the lock.
    ///
    /// # Errors
    /// If the request fails.
    pub async fn unlock(self) -> Result<(), Error> {
        self.entry.remove(&ClientStore::for_session(self.session)).await.map(drop)
    }
}
