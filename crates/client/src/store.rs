//! A client as the [`Store`] that locks and elections run on.

use std::sync::Arc;

use concurrency::Store;
use proto::etcdserverpb::{
    RangeRequest, RangeResponse, TxnRequest, TxnResponse, WatchCreateRequest, WatchResponse,
};

use crate::client::Client;
use crate::error::Error;
use crate::session::Session;
use crate::watch::Watch;

#[derive(Debug)]
pub(crate) struct ClientStore(pub Arc<Client>);

impl ClientStore {
    /// The store of a session's locks and campaigns, which never requires a leader. A waiter that
    /// failed for lack of one could not delete its key, which would then block the queue for as
    /// long as the session lives.
    pub(crate) fn for_session(session: &Session) -> Self {
        let mut client = Client::clone(session.client());
        client.requires_leader = false;
        Self(Arc::new(client))
    }
}

impl Store for ClientStore {
    type Error = Error;
    type Watch = Watch;

    async fn range(&self, request: RangeRequest) -> Result<RangeResponse, Error> {
        self.0.send_range(request).await
    }

    async fn txn(&self, request: TxnRequest) -> Result<TxnResponse, Error> {
        self.0.send_txn(request).await
    }

    async fn watch(&self, request: WatchCreateRequest) -> Result<Watch, Error> {
        Ok(Watch::new(Arc::clone(&self.0), request).tracking_progress())
    }

    async fn next_response(&self, watch: &mut Watch) -> Result<Option<WatchResponse>, Error> {
        match watch.next().await? {
            Some(response) if response.compact_revision != 0 => Ok(None),
            Some(response) if !response.canceled => Ok(Some(response)),
            _ => Err(Error::WatchLost),
        }
    }
}
