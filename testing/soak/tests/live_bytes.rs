//! A member's live bytes stop growing under equal batches of cycles, each of which removes what it
//! creates. A count after teardown would miss a map that keeps an entry for each cycle.
//!
//! The tables of `activity` are bounded, but fill at a pace that depends on the machine. All cycles
//! therefore share their rows: clients use a Unix socket, and names differ only after 96 bytes.
//!
//! The allocator counts the whole process, so this program has only one test.
#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

use std::alloc::System;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use harness::poll::DEADLINE;
use harness::{Folder, Port};
use oxetcd::messages::PermissionType;
use oxetcd::{Client, Options, Server, StreamExt};
use stats_alloc::{INSTRUMENTED_SYSTEM, StatsAlloc};

#[global_allocator]
static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

/// The batches at the end of a phase whose readings count.
const READINGS: usize = 4;
/// Gives the rings of recent batches and digests their final capacity.
const WARM_UP_WRITES: usize = 4200;
/// A member keeps a prefix for up to ten seconds after a put, to report its rate. Without this
/// pause, a reading would depend on how many cycles fit into those seconds.
const RATE_EXPIRY: Duration = Duration::from_secs(11);

fn live_bytes() -> usize {
    let stats = ALLOCATOR.stats();
    stats.bytes_allocated - stats.bytes_deallocated
}

async fn log_in(server: &Server, user: &str) -> Client {
    let options =
        Options { dial_timeout: DEADLINE, keepalive_timeout: DEADLINE, ..Options::default() };
    let connect = Client::connect(server.client_urls()).options(options).user(user, "password");
    connect.await.unwrap().with_timeout(DEADLINE)
}

/// A key that no earlier cycle has used, under a quota of its own.
fn new_key() -> String {
    static NEXT: AtomicUsize = AtomicUsize::new(0);
    format!("/{:0100}/key", NEXT.fetch_add(1, Ordering::Relaxed))
}

async fn watch_cycle(root: &Client) {
    drop(root.watch(new_key().as_str()).await.unwrap());
}

async fn key_cycle(root: &Client) {
    let key = new_key();
    let mut watch = root.watch(key.as_str()).await.unwrap();
    root.put(&key, "value").await.unwrap();
    watch.try_next().await.unwrap().unwrap();
    root.delete(key.as_str()).await.unwrap();
}

async fn lease_cycle(root: &Client) {
    let lease = root.lease_grant(3600).await.unwrap().id;
    root.put(new_key(), "value").lease(lease).await.unwrap();
    root.lease_keep_alive_once(lease).await.unwrap();
    root.lease_revoke(lease).await.unwrap();
}

/// Uses a new user, role, connection and token.
async fn user_cycle(server: &Server, root: &Client) {
    let key = new_key();
    let name = key.replace('/', "");
    root.user_add(&name, "password").await.unwrap();
    root.role_add(&name).await.unwrap();
    root.role_grant_permission(&name, key.as_str(), PermissionType::Read).await.unwrap();
    root.user_grant_role(&name, &name).await.unwrap();

    log_in(server, &name).await.get(key.as_str()).await.unwrap();
    root.user_delete(&name).await.unwrap();
    root.role_delete(&name).await.unwrap();
}

/// Adds and removes a learner that never starts.
async fn member_cycle(root: &Client) {
    let port = Port::take().unwrap();
    let added = root.member_add_learner([port.url()]).await.unwrap();
    root.member_remove(added.member.unwrap().id).await.unwrap();
}

async fn start(folder: &Folder) -> Server {
    let quotas = folder.path().join("quotas.yaml");
    std::fs::write(&quotas, "- {prefix: /*/, keys: 10, writes-per-second: 1000}").unwrap();
    let builder = Server::builder()
        .data_dir(folder.path().join("data"))
        .flag("unsafe-no-fsync", true)
        .flag("listen-client-urls", format!("unix://{}/socket", folder.path().display()))
        .flag("warning-unary-request-duration", "1h")
        .flag("bcrypt-cost", 4)
        .flag("snapshot-count", 20)
        .flag("snapshot-catchup-entries", 20)
        .flag("quota-file", quotas.display())
        .flag("audit-log", folder.path().join("audit.log").display());
    let server = Box::pin(builder.start()).await.unwrap();

    let client = server.client();
    for _ in 0..WARM_UP_WRITES {
        client.delete("missing").await.unwrap();
    }
    client.user_add("root", "password").await.unwrap();
    client.user_grant_role("root", "root").await.unwrap();
    client.auth_enable().await.unwrap();
    server
}

/// One kind of cycle.
struct Series {
    name: &'static str,
    cycles_per_batch: usize,
    /// The growth in each cycle that is tolerated.
    bytes_per_cycle: usize,
}

impl Series {
    /// Passes once a phase stays within the tolerance. Each phase is longer than all earlier ones
    /// together, so a leaking hash table must grow in it, while bounded noise counts less and less.
    async fn check(&self, root: &Client, cycle: impl AsyncFn()) {
        let mut before = self.run_phase(root, READINGS, &cycle).await;
        for batches in [8, 16, 32, 64] {
            let after = self.run_phase(root, batches, &cycle).await;
            let cycles = batches * self.cycles_per_batch;
            println!("{cycles} {}: from {before} to {after} bytes", self.name);
            if after <= before + cycles * self.bytes_per_cycle {
                return;
            }
            before = after;
        }
        panic!("the live bytes keep growing with {}", self.name);
    }

    /// Returns the lowest of the last readings, since background work adds to some of them.
    async fn run_phase(&self, root: &Client, batches: usize, cycle: &impl AsyncFn()) -> usize {
        let mut readings = [0; READINGS];
        for batch in 0..batches {
            if batch == batches - READINGS {
                tokio::time::sleep(RATE_EXPIRY).await;
            }
            for _ in 0..self.cycles_per_batch {
                Box::pin(cycle()).await;
            }
            let revision = root.put("last", "").await.unwrap().header.unwrap().revision;
            root.compact_physical(revision).await.unwrap();
            readings[batch % READINGS] = live_bytes();
        }
        readings.into_iter().min().unwrap()
    }
}

#[tokio::test]
#[ignore = "long run"]
async fn live_bytes_stop_growing() {
    let folder = Folder::new("live-bytes").unwrap();
    let server = start(&folder).await;
    let root = &log_in(&server, "root").await;

    let watches = Series { name: "watches", cycles_per_batch: 100, bytes_per_cycle: 8 };
    watches.check(root, async || watch_cycle(root).await).await;

    // The table of recent prefixes stops growing only once a phase outlasts `RATE_EXPIRY`.
    let keys = Series { name: "keys", cycles_per_batch: 1000, bytes_per_cycle: 32 };
    keys.check(root, async || key_cycle(root).await).await;

    let users = Series { name: "users", cycles_per_batch: 15, bytes_per_cycle: 64 };
    users.check(root, async || user_cycle(&server, root).await).await;

    // A member remembers the clients of its last 4,096 grants.
    let leases = Series { name: "leases", cycles_per_batch: 30, bytes_per_cycle: 160 };
    leases.check(root, async || lease_cycle(root).await).await;

    // A removed member leaves its ID, its metrics (of up to 2,048 peers) and events in the v2 store.
    let members = Series { name: "members", cycles_per_batch: 3, bytes_per_cycle: 8192 };
    members.check(root, async || member_cycle(root).await).await;
}
