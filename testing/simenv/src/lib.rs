//! Simulated implementations of [`mod@env`]: a disk and clocks that tests control.
//!
//! [`SimDisk`] keeps its files in memory, logs every change with its time, and computes what a
//! power cut may leave of them ([`Crash`]). On request it injects errors, delays and operations
//! that silently have no effect. [`SimClock`] advances only when moved, and [`Clocks`] converts
//! between true time and the drifting time of a process.
//!
//! For tests only. Independent of any file format.
//!
//! Invariants: synced data is in every image of a later crash; the same calls produce the same
//! disk.

mod clock;
mod content;
mod crash;
mod disk;
mod drift;
mod fault;
mod file;
mod history;
mod lacks;
mod page_cache;
mod state;
mod tree;

pub use clock::SimClock;
pub use content::SECTOR;
pub use crash::Crash;
pub use disk::{Crashes, SimDisk};
pub use drift::Clocks;
pub use fault::{Counts, Fault, Latency, Operation};
