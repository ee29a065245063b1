//! The continuous backup of a run: every member has the real uploader (`process`), on one object
//! store (`store`). `restore` reads it back with the code of `etcdutl`, `directory` makes data
//! directories with that code, and `retention` checks each removal.

pub(crate) mod directory;
mod process;
pub(crate) mod restore;
mod retention;
mod store;

use std::time::Duration;

use env::{Rng as _, SeededRng};

pub(crate) use process::start;
pub(crate) use store::{Bucket, Client, inject_fault};

/// The members' `--backup-*` flags.
#[derive(Clone, Copy, Debug)]
#[allow(missing_docs, reason = "named after the flags")]
pub struct BackupFlags {
    pub log_interval: Duration,
    pub full_interval: Duration,
    pub retention: Duration,
}

impl BackupFlags {
    pub(crate) fn of(rng: &mut SeededRng) -> Self {
        let mut one_of = |seconds: [u64; 3]| Duration::from_secs(seconds[rng.below(3) as usize]);
        Self {
            log_interval: one_of([2, 3, 5]),
            full_interval: one_of([15, 30, 21_600]),
            retention: one_of([20, 45, 86_400]),
        }
    }
}
