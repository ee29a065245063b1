//! Resolves host names.
//!
//! The system resolver blocks a thread until it returns, which outlasts every caller's timeout if
//! the name's DNS servers are down. Invariant: each host has at most one lookup in flight, however
//! many callers join and abandon it, so that it holds one permit and leaves the rest to other
//! hosts.
//!
//! A result that arrives after all callers have given up goes to the next caller. Otherwise a
//! resolver that is slower than a dial timeout would fail every attempt.

use std::collections::BTreeMap;
use std::collections::btree_map::{Entry, OccupiedEntry};
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::sync::{Arc, LazyLock, Mutex, MutexGuard};
use std::time::Duration;

use env::{Clock, Monotonic, RealClock};
use tokio::sync::{Semaphore, watch};
use types::locked;

/// The maximum number of addresses per host.
const ADDRESSES_MAX: usize = 64;
/// A late result is kept this many times as long as its lookup took, so a fast resolver's results
/// are always fresh.
const LATE_FACTOR: u32 = 4;
const LATE_AGE_MAX: Duration = Duration::from_secs(15);
/// The maximum number of concurrent lookups.
const LOOKUPS_MAX: usize = 16;

/// A blocking call to the system resolver.
type Resolver = fn(&str) -> io::Result<Vec<SocketAddr>>;

/// The result of a lookup. All waiters share the error.
type LookupResult = Result<Vec<SocketAddr>, Arc<io::Error>>;

/// The process-wide resolver.
static LOOKUPS: Lookups = Lookups::new(
    |host| Ok((host, 0).to_socket_addrs()?.take(ADDRESSES_MAX).collect()),
    || CLOCK.now(),
);
static CLOCK: LazyLock<RealClock> = LazyLock::new(RealClock::new);

/// The addresses of a host name or IP address, in the system's order of preference. An IPv6 address
/// may be in brackets.
///
/// # Errors
/// If the lookup fails.
pub async fn resolve(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    let host = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
    match host.parse::<IpAddr>() {
        Ok(address) => Ok(vec![SocketAddr::new(address, port)]),
        Err(_) => LOOKUPS.find(host, port).await,
    }
}

/// As [`resolve`], for `host:port`.
///
/// # Errors
/// If the port is missing or invalid, or the lookup fails.
pub async fn resolve_host_port(address: &str) -> io::Result<Vec<SocketAddr>> {
    let invalid = |text| io::Error::new(io::ErrorKind::InvalidInput, text);
    let (host, port) = address.rsplit_once(':').ok_or_else(|| invalid("invalid socket address"))?;
    resolve(host, port.parse().map_err(|_| invalid("invalid port value"))?).await
}

/// Deduplicates and limits concurrent lookups.
struct Lookups {
    resolver: Resolver,
    now: fn() -> Monotonic,
    permits: Semaphore,
    hosts: Mutex<BTreeMap<String, Lookup>>,
}

/// A lookup in flight, or its late result.
struct Lookup {
    /// Each waiting caller has a receiver.
    result: watch::Sender<Option<LookupResult>>,
    /// When a late result arrived, and how long it is kept.
    late: Option<(Monotonic, Duration)>,
}

impl Lookups {
    const fn new(resolver: Resolver, now: fn() -> Monotonic) -> Self {
        let hosts = Mutex::new(BTreeMap::new());
        Self { resolver, now, permits: Semaphore::const_new(LOOKUPS_MAX), hosts }
    }

    async fn find(&'static self, host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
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
        if let Entry::Occupied(started) = self.hosts().entry(host.to_owned()) {
            return Ok(join(started));
        }

        let permit = self.permits.acquire().await.map_err(io::Error::other)?;
        let (result, receiver) = watch::channel(None);
        match self.hosts().entry(host.to_owned()) {
            // Another caller started the lookup while this one waited for a permit.
            Entry::Occupied(started) => return Ok(join(started)),
            Entry::Vacant(entry) => entry.insert(Lookup { result, late: None }),
        };

        let mut ongoing =
            Ongoing { lookups: self, host: host.to_owned(), began: (self.now)(), found: None };
        // Run the whole lookup on its own thread: the first caller may give up first, and other
        // waiters may be on another runtime.
        tokio::task::spawn_blocking(move || {
            ongoing.found = Some((self.resolver)(&ongoing.host).map_err(Arc::new));
            // The permit is held until the resolver returns. Dropping `ongoing` publishes the
            // result.
            drop((permit, ongoing));
        });
        Ok(receiver)
    }

    /// Locks the table, and removes the late results that have expired.
    fn hosts(&self) -> MutexGuard<'_, BTreeMap<String, Lookup>> {
        let mut hosts = locked(&self.hosts);
        let now = (self.now)();
        hosts.retain(|_, lookup| lookup.late.is_none_or(|(at, kept)| now.since(at) < kept));
        hosts
    }
}

/// Subscribes to a lookup. A late result serves only one caller.
fn join(entry: OccupiedEntry<'_, String, Lookup>) -> watch::Receiver<Option<LookupResult>> {
    let receiver = entry.get().result.subscribe();
    if entry.get().late.is_some() {
        entry.remove();
    }
    receiver
}

/// Finishes a host's lookup on drop, even if its runtime shuts down before the lookup has run.
struct Ongoing {
    lookups: &'static Lookups,
    host: String,
    began: Monotonic,
    found: Option<LookupResult>,
}

impl Drop for Ongoing {
    fn drop(&mut self) {
        let mut hosts = self.lookups.hosts();
        let Some((host, Lookup { result, .. })) = hosts.remove_entry(&self.host) else { return };
        // The channel is closed if all callers have given up.
        let is_late = result.is_closed() && matches!(self.found, Some(Ok(_)));
        result.send_replace(self.found.take());
        if is_late {
            let now = (self.lookups.now)();
            let kept = LATE_AGE_MAX.min(now.since(self.began) * LATE_FACTOR);
            hosts.insert(host, Lookup { result, late: Some((now, kept)) });
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU8, Ordering::SeqCst};

    use harness::poll;
    use tokio::runtime::Builder;
    use tokio::time::timeout;

    use super::*;

    /// Held to simulate unresponsive DNS servers.
    static SILENCE: Mutex<()> = Mutex::new(());

    static TEST_LOOKUPS: Lookups = Lookups::new(
        |host| match host {
            "silent" => {
                drop(SILENCE.lock());
                Err(io::Error::new(io::ErrorKind::TimedOut, "no response"))
            }
            _ => Ok(vec![SocketAddr::from(([10, 0, 0, 1], 0))]),
        },
        || CLOCK.now(),
    );

    #[test]
    fn late_result_serves_one_caller_and_expires() {
        static GATE: Mutex<()> = Mutex::new(());
        static SECONDS: AtomicU8 = AtomicU8::new(0);
        // A lookup takes 5 s, and its address shows when it began.
        static SLOW: Lookups = Lookups::new(
            |_| {
                drop(GATE.lock());
                Ok(vec![SocketAddr::from(([10, 0, 0, SECONDS.fetch_add(5, SeqCst)], 0))])
            },
            || Monotonic(u64::from(SECONDS.load(SeqCst)) * 1_000_000_000),
        );
        let runtime = Builder::new_current_thread().build().unwrap();
        let find = || runtime.block_on(SLOW.find("host", 1)).unwrap()[0].to_string();
        let abandon = || {
            let gate = GATE.lock().unwrap();
            drop((runtime.block_on(SLOW.start_or_join("host")), gate));
            poll::until("the result arrives", || SLOW.hosts()["host"].late);
        };
        abandon();
        assert_eq!([find(), find(), find()], ["10.0.0.0:1", "10.0.0.5:1", "10.0.0.10:1"]);
        abandon();
        SECONDS.fetch_add(15, SeqCst);
        assert_eq!(find(), "10.0.0.35:1");
    }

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
    fn result_and_panic_of_a_lookup_both_wake_all_waiting_callers() {
        static GATE: Mutex<()> = Mutex::new(());
        static GATED: Lookups = Lookups::new(
            |host| {
                drop(GATE.lock());
                assert_eq!(host, "known");
                Ok(vec![SocketAddr::from(([10, 0, 0, 1], 0))])
            },
            || CLOCK.now(),
        );

        let runtime = Builder::new_current_thread().enable_time().build().unwrap();
        for host in ["known", "panics"] {
            let gate = GATE.lock().unwrap();
            let callers = [1, 2].map(|port| runtime.spawn(GATED.find(host, port)));
            runtime.block_on(poll::until_async("both callers wait", async || {
                GATED.hosts().get(host).is_some_and(|lookup| lookup.result.receiver_count() == 2)
            }));

            drop(gate);
            for caller in callers {
                let found = runtime.block_on(async { timeout(poll::DEADLINE, caller).await });
                assert_eq!(found.unwrap().unwrap().is_ok(), host == "known");
            }
        }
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
        poll::until("no lookup is left", || TEST_LOOKUPS.hosts().is_empty());
    }
}
