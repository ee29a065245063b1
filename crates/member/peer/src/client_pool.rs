//! The connections of the [`client`](crate::client). Idle ones stay until the peer or TCP
//! keep-alive closes them, or newer ones displace them.
//!
//! Invariants: a request waits only while no connection to its URL is idle. A dial outlives its
//! request, so the pool also grows when requests take less time than dials.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use dial::http1::Connection;
use tokio::sync::{Semaphore, oneshot};
use types::locked;

use crate::address::PeerUrl;
use crate::connect::{self, Connector, Error};

/// Idle connections to all peers together: enough for the lease renewals that one client stream
/// forwards at once.
const IDLE_MAX: usize = 128;
/// Dials in flight to one URL.
const DIALS_MAX: usize = 32;
/// The least timeout of a URL's first dial in flight. It covers a lookup that waits for two dead
/// name servers, so that requests with short timeouts get a connection too. Further dials keep
/// their requests' timeouts, so that a silent host does not hold all permits.
const FIRST_DIAL_TIMEOUT: Duration = Duration::from_secs(15);

pub(crate) struct Pool {
    connector: Arc<dyn Connector>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// Oldest first.
    idle: VecDeque<(PeerUrl, Connection)>,
    /// The requests without a connection, oldest first.
    waiting: VecDeque<(PeerUrl, oneshot::Sender<Connection>)>,
    /// The permits of the URLs that are being dialed.
    dials: Vec<(PeerUrl, Arc<Semaphore>)>,
}

/// Where a request's connection comes from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Origin {
    Pooled,
    Dialed,
}

impl Pool {
    pub(crate) fn new(connector: Arc<dyn Connector>) -> Arc<Self> {
        Arc::new(Self { connector, state: Mutex::default() })
    }

    /// The most recently used idle connection to `url`. Without one, dials, but takes a connection
    /// that becomes free before the dial finishes.
    pub(crate) async fn take(
        self: &Arc<Self>,
        url: &PeerUrl,
        dial_timeout: Duration,
    ) -> Result<(Connection, Origin), Error> {
        let mut freed = {
            let State { idle, waiting, .. } = &mut *self.lock();
            idle.retain(|(_, connection)| connection.is_usable());
            let newest = idle.iter().rposition(|(to, _)| to == url);
            if let Some((_, connection)) = newest.and_then(|position| idle.remove(position)) {
                return Ok((connection, Origin::Pooled));
            }

            let (sender, freed) = oneshot::channel();
            waiting.retain(|(_, sender)| !sender.is_closed());
            waiting.push_back((url.clone(), sender));
            freed
        };

        let dialed = tokio::select! {
            biased;
            Ok(connection) = &mut freed => return Ok((connection, Origin::Pooled)),
            dialed = self.dial(url, dial_timeout) => dialed,
        };

        // A connection may have been handed over just as the dial finished. The next request gets
        // it.
        freed.close();
        if let Ok(connection) = freed.try_recv() {
            self.put(url, connection);
        }
        Ok((dialed?, Origin::Dialed))
    }

    /// Opens a connection, which goes to the pool if the caller has left.
    pub(crate) async fn dial(
        self: &Arc<Self>,
        url: &PeerUrl,
        timeout: Duration,
    ) -> Result<Connection, Error> {
        let permits = self.dial_permits(url);
        let is_first = permits.available_permits() == DIALS_MAX;
        let timeout = if is_first { timeout.max(FIRST_DIAL_TIMEOUT) } else { timeout };
        // The semaphore is never closed.
        let permit = permits.acquire_owned().await;

        let pool = Arc::clone(self);
        let to = url.clone();
        let (sender, dialed) = oneshot::channel();
        tokio::spawn(async move {
            let result = connect::http(&*pool.connector, &to, timeout).await;
            if let Err(Ok(connection)) = sender.send(result) {
                pool.put(&to, connection);
            }
            // Moves the permit into the task, so that it counts the dial even if the caller leaves.
            drop(permit);
        });

        let source = std::io::ErrorKind::Interrupted.into();
        dialed.await.map_err(|_| Error::Connect { url: url.to_string(), source })?
    }

    /// Gives a free connection to the request that has waited longest, or keeps it.
    pub(crate) fn put(&self, url: &PeerUrl, mut connection: Connection) {
        let State { idle, waiting, .. } = &mut *self.lock();
        while let Some(oldest) = waiting.iter().position(|(to, _)| to == url) {
            let Some((_, request)) = waiting.remove(oldest) else { break };
            // The send fails if that request has stopped waiting.
            let Err(unwanted) = request.send(connection) else { return };
            connection = unwanted;
        }

        if idle.len() == IDLE_MAX {
            idle.pop_front();
        }
        idle.push_back((url.clone(), connection));
    }

    pub(crate) fn close_idle(&self, url: &PeerUrl) {
        self.lock().idle.retain(|(to, _)| to != url);
    }

    fn dial_permits(&self, url: &PeerUrl) -> Arc<Semaphore> {
        let dials = &mut self.lock().dials;
        // Only a dial, in flight or waiting for a permit, holds another reference.
        dials.retain(|(_, permits)| Arc::strong_count(permits) > 1);
        if let Some((_, permits)) = dials.iter().find(|(to, _)| to == url) {
            return Arc::clone(permits);
        }

        let permits = Arc::new(Semaphore::new(DIALS_MAX));
        dials.push((url.clone(), Arc::clone(&permits)));
        permits
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        locked(&self.state)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::connect::{Connecting, Plain};

    const TIMEOUT: Duration = Duration::from_millis(10);

    struct SlowLookup;

    impl Connector for SlowLookup {
        fn connect<'a>(&'a self, url: &'a PeerUrl) -> Connecting<'a> {
            Box::pin(async {
                tokio::time::sleep(10 * TIMEOUT).await;
                Plain.connect(url).await
            })
        }
    }

    #[tokio::test]
    async fn requests_that_are_shorter_than_every_dial_get_a_connection() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url: PeerUrl = format!("http://{}", listener.local_addr().unwrap()).parse().unwrap();
        let pool = Pool::new(Arc::new(SlowLookup));
        harness::poll::until_async("a connection", async || {
            matches!(tokio::time::timeout(TIMEOUT, pool.take(&url, TIMEOUT)).await, Ok(Ok(_)))
        })
        .await;
    }
}
