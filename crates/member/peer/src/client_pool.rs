//! The connections of the [`client`](crate::client). Idle ones stay until the peer or TCP
//! keep-alive closes them, or newer ones displace them.
//!
//! Invariants: a request waits only while no connection to its URL is idle. A dial outlives its
//! request, so the pool also grows when requests take less time than dials. Dials to one URL take
//! turns, [`DIAL_INTERVAL`] apart.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use dial::http1::Connection;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::time::{Instant, sleep_until};
use types::locked;

use crate::address::PeerUrl;
use crate::connect::{self, Connector, Error};

/// Idle connections to all peers together: enough for the lease renewals that one client stream
/// forwards at once.
const IDLE_MAX: usize = 128;
/// Dials in flight to one URL.
const DIALS_MAX: usize = 32;
/// The least time between the starts of two dials to one URL. A handshake costs as much as many
/// requests, and a near peer serves a burst on a few connections before more are due. For a distant
/// peer, the pool still grows by 200 connections a second.
const DIAL_INTERVAL: Duration = Duration::from_millis(5);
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
    /// The URLs that are being dialed.
    dials: Vec<(PeerUrl, Arc<Dials>)>,
}

/// The limits on the dials to one URL.
struct Dials {
    in_flight: Arc<Semaphore>,
    /// When the last dial started. Waiting dials queue for the lock.
    last_start: tokio::sync::Mutex<Option<Instant>>,
}

impl Dials {
    /// Waits until a dial may start. Cancel safe.
    async fn turn(&self) -> OwnedSemaphorePermit {
        let mut last_start = self.last_start.lock().await;
        if let Some(last) = *last_start {
            sleep_until(last + DIAL_INTERVAL).await;
        }

        let permit = Arc::clone(&self.in_flight).acquire_owned().await;
        *last_start = Some(Instant::now());
        permit.expect("the semaphore is never closed")
    }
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
        let dials = self.dials(url);
        let permit = dials.turn().await;
        let is_first = dials.in_flight.available_permits() == DIALS_MAX - 1;
        let timeout = if is_first { timeout.max(FIRST_DIAL_TIMEOUT) } else { timeout };

        let pool = Arc::clone(self);
        let to = url.clone();
        let (sender, dialed) = oneshot::channel();
        tokio::spawn(async move {
            let result = connect::http(&*pool.connector, &to, timeout).await;
            if let Err(Ok(connection)) = sender.send(result) {
                pool.put(&to, connection);
            }
            // Moves these into the task, so that they count the dial even if the caller leaves.
            drop((permit, dials));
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

    fn dials(&self, url: &PeerUrl) -> Arc<Dials> {
        let all = &mut self.lock().dials;
        // Only a dial, in flight or waiting for its turn, holds another reference.
        all.retain(|(_, dials)| Arc::strong_count(dials) > 1);
        if let Some((_, dials)) = all.iter().find(|(to, _)| to == url) {
            return Arc::clone(dials);
        }

        let in_flight = Arc::new(Semaphore::new(DIALS_MAX));
        let dials = Arc::new(Dials { in_flight, last_start: tokio::sync::Mutex::default() });
        all.push((url.clone(), Arc::clone(&dials)));
        dials
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        locked(&self.state)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::DuplexStream;
    use tokio::task::JoinSet;

    use super::*;
    use crate::Io;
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

    /// Connects in memory, and keeps the peer's end of each connection.
    #[derive(Default)]
    struct Accepted(Mutex<Vec<DuplexStream>>);

    impl Connector for Accepted {
        fn connect<'a>(&'a self, _: &'a PeerUrl) -> Connecting<'a> {
            let (near, far) = tokio::io::duplex(64);
            locked(&self.0).push(far);
            Box::pin(async { Ok(Box::new(near) as Box<dyn Io>) })
        }
    }

    /// Starts `count` requests at once, each of which holds its connection during `exchange`.
    /// Returns the number of dials.
    async fn dials_of_burst<F>(count: usize, exchange: impl Fn() -> F) -> usize
    where
        F: Future + Send + 'static,
    {
        let accepted = Arc::new(Accepted::default());
        let pool = Pool::new(accepted.clone());
        let mut requests = JoinSet::new();
        for _ in 0..count {
            let pool = Arc::clone(&pool);
            let exchange = exchange();
            requests.spawn(async move {
                let url: PeerUrl = "http://m1:2380".parse().unwrap();
                let (connection, _) = pool.take(&url, harness::poll::DEADLINE).await.unwrap();
                exchange.await;
                pool.put(&url, connection);
            });
        }

        tokio::time::timeout(harness::poll::DEADLINE, requests.join_all()).await.unwrap();
        locked(&accepted.0).len()
    }

    #[tokio::test]
    async fn burst_of_quick_requests_shares_few_connections() {
        let started = Instant::now();
        let dials = dials_of_burst(200, tokio::task::yield_now).await;

        // A busy machine makes the requests slow, which justifies further dials.
        let turns = 1 + started.elapsed().as_millis() / DIAL_INTERVAL.as_millis();
        assert!(dials as u128 <= turns, "{dials} dials in {turns} turns");
    }

    #[tokio::test]
    async fn slow_requests_get_a_connection_each() {
        const REQUESTS: usize = 2 * DIALS_MAX;
        let barrier = Arc::new(tokio::sync::Barrier::new(REQUESTS));
        let wait_for_all = || {
            let barrier = Arc::clone(&barrier);
            async move { barrier.wait().await }
        };
        assert_eq!(dials_of_burst(REQUESTS, wait_for_all).await, REQUESTS);
    }
}
