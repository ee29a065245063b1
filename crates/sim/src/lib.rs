//! A deterministic simulator: clusters of one to seven members and their clients, on one thread, in
//! virtual time, driven by a seed.
//!
//! Members are real [`node`] instances whose threads are stepped in random order
//! ([`node::by_hand`]). They use the disks and clocks of [`simenv`] and an in-memory network.
//! [`run`] injects faults for a while, stops them, and requires the cluster to converge. Oracles
//! check invariants throughout, and [`checker`] checks what clients observed. [`Recording`] records
//! one member's disk operations, to restart it from every state that a power cut could leave.
//!
//! For tests only.
//!
//! Invariant: a seed always produces the same trace.

mod clients;
mod delivery;
mod disks;
mod executor;
mod faults;
#[cfg(feature = "planted-bugs")]
mod hunt;
mod images;
mod injuries;
mod kernel;
mod leaders;
mod leftovers;
mod levels;
mod machine;
mod majority;
mod members;
mod memory;
mod minimize;
mod network;
mod oracle;
mod page;
mod part;
mod plan;
mod promises;
mod record;
mod remark;
mod run;
mod say;
mod servers;
mod sim;
mod streams;
mod strike;
mod sum;
mod tasks;
mod trace;
mod variable;

pub use clients::Crowd;
pub use faults::{Faults, Kind, Strike, Struck};
#[cfg(feature = "planted-bugs")]
pub use hunt::{Hunt, hunt};
pub use images::{Images, Life, Story};
pub use injuries::{Course, Organ, Ward, Wound};
pub use memory::{HELD_MAX, bounded};
pub use minimize::{Minimized, kind_of, minimize};
pub use network::Fates;
pub use oracle::Compared;
pub use page::page;
pub use part::Part;
pub use plan::{Flags, Plan};
pub use remark::remark;
pub use run::{Counts, Outcome, run, run_with};
pub use say::say;
pub use sim::Ends;
pub use sum::Sum;
pub use trace::Lines;
pub use variable::{count, number};
