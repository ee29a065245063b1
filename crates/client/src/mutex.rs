//! A distributed lock, held by one session at a time.

use bytes::Bytes;
use proto::etcdserverpb::{DeleteRangeRequest, RangeRequest, ResponseHeader};

use crate::client::Safety;
use crate::error::Error;
use crate::grpc::etcdserverpb::kv_client::KvClient;
use crate::queue::{QueueEntry, enqueue, read};
use crate::session::Session;

/// A held lock. It is released by [`unlock`](Self::unlock) or when the session's lease expires.
#[derive(Debug)]
pub struct Mutex<'a> {
    session: &'a Session,
    entry: QueueEntry,
}

impl<'a> Mutex<'a> {
    /// Waits for the lock `name` and acquires it. On failure the waiter's key is removed.
    ///
    /// # Errors
    /// [`Error::SessionExpired`] if the session is lost while waiting, or the error of a request.
    pub async fn lock(session: &'a Session, name: &[u8]) -> Result<Self, Error> {
        let mut mutex = Self { session, entry: enqueue(session, name, b"").await? };
        match mutex.wait().await {
            Ok(header) => {
                mutex.entry.header = header;
                Ok(mutex)
            }
            Err(error) => {
                // Return the original error. If unlocking fails, the key expires with the lease.
                let _ = mutex.unlock().await;
                Err(error)
            }
        }
    }

    async fn wait(&self) -> Result<ResponseHeader, Error> {
        let client = self.session.client();
        tokio::select! {
            waited = self.entry.wait(client) => waited?,
            () = self.session.lost() => return Err(Error::SessionExpired),
        }
        let own = RangeRequest { key: self.entry.key.clone(), ..RangeRequest::default() };
        let response = read(client, own).await?;
        if response.kvs.is_empty() {
            return Err(Error::SessionExpired);
        }
        Ok(response.header.unwrap_or_default())
    }

    /// The lock key, which exists for as long as the lock is held.
    #[must_use]
    pub fn key(&self) -> &Bytes {
        &self.entry.key
    }

    /// The header of the response that confirmed ownership of the lock.
    #[must_use]
    pub fn header(&self) -> &ResponseHeader {
        &self.entry.header
    }

    /// Releases the lock.
    ///
    /// # Errors
    /// If the request fails.
    pub async fn unlock(self) -> Result<(), Error> {
        let key = &self.entry.key;
        let send = |channel| {
            let request = DeleteRangeRequest { key: key.clone(), ..DeleteRangeRequest::default() };
            async move { KvClient::new(channel).delete_range(request).await }
        };
        self.session.client().call(Safety::Write, send).await?;
        Ok(())
    }
}
