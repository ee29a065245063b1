//! Clients that write and read keys.

use crate::session::Session;
use checker::Calls;
use env::Rng as _;
use std::time::Duration;

/// On average, a client switches members after this many calls.
const CALLS_PER_MEMBER: u64 = 100;

/// Sends calls until the workload stops.
pub async fn run(mut session: Session, mut calls: Calls, pause: Duration) {
    loop {
        let call = calls.next(&mut session.rng);
        let Some(outcome) = session.call(call).await else { return };
        calls.observe(&outcome);
        if session.rng.below(CALLS_PER_MEMBER) == 0 {
            session.pick_random_member();
        }
        if !pause.is_zero() {
            let shared = session.shared.clone();
            shared.pause(pause).await;
        }
    }
}
