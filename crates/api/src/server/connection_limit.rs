//! Limits on work and memory that apply to each connection separately, so that one connection
//! cannot take all of a resource that the server shares.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use service::{Caller, ConnectionId, Share};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Gives each connection the same number of permits.
pub(crate) struct ConnectionLimit {
    permits: usize,
    /// A semaphore lives while it has users.
    semaphores: Mutex<BTreeMap<ConnectionId, Weak<Semaphore>>>,
}

impl ConnectionLimit {
    pub(crate) fn new(permits: usize) -> Self {
        Self { permits, semaphores: Mutex::default() }
    }

    /// Waits for a permit. A caller without a connection needs none.
    pub(crate) async fn acquire(&self, caller: &Caller) -> Option<OwnedSemaphorePermit> {
        self.semaphore(caller.connection?).acquire_owned().await.ok()
    }

    fn semaphore(&self, connection: ConnectionId) -> Arc<Semaphore> {
        let mut semaphores = self.semaphores.lock().unwrap_or_else(PoisonError::into_inner);
        semaphores.get(&connection).and_then(Weak::upgrade).unwrap_or_else(|| {
            let semaphore = Arc::new(Semaphore::new(self.permits));
            semaphores.retain(|_, other| other.strong_count() > 0);
            semaphores.insert(connection, Arc::downgrade(&semaphore));
            semaphore
        })
    }
}

/// A pool of permits for all connections, and a reserve for each. A connection can take only a part
/// of the pool, and its reserve does not depend on the others. A caller without a connection needs
/// no permits.
pub(crate) struct SharedLimit {
    reserves: ConnectionLimit,
    parts: ConnectionLimit,
    pool: Arc<Semaphore>,
}

impl SharedLimit {
    pub(crate) fn new(reserve: usize, part: usize, pool: usize) -> Self {
        let (reserves, parts) = (ConnectionLimit::new(reserve), ConnectionLimit::new(part));
        Self { reserves, parts, pool: Arc::new(Semaphore::new(pool)) }
    }

    pub(crate) fn try_acquire(
        &self,
        connection: Option<ConnectionId>,
        permits: u32,
    ) -> Option<Share> {
        let Some(connection) = connection else { return Some(Share::default()) };
        let take = |semaphore: Arc<Semaphore>| semaphore.try_acquire_many_owned(permits).ok();
        if let Some(reserved) = take(self.reserves.semaphore(connection)) {
            return Some(Share::new(reserved));
        }
        let part = take(self.parts.semaphore(connection))?;
        Some(Share::new((part, take(Arc::clone(&self.pool))?)))
    }

    /// Waits for permits. The whole reserve stands for any larger number.
    pub(crate) async fn acquire(&self, connection: Option<ConnectionId>, permits: u32) -> Share {
        let Some(connection) = connection else { return Share::default() };
        let reserved = (permits as usize).min(self.reserves.permits) as u32;
        let pooled = async {
            let part = self.parts.semaphore(connection).acquire_many_owned(permits).await.ok();
            (part, Arc::clone(&self.pool).acquire_many_owned(permits).await.ok())
        };
        tokio::select! {
            biased;
            own = self.reserves.semaphore(connection).acquire_many_owned(reserved) => Share::new(own.ok()),
            pooled = pooled, if permits as usize <= self.parts.permits => Share::new(pooled),
        }
    }
}
