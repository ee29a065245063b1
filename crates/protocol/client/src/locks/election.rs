//! Reads and observes the leader of an election. Also has the deprecated `Leadership`.

#![allow(deprecated)]

use std::sync::Arc;

use bytes::Bytes;
use concurrency::election;
use proto::etcdserverpb::{RangeResponse, ResponseHeader};

use super::ticket::Ticket;
use crate::client::Client;
use crate::error::Error;
use crate::keys::copy;
use crate::messages::KeyValue;
use crate::session::Session;
use crate::store::ClientStore;
use crate::watch::Watch;

/// Leadership of an election, held by a session. Dropping it does not resign.
#[deprecated(note = "use `Session::campaign`, whose guard resigns when it is dropped")]
#[derive(Debug)]
pub struct Leadership<'a> {
    session: &'a Session,
    ticket: Ticket,
}

impl<'a> Leadership<'a> {
    /// Waits until the session is the leader, publishing `value` to observers. On failure the
    /// candidate's key is removed.
    ///
    /// Cancel safe: a dropped call leaves the queue, unless another handle uses the key.
    ///
    /// # Errors
    /// [`Error::SessionExpired`] if the session is lost while waiting, or the error of a request.
    pub async fn campaign(session: &'a Session, name: &[u8], value: &[u8]) -> Result<Self, Error> {
        let (ticket, _) = Ticket::acquire_kept(session, name, Some(copy(value))).await?;
        Ok(Self { session, ticket })
    }

    /// Publishes a new value without a new election. Not cancel safe: it may still take effect.
    ///
    /// # Errors
    /// [`Error::SessionExpired`] if the session is no longer the leader, or the error of the
    /// request.
    pub async fn proclaim(&self, value: &[u8]) -> Result<ResponseHeader, Error> {
        self.ticket.proclaim(copy(value)).await
    }

    /// The leader key, `<name>/<lease ID in hexadecimal>`.
    #[must_use]
    pub fn key(&self) -> &Bytes {
        &self.ticket.entry.key
    }

    /// Gives up leadership by deleting the leader key. Not cancel safe: the key may stay.
    ///
    /// # Errors
    /// If the request fails.
    pub async fn resign(self) -> Result<ResponseHeader, Error> {
        self.session.places.release_kept(&self.session.lease, &self.ticket.entry).await
    }
}

/// # Elections
impl Client {
    /// The key and the value of the current leader of the election `name`, if it has one. An
    /// [`Observer`] follows the changes. Cancel safe.
    ///
    /// # Errors
    /// If the read fails.
    pub async fn election_leader(&self, name: impl AsRef<[u8]>) -> Result<Option<KeyValue>, Error> {
        let store = ClientStore(Arc::new(self.clone()));
        let name = copy(name);
        Ok(election::leader(&store, &name).await?.1)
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
    /// Cancel safe.
    ///
    /// # Errors
    /// [`Error::WatchLost`] if a watch is canceled, or the error of a request.
    pub async fn next(&mut self) -> Result<RangeResponse, Error> {
        let (header, kv) = self.observer.next(&self.store).await?;
        Ok(RangeResponse { header: Some(header), kvs: vec![kv], ..RangeResponse::default() })
    }
}
