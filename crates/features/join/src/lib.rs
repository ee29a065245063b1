//! The parts of `--join` and `--restore-from-backup` that need more than `startup`, whose module
//! `empty_start` takes the decisions.
//!
//! [`Restorer`] judges the backup and stages its restore, and [`promote`] makes the running learner
//! a voter. All their I/O goes through traits, so the simulator runs this crate unchanged.

mod backup;
mod promote;
mod restorer;

pub use self::backup::{Backup, BackupSource, Built};
pub use self::promote::promote;
pub use self::restorer::Restorer;
