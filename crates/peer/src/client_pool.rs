//! The idle connections of the [`client`](crate::client). They stay until the peer or TCP
//! keep-alive closes them, or newer ones displace them.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};

use http1::Connection;

use crate::address::PeerUrl;

/// Idle connections to all peers together: enough for the lease renewals that one client stream
/// forwards at once.
const IDLE_MAX: usize = 128;

/// The connections, oldest first.
#[derive(Default)]
pub(crate) struct Pool(Mutex<VecDeque<Idle>>);

struct Idle {
    url: PeerUrl,
    connection: Connection,
}

impl Pool {
    /// Takes the most recently used connection to `url`.
    pub(crate) fn take(&self, url: &PeerUrl) -> Option<Connection> {
        let mut idle = self.lock();
        idle.retain(|idle| idle.connection.is_usable());
        let position = idle.iter().rposition(|idle| idle.url == *url)?;
        idle.remove(position).map(|idle| idle.connection)
    }

    pub(crate) fn put(&self, url: &PeerUrl, connection: Connection) {
        let mut idle = self.lock();
        if idle.len() == IDLE_MAX {
            idle.pop_front();
        }
        idle.push_back(Idle { url: url.clone(), connection });
    }

    pub(crate) fn clear(&self, url: &PeerUrl) {
        self.lock().retain(|idle| idle.url != *url);
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<Idle>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
