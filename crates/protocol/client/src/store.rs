//! A client as the [`Store`] that locks and elections run on.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use concurrency::Store;
use proto::etcdserverpb::{
    RangeRequest, RangeResponse, TxnRequest, TxnResponse, WatchCreateRequest, WatchResponse,
};
use proto::mvccpb::event::EventType;

use crate::client::Client;
use crate::error::Error;
use crate::watch::Watch;

/// The pause before a background task repeats a failed step.
pub(crate) const RETRY_DELAY: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct ClientStore(pub Arc<Client>);

impl ClientStore {
    /// The store of a session's locks and campaigns, which never requires a leader. A waiter that
    /// failed for lack of one could not delete its key, which would then block the queue for as
    /// long as the session lives.
    pub(crate) fn for_session(client: &Client) -> Self {
        let mut client = client.clone();
        client.requires_leader = false;
        Self(Arc::new(client))
    }

    /// The create revision of `key` if it exists, and the revision of the read.
    pub(crate) async fn created(&self, key: &Bytes) -> Result<(Option<i64>, i64), Error> {
        let response = self.0.get(key).await?;
        let created = response.kvs.first().map(|kv| kv.create_revision);
        Ok((created, response.header.unwrap_or_default().revision))
    }

    /// Waits for an event of `kind` after `revision`. Returns false if a compaction may hide one.
    pub(crate) async fn event(
        &self,
        key: &Bytes,
        kind: EventType,
        revision: i64,
    ) -> Result<bool, Error> {
        // Go reports no progress to a watch that starts at a future revision.
        let request =
            WatchCreateRequest { key: key.clone(), start_revision: revision, ..Default::default() };
        let mut watch = self.watch(request).await?;
        while let Some(response) = Box::pin(self.next_response(&mut watch)).await? {
            let events = response.events.iter().filter(|event| event.r#type() == kind);
            if events.flat_map(|event| &event.kv).any(|kv| kv.mod_revision > revision) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Waits until `key`, which existed at `revision`, has been deleted. Outlasts every error.
    pub(crate) async fn deleted(&self, key: &Bytes, revision: i64) {
        loop {
            let is_deleted = match self.created(key).await {
                Ok((Some(created), now)) if created <= revision => {
                    self.event(key, EventType::Delete, now).await
                }
                other => other.map(|_| true),
            };
            match is_deleted {
                Ok(true) => return,
                Ok(false) => {}
                Err(_) => tokio::time::sleep(RETRY_DELAY).await,
            }
        }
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
