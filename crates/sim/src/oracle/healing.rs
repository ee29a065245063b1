//! Nobody takes sound files for damaged.
//!
//! A member that does is healed by the others, and no other oracle hears of it. Alone, or among Go's
//! members, it would not start.

use env::Monotonic;

use crate::sim::Sim;

/// A member asks another for entries or for a copy of its database.
pub(crate) fn asks_for_data(sim: &mut Sim, number: usize) {
    let machine = &sim.machines[number];
    let was_unreadable = machine.unread_until != Monotonic(0);
    if sim.oracles.injured != Some(number) && !was_unreadable {
        sim.oracles.speak(format!("{} asks for data, and its files are sound", machine.name()));
    }
}
