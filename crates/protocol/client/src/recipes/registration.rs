//! A key that exists for as long as its process runs and reaches the cluster.

use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;
use types::LeaseId;

use crate::client::Client;
use crate::error::Error;
use crate::keys::copy;
use crate::session::Session;
use crate::store::RETRY_DELAY;

/// # Registrations
impl Client {
    /// Writes a key with a lease of `ttl` seconds, and keeps the lease alive. If the lease is lost
    /// or the key is deleted, writes the key again.
    ///
    /// Cancel safe: a key that was already written expires.
    ///
    /// # Errors
    /// If the first attempt fails. Later attempts are repeated every second.
    pub async fn register(
        &self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        ttl: i64,
    ) -> Result<Registration, Error> {
        let record =
            Record { client: Arc::new(self.clone()), key: copy(key), value: copy(value), ttl };
        let written = record.write().await?;
        let (sender, state) = watch::channel(Ok(written.session.lease()));
        let (stop, stopped) = oneshot::channel();
        Ok(Registration { state, stop, task: tokio::spawn(record.run(written, sender, stopped)) })
    }
}

/// The key's lease, or why the key is missing.
type State = Result<LeaseId, Arc<Error>>;

/// A key from [`Client::register`]. Dropping it deletes the key in the background.
#[derive(Debug)]
#[must_use = "dropping the registration deletes its key"]
pub struct Registration {
    state: watch::Receiver<State>,
    /// Stops the task when it is dropped.
    stop: oneshot::Sender<()>,
    task: JoinHandle<Result<(), Error>>,
}

impl Registration {
    /// Waits until the key is lost, an attempt to write it fails, or it is written again, in which
    /// case this returns its lease. Only the latest of these is kept. Cancel safe.
    ///
    /// # Errors
    /// Why the key is missing. The registration goes on trying.
    pub async fn changed(&mut self) -> Result<LeaseId, Arc<Error>> {
        self.state.changed().await.map_err(|_| Error::SessionExpired)?;
        self.state.borrow_and_update().clone()
    }

    /// Revokes the lease, which deletes the key. Cancel safe: that continues in the background.
    ///
    /// # Errors
    /// If the revocation fails. The key then expires.
    pub async fn close(self) -> Result<(), Error> {
        // The closed channel makes the task stop and revoke the lease.
        drop(self.stop);
        self.task.await.unwrap_or(Err(Error::SessionExpired))
    }
}

struct Record {
    client: Arc<Client>,
    key: Bytes,
    value: Bytes,
    ttl: i64,
}

struct Written {
    session: Session,
    revision: i64,
}

impl Record {
    async fn write(&self) -> Result<Written, Error> {
        let session = Session::new(Arc::clone(&self.client), self.ttl).await?;
        Ok(Written { revision: self.put(&session).await?, session })
    }

    async fn put(&self, session: &Session) -> Result<i64, Error> {
        let put = self.client.put(&self.key, &self.value).lease(session.lease());
        Ok(session.lease.while_alive(put.into_future()).await?.header.unwrap_or_default().revision)
    }

    /// Keeps the key written until the sender of `stopped` is dropped, and then revokes the lease.
    async fn run(
        self,
        mut written: Written,
        state: watch::Sender<State>,
        stopped: oneshot::Receiver<()>,
    ) -> Result<(), Error> {
        tokio::select! {
            _ = stopped => {}
            () = self.maintain(&mut written, &state) => {}
        }

        let lease = Arc::clone(&written.session.lease);
        match lease.until_expired(written.session.close()).await {
            Err(error) if error.known() == Some(proto::error::Error::LeaseNotFound) => Ok(()),
            result => result,
        }
    }

    async fn maintain(&self, written: &mut Written, state: &watch::Sender<State>) {
        loop {
            let lease = &written.session.lease;
            tokio::select! {
                () = lease.lost() => {}
                () = lease.store.deleted(&self.key, written.revision) => {}
            }

            let _ = state.send(Err(Arc::new(Error::SessionExpired)));
            while let Err(error) = self.rewrite(written).await {
                let _ = state.send(Err(Arc::new(error)));
                tokio::time::sleep(RETRY_DELAY).await;
            }
            let _ = state.send(Ok(written.session.lease()));
        }
    }

    /// Stores a new session before it is used, so that a stop revokes the key's lease.
    async fn rewrite(&self, written: &mut Written) -> Result<(), Error> {
        written.revision = match self.put(&written.session).await {
            Err(Error::SessionExpired) => {
                written.session = Session::new(Arc::clone(&self.client), self.ttl).await?;
                self.put(&written.session).await?
            }
            result => result?,
        };
        Ok(())
    }
}
