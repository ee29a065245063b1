//! Resolves host names.
//!
//! The system resolver blocks a thread until it returns, which outlasts every caller's timeout if
//! the name's DNS servers are down. Invariant: each host has at most one lookup in flight, however
//! many callers join and abandon it, so that it holds one permit and leaves the rest to other
//! hosts.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::{Semaphore, watch};

/// The maximum number of addresses tried per host.
const ADDRESSES_MAX: usize = 8;
/// The maximum number of concurrent lookups.
const LOOKUPS_MAX: usize = 16;

/// A blocking call to the system resolver.
type Resolver = fn(&str) -> io::Result<Vec<SocketAddr>>;

/// The result of a lookup. All waiters share the error.
type LookupResult = Result<Vec<SocketAddr>, Arc<io::Error>>;

/// The process-wide resolver.
pub(crate) static LOOKUPS: Lookups = Lookups::new(|host| {
    let addresses = (host, 0).to_socket_addrs()?;
    Ok(addresses.take(ADDRESSES_MAX).collect())
});

/// Deduplicates and limits concurrent lookups.
pub(crate) struct Lookups {
    resolver: Resolver,
    permits: Semaphore,
    /// The result channel of each lookup in flight, by host.
    ongoing: Mutex<BTreeMap<String, watch::Receiver<Option<LookupResult>>>>,
}

impl Lookups {
    const fn new(resolver: Resolver) -> Self {
        let ongoing = Mutex::new(BTreeMap::new());
        Self { resolver, permits: Semaphore::const_new(LOOKUPS_MAX), ongoing }
    }

    /// Resolves a host to at most [`ADDRESSES_MAX`] addresses with this port.
    pub(crate) async fn find(&'static self, host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
        let mut receiver = self.start_or_join(host).await?;
        let found = receiver.wait_for(Option::is_some).await.map_err(io::Error::other)?.clone();
        let mut addresses = match found {
            Some(Ok(addresses)) => addresses,
            Some(Err(error)) => return Err(io::Error::new(error.kind(), error)),
            None => Vec::new(),
        };
        addresses.iter_mut().for_each(|address| address.set_port(port));
        Ok(addresses)
    }

    /// Joins the host's lookup in flight, or starts one once a permit is free.
    async fn start_or_join(
        &'static self,
        host: &str,
    ) -> io::Result<watch::Receiver<Option<LookupResult>>> {
        let joined = self.ongoing().get(host).cloned();
        if let Some(receiver) = joined {
            return Ok(receiver);
        }
        let permit = self.permits.acquire().await.map_err(io::Error::other)?;
        let (sender, receiver) = watch::channel(None);
        match self.ongoing().entry(host.to_owned()) {
            // Another caller started the lookup while this one waited for a permit.
            Entry::Occupied(started) => return Ok(started.get().clone()),
            Entry::Vacant(entry) => entry.insert(receiver.clone()),
        };
        let ongoing = Ongoing { lookups: self, host: host.to_owned() };
        // Run the whole lookup on its own thread: the first caller may give up first, and other
        // waiters may be on another runtime.
        tokio::task::spawn_blocking(move || {
            let found = (self.resolver)(&ongoing.host);
            // Unregister before publishing the result, so that a later caller starts a fresh
            // lookup.
            drop((ongoing, permit));
            sender.send_replace(Some(found.map_err(Arc::new)));
        });
        Ok(receiver)
    }

    fn ongoing(&self) -> MutexGuard<'_, BTreeMap<String, watch::Receiver<Option<LookupResult>>>> {
        self.ongoing.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Unregisters a host's lookup on drop, even if its runtime is shutting down.
struct Ongoing {
    lookups: &'static Lookups,
    host: String,
}

impl Drop for Ongoing {
    fn drop(&mut self) {
        self.lookups.ongoing().remove(&self.host);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use harness::poll;
    use tokio::runtime::Builder;
    use tokio::time::timeout;

    use super::*;

    /// Held to simulate unresponsive DNS servers.
    static SILENCE: Mutex<()> = Mutex::new(());

    static TEST_LOOKUPS: Lookups = Lookups::new(|host| match host {
        "silent" => {
            drop(SILENCE.lock());
            Err(io::Error::new(io::ErrorKind::TimedOut, "no response"))
        }
        _ => Ok(vec![SocketAddr::from(([10, 0, 0, 1], 0))]),
    });

    #[test]
    fn lookup_does_not_depend_on_the_first_callers_runtime() {
        let runtime = || Builder::new_current_thread().enable_time().build().unwrap();
        let busy = runtime();
        // The result may be ready immediately.
        drop(
            busy.block_on(async { timeout(Duration::ZERO, TEST_LOOKUPS.find("shared", 1)).await }),
        );
        let found = runtime()
            .block_on(async { timeout(poll::DEADLINE, TEST_LOOKUPS.find("shared", 1)).await });
        assert_eq!(found.unwrap().unwrap(), ["10.0.0.1:1".parse().unwrap()]);
    }

    #[test]
    fn hanging_lookup_does_not_block_other_hosts() {
        let runtime = Builder::new_current_thread().enable_time().build().unwrap();
        let silence = SILENCE.lock().unwrap();
        runtime.block_on(async {
            for _ in 0..LOOKUPS_MAX + 4 {
                timeout(Duration::ZERO, TEST_LOOKUPS.find("silent", 1)).await.unwrap_err();
            }
            let found = timeout(poll::DEADLINE, TEST_LOOKUPS.find("other", 2380)).await;
            assert_eq!(found.unwrap().unwrap(), ["10.0.0.1:2380".parse().unwrap()]);
        });
        drop(silence);
        let error = runtime.block_on(TEST_LOOKUPS.find("silent", 1)).unwrap_err();
        assert_eq!(
            (error.kind(), error.to_string().as_str()),
            (io::ErrorKind::TimedOut, "no response")
        );
        // The other test shares the table.
        poll::until("no lookup is left", || TEST_LOOKUPS.ongoing().is_empty());
    }
}
