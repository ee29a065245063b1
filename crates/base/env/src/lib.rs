//! Interfaces to the environment: files, time, randomness and concurrent tasks.
//!
//! This is the only crate that accesses them directly. The higher layers use [`Disk`], [`Clock`],
//! [`Rng`] and [`Tasks`], so that the simulator can substitute its own implementations. Blocking
//! work that runs as a job uses only [`Disk`].
//!
//! Invariant: no call here retries a failed sync; a sync error is fatal for its file.

mod clock;
pub mod coverage;
mod disk;
pub mod fail;
mod no_wait;
pub mod os;
mod path_error;
pub mod planted;
mod real_disk;
mod rng;
pub mod stdio;
mod sync_step;
mod tasks;

pub use clock::{Clock, Monotonic, RealClock, WallTime};
pub use disk::{DirEntry, Disk, File, Inode, Lock, Metadata, OpenMode, Volume};
pub use no_wait::{assert_may_wait, forbid_waits};
pub use path_error::{PathContext, PathError};
pub use real_disk::RealDisk;
pub use rng::{RealRng, Rng, SeededRng};
pub use sync_step::SyncStep;
pub use tasks::{Elapsed, Task, Tasks, Timeout, Work, timeout};
