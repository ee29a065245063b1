//! Simulated clients, whose requests are determined by the seed.

mod administrator;
mod alarm;
mod compactor;
mod kubernetes;
mod lender;
pub(crate) mod login;
mod needs;
mod offers;
mod operator;
mod rights;
mod send;
mod session;
mod stream;
mod tally;
mod watcher;
mod writer;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use checker::Calls;
use env::{Rng as _, SeededRng};

use crate::clients::offers::Offers;
use crate::clients::session::Session;
use crate::record::Record;
use crate::sim::Sim;

pub use alarm::Disarmings;
pub use tally::Tally;
pub use watcher::Place;
pub use writer::{Probe, Writer};

/// Maximum value length.
const VALUE_BYTES_MAX: u64 = 300;

/// The number of guest clients, which have only the permissions that the administrator grants.
const GUESTS: u32 = 2;

/// The number of clients of each kind, and their request rates.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Crowd {
    /// Clients that read and write keys.
    pub writers: u32,
    /// The number of keys that the writers share.
    pub keys: u64,
    /// Clients that grant, renew and revoke leases.
    pub lenders: u32,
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
    /// Maximum pause of a writer between two calls.
    pub pause: Duration,
    /// The mean pause between two compactions.
    pub compaction: Duration,
}

/// Starts all clients.
pub fn begin(sim: &mut Sim, record: &Arc<Record>, crowd: Crowd) {
    let mut rng = sim.kernel.rng();
    let mut number = 0;
    let mut session = |rng: &mut SeededRng| {
        number += 1;
        let own = SeededRng::new(rng.next_u64());
        Session::new(Arc::clone(record), number, own)
    };
    // A leader with a fast clock expires leases early, and drift is disabled only in plans with
    // lease clients.
    let has_leases = crowd.lenders > 0;
    for _ in 0..crowd.writers {
        let session = session(&mut rng);
        run(sim, record, write(session, crowd, has_leases));
    }
    for _ in 0..crowd.lenders {
        let session = session(&mut rng);
        run(sim, record, lender::run(session));
    }
    for _ in 0..crowd.kubernetes {
        let session = session(&mut rng);
        run(sim, record, kubernetes::run(session));
    }
    if crowd.administrator {
        let administrator = session(&mut rng);
        run(sim, record, administrator::run(administrator));
        for _ in 0..GUESTS {
            let session = session(&mut rng).for_user(login::GUEST);
            run(sim, record, write(session, crowd, false));
        }
    }
    if crowd.administrator && has_leases {
        let offers = Offers::default();
        run(sim, record, offers.clone().make(session(&mut rng)));
        for _ in 0..GUESTS {
            let session = session(&mut rng).for_user(login::GUEST);
            run(sim, record, offers.clone().take(session));
        }
    }
    for _ in 0..crowd.compactors {
        let session = session(&mut rng).for_user(login::ROOT);
        run(sim, record, compactor::in_rounds(session, crowd.compaction));
    }
    if crowd.compacts_anywhere {
        let session = session(&mut rng).for_user(login::ROOT);
        run(sim, record, compactor::anywhere(session, crowd.compaction));
    }
    sim.spawn(Box::pin(watcher::run(session(&mut rng), Place::Any, watcher::everything())));
    for _ in 0..crowd.watchers {
        let session = session(&mut rng);
        watch(sim, session, &mut rng);
    }
    if crowd.administrator {
        let session = session(&mut rng).for_user(login::GUEST);
        watch(sim, session, &mut rng);
    }
    let operator = session(&mut rng).for_user(login::ROOT);
    run(sim, record, operator::run(operator));
}

/// Starts a watcher with a random request and target.
fn watch(sim: &mut Sim, session: Session, rng: &mut SeededRng) {
    let members = sim.machines.len() as u64;
    let place = match rng.below(3) {
        0 => Place::Any,
        _ => Place::Member(rng.below(members) as usize),
    };
    let request = watcher::something(rng);
    sim.spawn(Box::pin(watcher::run(session, place, request)));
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

async fn write(mut session: Session, crowd: Crowd, has_leases: bool) {
    let Crowd { keys, pause, .. } = crowd;
    let mut calls = Calls::new(session.client, keys, VALUE_BYTES_MAX).reading_past_in_txns();
    if has_leases {
        calls = calls.with_leases();
    }
    while !session.record.has_ended() {
        let call = calls.next(&mut session.rng);
        let Some(outcome) = session.call(call).await else { return };
        calls.observe(&outcome);
        session.pause(pause).await;
        if session.rng.below(50) == 0 {
            session.wander();
        }
    }
}
