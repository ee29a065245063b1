//! Simulated clients, whose requests are determined by the seed.

mod access;
mod administrator;
mod alarm;
mod compactor;
mod guest_leases;
mod kubernetes;
mod lease_client;
pub(crate) mod login;
mod operator;
mod range_stream;
mod read_forms;
mod requirements;
mod send;
mod session;
mod shapes;
mod stream;
mod tally;
mod tenant;
mod watch_access;
mod watcher;
mod writer;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use checker::Calls;
use env::{Rng as _, SeededRng};
use service::ConnectionId;

use crate::clients::guest_leases::GuestLeases;
use crate::clients::read_forms::ReadTxns;
use crate::clients::session::Session;
use crate::record::Record;
use crate::sim::Sim;

pub use alarm::DisarmRequests;
pub use shapes::missing_shapes;
pub use tally::Tally;
pub use watcher::WatchTarget;
pub use writer::{Probe, Writer};

/// Maximum value length.
const VALUE_BYTES_MAX: u64 = 300;

/// The number of guest clients, which have only the permissions that the administrator grants.
const GUESTS: u32 = 2;

/// The number of clients of each kind, and their request rates.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ClientMix {
    /// Clients that read and write keys.
    pub writers: u32,
    /// The number of keys that the writers share.
    pub keys: u64,
    /// Clients that grant, renew and revoke leases.
    pub lease_clients: u32,
    /// Clients that behave like a Kubernetes API server.
    pub kubernetes: u32,
    /// Watchers, in addition to the one that watches all keys.
    pub watchers: u32,
    /// Clients that compact in rounds, as API servers do.
    pub compactors: u32,
    /// Whether an additional client compacts at random revisions.
    pub compacts_anywhere: bool,
    /// Whether a client changes users and roles and toggles authentication. Also enables the guest
    /// clients.
    pub administrator: bool,
    /// Whether reads also take the form of transactions and streams.
    pub varies_reads: bool,
    /// Maximum pause of a writer between two calls.
    pub pause: Duration,
    /// The mean pause between two compactions.
    pub compaction: Duration,
}

/// Starts all clients.
pub fn begin(sim: &mut Sim, record: &Arc<Record>, clients: ClientMix) {
    let mut rng = sim.kernel.rng();
    let mut number = 0;
    let mut session = |rng: &mut SeededRng| {
        number += 1;
        let own = SeededRng::new(rng.next_u64());
        let session = Session::new(Arc::clone(record), number, own);
        if clients.varies_reads { session.varying_handlers() } else { session }
    };
    // A leader with a fast clock expires leases early, and drift is disabled only in plans with
    // lease clients.
    let has_leases = clients.lease_clients > 0;
    for _ in 0..clients.writers {
        let session = session(&mut rng);
        run(sim, record, write(session, clients, has_leases));
    }
    for _ in 0..clients.lease_clients {
        let session = session(&mut rng);
        run(sim, record, lease_client::run(session));
    }
    for _ in 0..clients.kubernetes {
        let session = session(&mut rng);
        run(sim, record, kubernetes::run(session));
    }
    if clients.administrator {
        let administrator = session(&mut rng);
        run(sim, record, administrator::run(administrator));
        for _ in 0..GUESTS {
            let session = session(&mut rng).for_user(login::GUEST);
            run(sim, record, write(session, clients, false));
        }
    }
    if clients.administrator && has_leases {
        let guest_leases = GuestLeases::default();
        run(sim, record, guest_leases.clone().run_granter(session(&mut rng)));
        for _ in 0..GUESTS {
            let session = session(&mut rng).for_user(login::GUEST);
            run(sim, record, guest_leases.clone().run_guest(session));
        }
    }
    for _ in 0..clients.compactors {
        let session = session(&mut rng).for_user(login::ROOT);
        run(sim, record, compactor::in_rounds(session, clients.compaction));
    }
    if clients.compacts_anywhere {
        let session = session(&mut rng).for_user(login::ROOT);
        run(sim, record, compactor::anywhere(session, clients.compaction));
    }
    sim.spawn(Box::pin(watcher::run(
        session(&mut rng),
        WatchTarget::Any,
        watcher::everything(record.first_revision()),
    )));
    for _ in 0..clients.watchers {
        let session = session(&mut rng);
        watch(sim, session, &mut rng);
    }
    if clients.administrator {
        let session = session(&mut rng).for_user(login::GUEST);
        watch(sim, session, &mut rng);
    }
    let operator = session(&mut rng).for_user(login::ROOT);
    run(sim, record, operator::run(operator));
    run(sim, record, tenant::run(session(&mut rng)));
    if clients.administrator {
        let session = session(&mut rng).for_user(login::READER);
        watch(sim, session, &mut rng);
    }
}

/// Starts API servers with watch caches at every member, a writer of other keys and a compactor. All
/// share one connection to each member.
pub fn begin_watch_caches(sim: &mut Sim, record: &Arc<Record>, clients: ClientMix) {
    const PAUSE: Duration = Duration::from_millis(100);
    /// The cluster reaches this revision within a few seconds.
    const FUTURE_REVISION: i64 = 40;
    let (mut rng, mut number) = (sim.kernel.rng(), 0);
    let mut session = || {
        number += 1;
        Session::new(Arc::clone(record), number, SeededRng::new(rng.next_u64()))
            .on_connection(ConnectionId(0))
    };
    let writer = ClientMix { pause: PAUSE, varies_reads: false, ..clients };
    run(sim, record, write(session(), writer, false));
    run(sim, record, compactor::in_rounds(session(), 5 * PAUSE));
    let mut watches = vec![
        (WatchTarget::Any, watcher::everything(record.first_revision())),
        (WatchTarget::Any, kubernetes::cache_watch(0, false)),
        (WatchTarget::Any, kubernetes::cache_watch(FUTURE_REVISION, true)),
    ];
    for member in 0..sim.hosts().len() {
        run(sim, record, kubernetes::run(session()));
        run(sim, record, kubernetes::read_revisions(session()));
        watches.push((WatchTarget::Member(member), kubernetes::cache_watch(2, true)));
    }
    for (target, request) in watches {
        sim.spawn(Box::pin(watcher::run(session(), target, request)));
    }
    for member in 0..sim.hosts().len() {
        let session = session().on_connection(kubernetes::WATCH_ONLY);
        let request = kubernetes::cache_watch(2, true);
        sim.spawn(Box::pin(watcher::run(session, WatchTarget::Member(member), request)));
    }
}

/// Starts a client that sends every shape of transaction, and a watcher of all keys.
pub fn begin_shapes(sim: &mut Sim, record: &Arc<Record>) {
    let writer = Session::new(Arc::clone(record), 1, sim.kernel.rng());
    run(sim, record, shapes::run(writer.varying_handlers()));

    let session = Session::new(Arc::clone(record), 2, sim.kernel.rng());
    let request = watcher::everything(record.first_revision());
    sim.spawn(Box::pin(watcher::run(session, WatchTarget::Any, request)));
}

/// Starts a watcher with a random request and target.
fn watch(sim: &mut Sim, session: Session, rng: &mut SeededRng) {
    let members = sim.hosts().len() as u64;
    let watch_target = match rng.below(3) {
        0 => WatchTarget::Any,
        _ => WatchTarget::Member(rng.below(members) as usize),
    };
    let request = watcher::random_request(session.record.first_revision(), rng);
    sim.spawn(Box::pin(watcher::run(session, watch_target, request)));
}

/// Spawns a client, and counts it in `writing` while it runs.
fn run(sim: &mut Sim, record: &Arc<Record>, client: impl Future<Output = ()> + Send + 'static) {
    record.writing.fetch_add(1, Ordering::Relaxed);
    let record = Arc::clone(record);
    sim.spawn(Box::pin(async move {
        client.await;
        record.writing.fetch_sub(1, Ordering::Relaxed);
    }));
}

async fn write(mut session: Session, clients: ClientMix, has_leases: bool) {
    let ClientMix { keys, pause, .. } = clients;
    let mut calls = Calls::new(session.client, keys, VALUE_BYTES_MAX).reading_past_in_txns();
    if has_leases {
        calls = calls.with_leases();
    }
    let mut read_txns = ReadTxns::default();

    while !session.record.is_stopped() {
        let mut call = calls.next(&mut session.rng);
        if clients.varies_reads {
            call = read_txns.wrap(call);
        }
        let Some(outcome) = session.call(call).await else { return };
        calls.observe(&outcome);
        session.pause(pause).await;
        if session.rng.below(50) == 0 {
            session.pick_random_member();
        }
    }
}
