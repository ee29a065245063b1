//! Reads and observes the leader of an election.

use std::sync::Arc;

use bytes::Bytes;
use concurrency::election;
use proto::etcdserverpb::RangeResponse;

use crate::client::Client;
use crate::error::Error;
use crate::keys::copy;
use crate::messages::KeyValue;
use crate::store::ClientStore;
use crate::watch::Watch;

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
