//! A simulator: clusters of one to seven members with their clients, on one thread, in virtual time,
//! all by a seed.
//!
//! Members are those of [`node`], each turn of each of their cores taken when chance says so
//! ([`node::stepped`]), on disks and clocks of [`simenv`] and with a network of values between them.
//! [`run`] lets things go wrong for a while, heals all, and demands that everything comes to rest;
//! meanwhile the oracles look on, and [`checker`] judges what clients saw. [`Life`] records what one
//! member does to its disk, to start it from whatever a power cut could have left.
//!
//! For tests only.
//!
//! Invariant: a seed gives the same trace each time.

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
