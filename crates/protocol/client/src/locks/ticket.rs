//! One use of a session's key in a queue, from the start of a wait until the release.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use concurrency::{QueueEntry, election, lock};
use proto::etcdserverpb::ResponseHeader;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::place::Place;
use crate::error::Error;

/// A key is watched only after this time, so that a short critical section costs no watch.
const MONITOR_DELAY: Duration = Duration::from_millis(50);

/// Keeps the key in the queue, and notices its deletion.
#[derive(Debug)]
pub(super) struct Ticket {
    pub place: Arc<Place>,
    pub entry: QueueEntry,
    /// The header of the transaction that joined the queue, if that showed the key at its head.
    pub acquired: Option<ResponseHeader>,
    is_lost: watch::Receiver<bool>,
    _monitor: JoinSet<()>,
}

impl Ticket {
    /// `place` must have counted the ticket.
    pub(super) fn new(
        place: Arc<Place>,
        entry: QueueEntry,
        acquired: Option<ResponseHeader>,
    ) -> Self {
        let (sender, is_lost) = watch::channel(false);

        let lease = Arc::clone(&place.lease);
        let key = entry.key.clone();
        let revision = entry.revision;
        let mut monitor = JoinSet::new();
        monitor.spawn(async move {
            tokio::time::sleep(MONITOR_DELAY).await;
            tokio::select! {
                () = lease.store.deleted(&key, revision) => {}
                () = lease.lost() => return,
            }
            // The check needs its own task, because the ticket's owner drops this one next.
            tokio::spawn(async move { lease.check_revocation().await });
            sender.send_replace(true);
        });
        Self { place, entry, acquired, is_lost, _monitor: monitor }
    }

    /// Waits for the head of the queue. The key is there at the revision of the returned header.
    pub(super) async fn wait(&self) -> Result<ResponseHeader, Error> {
        if let Some(header) = self.acquired {
            return Ok(header);
        }
        let wait = Box::pin(lock::wait(&self.place.lease.store, &self.entry));
        tokio::select! {
            biased;
            () = self.lost() => Err(Error::SessionExpired),
            header = wait => header?.ok_or(Error::SessionExpired),
        }
    }

    /// Waits until the key is deleted or the lease is lost.
    pub(super) async fn lost(&self) {
        let mut is_lost = self.is_lost.clone();
        tokio::select! {
            _ = is_lost.wait_for(|is_lost| *is_lost) => {}
            () = self.place.lease.lost() => {}
        }
    }

    pub(super) async fn proclaim(&self, value: Bytes) -> Result<ResponseHeader, Error> {
        let header = election::proclaim(&self.place.lease.store, &self.entry, value).await?;
        header.ok_or(Error::SessionExpired)
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        self.place.leave();
    }
}
