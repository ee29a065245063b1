//! Shares a process's file descriptors among its listeners.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// How long a listener with a reserve waits for a descriptor before it closes its idle connections.
/// Its newest connection has this time to send a request.
const EXHAUSTED_TIMEOUT: Duration = Duration::from_millis(500);

/// The descriptors that a listener may use for connections. Neither semaphore may be closed.
#[derive(Clone, Debug)]
pub struct Descriptors {
    /// For all listeners.
    pub shared: Arc<Semaphore>,
    /// Only for this kind of listener, which must stay reachable. When no descriptor is left, it
    /// closes its idle connections, and the others after their current requests.
    pub reserve: Option<Arc<Semaphore>>,
}

impl Descriptors {
    /// Waits for a descriptor, and may call `close_idle` to free some.
    pub(crate) async fn acquire(&self, close_idle: impl FnOnce()) -> Option<OwnedSemaphorePermit> {
        let shared = Arc::clone(&self.shared).acquire_owned();
        let Some(reserve) = &self.reserve else { return shared.await.ok() };
        let make_room = async {
            tokio::time::sleep(EXHAUSTED_TIMEOUT).await;
            tracing::warn!(
                "closing idle connections, because the open-file limit is nearly reached"
            );
            close_idle();
            std::future::pending().await
        };
        tokio::select! {
            biased;
            permit = Arc::clone(reserve).acquire_owned() => permit.ok(),
            permit = shared => permit.ok(),
            never = make_room => never,
        }
    }
}
