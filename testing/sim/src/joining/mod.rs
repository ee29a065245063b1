//! Runs in which every member has `--join`, so that the real [`join::Joiner`] bootstraps, grows and
//! repairs a cluster under writes, crashes, partitions, duplicates and wiped disks.
//!
//! Besides the usual oracles, which notice a second cluster or a lost write, a run checks that:
//! - no member ID is used by two data directories;
//! - no member that has its data is removed;
//! - two wiped voters of three wait for ever;
//! - a cluster that kept a quorum gets all its voters back once the faults stop.

mod faults;
mod host;
mod process;
mod run;

use std::collections::BTreeMap;
use std::sync::atomic::AtomicBool;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crate::kernel::Kernel;

pub(crate) use process::Joining;
pub use run::{JoinOutcome, Wiped, run_joins};

/// The server's timeouts at the default election timeout.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(7);

/// The state that all joiners of a run share.
struct Shared {
    kernel: Kernel,
    has_faults: AtomicBool,
    counts: Mutex<BTreeMap<String, u64>>,
}

impl Shared {
    fn counts(&self) -> MutexGuard<'_, BTreeMap<String, u64>> {
        self.counts.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn count(&self, name: &str) {
        *self.counts().entry(name.to_owned()).or_default() += 1;
    }
}
