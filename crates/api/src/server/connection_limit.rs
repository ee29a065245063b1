//! A limit on concurrent work that applies to each connection separately, so that one connection
//! cannot take all of a resource that the server shares.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use service::{Caller, ConnectionId};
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
