//! The server's side of the continuous backup, and of a member's first start after a restore.
//!
//! The automatic restore itself is part of a start, and is in `start/joining`.

pub mod continuous_backup;
pub mod restored_alarms;
pub mod unrestored;
