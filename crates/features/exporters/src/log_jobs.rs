//! The jobs of the log outputs. They belong to the process, and each member reports them.

use std::sync::{Arc, LazyLock};

use env::RealClock;
use jobs::{JobSpec, Jobs};

pub(crate) const OUTPUT_JOB: JobSpec = JobSpec::on_demand("log-output");
pub(crate) const CLEANUP_JOB: JobSpec = JobSpec::on_demand("log-cleanup");

/// The jobs that write the log and remove its old files, as far as they have been started.
#[must_use]
pub fn log_jobs() -> &'static Jobs {
    static JOBS: LazyLock<Jobs> = LazyLock::new(|| Jobs::new(Arc::new(RealClock::new())));
    &JOBS
}
