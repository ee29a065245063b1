//! Shares a process's file descriptors among its listeners.
//!
//! Invariant: a listener stays reachable when the shared descriptors are used up. One for peers or
//! metrics closes its idle connections. Most clients have a watch open, so their listener keeps its
//! connections, and serves only probes on further ones.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use rustix::process::{Resource, getrlimit};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

/// How long a listener waits for a descriptor before it counts as full. Its newest connection has
/// this time to send a request.
const EXHAUSTED_TIMEOUT: Duration = Duration::from_millis(500);
/// The reserves for each kind of listener.
const PEER_DESCRIPTORS: usize = 48;
const METRICS_DESCRIPTORS: usize = 8;
const PROBE_DESCRIPTORS: usize = 8;
/// What the clients of a proxy leave for the reserves and for its own connections and files.
const PROXY_DESCRIPTORS: usize = 64;

/// Notified when a listener for clients becomes full.
static CLIENTS_WAIT: Notify = Notify::const_new();

/// The process's limit on open files.
#[must_use]
pub fn descriptor_limit() -> usize {
    let limit = getrlimit(Resource::Nofile).current.and_then(|it| usize::try_from(it).ok());
    limit.unwrap_or(usize::MAX).min(Semaphore::MAX_PERMITS)
}

/// The shared permits of a proxy in which a client needs `per_client` descriptors.
#[must_use]
pub fn proxy_descriptors(per_client: usize) -> Arc<Semaphore> {
    let limit = descriptor_limit();
    Arc::new(Semaphore::new((limit - PROXY_DESCRIPTORS.min(limit / 2)) / per_client))
}

/// Whether a listener for clients has run out of shared descriptors.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Occupancy {
    HasRoom,
    /// It has waited [`EXHAUSTED_TIMEOUT`] for a descriptor, and has not got one since.
    Full,
}

/// The descriptors that the listeners of one kind may use for connections.
#[derive(Clone, Debug)]
pub struct Descriptors {
    shared: Arc<Semaphore>,
    reserve: Arc<Semaphore>,
    reserved: usize,
    is_for_clients: bool,
}

impl Descriptors {
    /// For `sockets` listeners of one kind. `shared` is for all kinds, and must never be closed.
    #[must_use]
    pub fn new(shared: Arc<Semaphore>, kind: tls::ListenerKind, sockets: usize) -> Self {
        let is_for_clients = matches!(kind, tls::ListenerKind::Client);
        let reserved = match kind {
            tls::ListenerKind::Client => PROBE_DESCRIPTORS,
            tls::ListenerKind::Peer => PEER_DESCRIPTORS,
            tls::ListenerKind::Metrics => METRICS_DESCRIPTORS,
        };
        // Each socket holds a permit while it waits for a connection.
        Self {
            shared,
            reserve: Arc::new(Semaphore::new(reserved + sockets)),
            reserved,
            is_for_clients,
        }
    }

    /// Waits for a descriptor, and may call `close_idle` to free some.
    pub(crate) async fn acquire(&self, close_idle: impl FnOnce()) -> Option<OwnedSemaphorePermit> {
        let shared = Arc::clone(&self.shared).acquire_owned();
        // The reserve of a listener for clients is only for probes.
        if self.is_for_clients {
            return shared.await.ok();
        }

        let make_room = async {
            tokio::time::sleep(EXHAUSTED_TIMEOUT).await;
            tracing::warn!(
                "closing idle connections, because the open-file limit is nearly reached"
            );
            close_idle();
            pending().await
        };
        tokio::select! {
            biased;
            permit = Arc::clone(&self.reserve).acquire_owned() => permit.ok(),
            permit = shared => permit.ok(),
            never = make_room => never,
        }
    }

    /// Whether a listener that closes idle connections has only its reserve.
    pub(crate) fn are_scarce(&self) -> bool {
        !self.is_for_clients && self.shared.available_permits() == 0
    }

    /// Resolves when clients need the shared descriptors that some of the `open` connections hold.
    pub(crate) async fn reclaimed(own: Option<&Self>, open: usize) {
        match own {
            Some(own) if !own.is_for_clients && open > own.reserved => {
                CLIENTS_WAIT.notified().await
            }
            _ => pending().await,
        }
    }

    /// Runs while [`acquire`](Self::acquire) waits. Marks the listener as full after a timeout,
    /// and then returns a descriptor for a probe. `None` unless the listener is for clients.
    pub(crate) async fn acquire_for_probe(
        &self,
        occupancy: &mut Occupancy,
    ) -> Option<OwnedSemaphorePermit> {
        if !self.is_for_clients {
            return None;
        }

        if *occupancy == Occupancy::HasRoom {
            tokio::time::sleep(EXHAUSTED_TIMEOUT).await;
            tracing::warn!("refusing new clients, because the open-file limit is nearly reached");
            *occupancy = Occupancy::Full;
            CLIENTS_WAIT.notify_waiters();
        }

        Arc::clone(&self.reserve).acquire_owned().await.ok()
    }
}
