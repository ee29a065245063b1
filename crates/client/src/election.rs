//! Leader election: one session is the leader at a time, and any client can observe which.

use std::sync::Arc;

use bytes::Bytes;
use concurrency::{QueueEntry, election};
use proto::etcdserverpb::{RangeResponse, ResponseHeader};

use crate::client::Client;
use crate::error::Error;
use crate::session::Session;
use crate::store::ClientStore;
use crate::watch::Watch;

/// Leadership of an election, held by a session.
#[derive(Debug)]
pub struct Leadership<'a> {
    session: &'a Session,
    entry: QueueEntry,
}

impl<'a> Leadership<'a> {
    /// Waits until the session is the leader, publishing `value` to observers. On failure the
    /// candidate's key is removed.
    ///
    /// # Errors
    /// [`Error::SessionExpired`] if the session is lost while waiting, or the error of a request.
    pub async fn campaign(session: &'a Session, name: &[u8], value: &[u8]) -> Result<Self, Error> {
        let store = ClientStore::for_session(session);
        let (name, value) = (Bytes::copy_from_slice(name), Bytes::copy_from_slice(value));
        let enqueued = election::enqueue(&store, name, session.lease().0, value).await?;
        let (entry, _) = enqueued.ok_or(Error::SessionExpired)?;
        let waited = tokio::select! {
            waited = entry.wait_for_predecessors(&store) => waited,
            () = session.lost() => Err(Error::SessionExpired),
        };
        if waited.is_err() {
            // If this fails too, the key is deleted when its lease expires.
            let _ = entry.remove(&store).await;
        }
        waited.map(|()| Self { session, entry })
    }

    /// Publishes a new value without a new election.
    ///
    /// # Errors
    /// [`Error::SessionExpired`] if the session is no longer the leader, or the error of the
    /// request.
    pub async fn proclaim(&self, value: &[u8]) -> Result<ResponseHeader, Error> {
        let value = Bytes::copy_from_slice(value);
        election::proclaim(&self.store(), &self.entry, value).await?.ok_or(Error::SessionExpired)
    }

    /// The leader key, `<name>/<lease ID in hexadecimal>`.
    #[must_use]
    pub fn key(&self) -> &Bytes {
        &self.entry.key
    }

    /// Gives up leadership by deleting the leader key.
    ///
    /// # Errors
    /// If the request fails.
    pub async fn resign(self) -> Result<ResponseHeader, Error> {
        self.entry.remove(&self.store()).await
    }

    fn store(&self) -> ClientStore {
        ClientStore::for_session(self.session)
    }
}

/// Observes the leader of an election and the values that it proclaims.
#[derive(Debug)]
pub struct Observer {
    store: ClientStore,
    observer: election::Observer<Watch>,
}

impl Observer {
    /// Creates an observer for the election `name`. Sends nothing until [`next`](Self::next).
    #[must_use]
    pub fn new(client: Arc<Client>, name: &[u8]) -> Self {
        let observer = election::Observer::new(Bytes::copy_from_slice(name));
        Self { store: ClientStore(client), observer }
    }

    /// Returns the next leader value, in a response without a count, as clientv3 does.
    /// Values that were compacted before they could be read are skipped, but never the newest.
    ///
    /// # Errors
    /// [`Error::WatchLost`] if a watch is canceled, or the error of a request.
    pub async fn next(&mut self) -> Result<RangeResponse, Error> {
        let (header, kv) = self.observer.next(&self.store).await?;
        Ok(RangeResponse { header: Some(header), kvs: vec![kv], ..RangeResponse::default() })
    }
}
