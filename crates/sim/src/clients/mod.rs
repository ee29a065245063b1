//! Clients: what they ask for follows from the seed.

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

/// The longest value.
const VALUE_BYTES_MAX: u64 = 300;

/// Those that may do only what the administrator lets them.
const GUESTS: u32 = 2;

/// How many clients there are of each kind, and how busy they are.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Crowd {
    /// Those that read and write keys.
    pub writers: u32,
    /// How many keys these share.
    pub keys: u64,
    /// Those that live with leases.
    pub lenders: u32,
    /// Those that do what an API server of Kubernetes does.
    pub kubernetes: u32,
    /// Those that watch, beside the one that sees all.
    pub watchers: u32,
    /// Those that compact in rounds, as API servers do.
    pub compactors: u32,
    /// Whether there is one that compacts at any revision, beside them.
    pub compacts_anywhere: bool,
    /// Whether there is one that changes users and roles, and turns authentication on and off; with
    /// guests, who may do only what it lets them.
    pub administrator: bool,
    /// The pause of a writer between two calls, at most.
    pub pause: Duration,
    /// Between two compactions.
    pub compaction: Duration,
}

/// Lets all clients begin.
pub fn begin(sim: &mut Sim, record: &Arc<Record>, crowd: Crowd) {
    let mut rng = sim.kernel.rng();
    let mut number = 0;
    let mut session = |rng: &mut SeededRng| {
        number += 1;
        let own = SeededRng::new(rng.next_u64());
        Session::new(Arc::clone(record), number, own)
    };
    // A leader whose clock goes faster ends leases sooner, which is left out where there are lenders.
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

/// Lets a client watch something somewhere.
fn watch(sim: &mut Sim, session: Session, rng: &mut SeededRng) {
    let members = sim.machines.len() as u64;
    let place = match rng.below(3) {
        0 => Place::Any,
        _ => Place::Member(rng.below(members) as usize),
    };
    let request = watcher::something(rng);
    sim.spawn(Box::pin(watcher::run(session, place, request)));
}

/// Runs a client, and counts it for as long as it runs.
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
