//! A deterministic simulator: clusters of one to seven members and their clients, on one thread, in
//! virtual time, driven by a seed.
//!
//! Members are real [`node`] instances whose threads are stepped in random order
//! ([`node::stepped`]). They use the disks and clocks of [`simenv`] and an in-memory network.
//! [`run`] injects faults for a while, stops them, and requires the cluster to converge. Oracles
//! check invariants throughout, and [`checker`] checks what clients observed. [`Recording`] records
//! one member's disk operations, to restart it from every state that a power cut could leave.
//!
//! Invariant: a seed always produces the same trace.

mod audit_logs;
#[cfg(test)]
mod backup_test;
mod backups;
mod blocking;
mod clients;
#[cfg(test)]
mod commit_test;
mod compaction;
mod corruption;
mod delivery;
mod disaster;
mod disks;
mod divergence;
mod env_vars;
mod events;
mod executor;
mod failover;
mod faults;
mod forced_cluster;
#[cfg(feature = "planted-bugs")]
mod hunt;
mod images;
mod joining;
mod kernel;
mod leaders;
mod load;
mod machine;
mod majority;
mod members;
mod memory;
mod minimize;
mod nemesis;
mod network;
mod old_copies;
mod oracle;
mod overwritten;
mod page;
mod past;
mod persisted;
mod plan;
mod print;
mod priorities;
mod quotas;
mod reads;
mod record;
#[cfg(test)]
mod recovery_test;
mod remark;
mod renewals;
mod restarts;
mod rollback;
mod run;
mod scenario;
mod servers;
mod settings;
mod shared_faults;
mod shortage;
mod side_cluster;
mod sim;
#[cfg(test)]
mod slow_follower_test;
mod stalled_watcher;
mod starts;
mod summary;
mod tasks;
#[cfg(test)]
mod testing;
mod trace;
mod txn_shapes;
mod versions;
mod watch_caches;
mod wipes;

pub use clients::ClientMix;
pub use corruption::{Corruption, CorruptionOutcome, DiskFixture, FileKind};
pub use env_vars::{count, number};
pub use faults::{FaultCounts, FaultEvent, FaultKind, Faults};
#[cfg(feature = "planted-bugs")]
pub use hunt::{Hunt, hunt};
pub use images::{Images, Recording, Workload};
pub use memory::{PEAK_MEMORY_MAX, bounded};
pub use minimize::{Minimized, kind_of, minimize};
pub use network::TrafficCounts;
pub use oracle::Compared;
pub use page::page;
pub use plan::{Flags, Past, Plan};
pub use print::print_line;
pub use remark::remark;
pub use run::{Counts, Outcome, run, run_with};
pub use scenario::Scenario;
pub use sim::ExitCounts;
pub use starts::{Selection, Tried, try_starts};
pub use summary::Summary;
pub use trace::Lines;
