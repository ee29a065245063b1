//! Tests how long lookups are retried, and that names are resolved only when needed.

use std::sync::{Arc, Mutex};

use env::{Clock, RealRng, Rng, Task, Tasks, Work};
use membership::InitialCluster;
use peer_api::{Identity, Network, PeerRequest, Peers, ResolveFuture, ResponseFuture};
use simenv::{SimClock, SimDisk};

use super::*;

/// Tasks whose sleeps finish immediately and advance the clock.
struct InstantTasks(SimClock);

impl Tasks for InstantTasks {
    fn spawn(&self, _task: Task) {
        unreachable!("nothing goes on beside");
    }

    fn spawn_blocking(&self, _work: Work) {
        unreachable!("nothing blocks");
    }

    fn sleep(&self, duration: Duration) -> Task {
        let clock = self.0.clone();
        Box::pin(async move { clock.advance(duration) })
    }
}

/// A resolver that knows the host `one` from second `from` on, and records its lookups.
struct Resolver {
    clock: SimClock,
    from: u64,
    lookups: Mutex<Vec<String>>,
}

impl Network for Resolver {
    fn request(&self, _request: PeerRequest) -> ResponseFuture {
        unreachable!("no request is sent");
    }

    fn resolve(&self, host: &str) -> ResolveFuture {
        self.lookups.lock().unwrap().push(host.to_owned());
        let known = host != "one:1" || self.clock.now() >= Monotonic(self.from * 1_000_000_000);
        let result = known.then(|| host.replace("one", "10.0.0.1")).ok_or("no such host");
        Box::pin(std::future::ready(result.map_err(str::to_owned)))
    }

    fn enter(&self, _identity: &Identity) -> Arc<dyn Peers> {
        unreachable!("no transport is started");
    }
}

/// Verifies a new cluster's flags with a resolver that knows `one` from second `from` on. Returns
/// the result, the number of lookups of `one`, and the elapsed seconds.
async fn verify_with(
    from: u64,
    listed: &str,
    advertised: &str,
) -> (Result<(), String>, usize, u64) {
    let clock = SimClock::new();
    let lookups = Mutex::default();
    let network = Arc::new(Resolver { clock: clock.clone(), from, lookups });
    let env = Env {
        disk: Arc::new(SimDisk::new()),
        clock: Arc::new(clock.clone()),
        tasks: Arc::new(InstantTasks(clock.clone())),
        network: network.clone(),
        randomness: Arc::new(|| Box::new(RealRng) as Box<dyn Rng>),
    };
    let initial: InitialCluster = listed.parse().unwrap();
    let advertised = Url::parse_list(advertised).unwrap();
    let verify = |resolve: Resolve<'_>| initial.verify_bootstrap("a", &advertised, resolve);
    let result = with_names(&env, verify).await.map_err(|error| error.to_string());
    let lookups = network.lookups.lock().unwrap().iter().filter(|name| *name == "one:1").count();
    (result, lookups, clock.now().0 / 1_000_000_000)
}

#[tokio::test]
async fn failed_lookup_is_retried() {
    let late = verify_with(12, "a=http://one:1", "http://10.0.0.1:1").await;
    assert_eq!(late, (Ok(()), 13, 12));
}

#[tokio::test]
async fn unresolvable_name_fails_the_start_after_thirty_seconds() {
    let (result, lookups, at) = verify_with(31, "a=http://10.0.0.1:1", "http://one:1").await;
    assert_eq!(
        result.unwrap_err(),
        "--initial-cluster has a=http://10.0.0.1:1 but missing from \
         --initial-advertise-peer-urls=http://one:1 (failed to resolve \"http://one:1\" (no such host))"
    );
    assert_eq!((lookups, at), (30, 30));
}

#[tokio::test]
async fn identical_urls_are_not_resolved() {
    let equal =
        verify_with(u64::MAX / 1_000_000_000, "a=http://one:1,b=http://two:1", "http://one:1")
            .await;
    assert_eq!(equal, (Ok(()), 0, 0));
}
