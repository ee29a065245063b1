//! Checks that no member mistakes intact files for corrupt ones.
//!
//! Peers would repair such a member, so no other oracle would notice. Alone, or among Go etcd
//! members, it would fail to start.

use env::Monotonic;

use crate::sim::Sim;

/// Called when a member requests log entries or a database copy from a peer.
pub(crate) fn check_data_request(sim: &mut Sim, number: usize) {
    let machine = &sim.machines[number];
    let was_unreadable = machine.unreadable_until != Monotonic(0);
    if sim.oracles.corrupted != Some(number) && !was_unreadable && !sim.oracles.allows_forks {
        sim.oracles.report(format!("{} requests repair of intact files", machine.name()));
    }
}
