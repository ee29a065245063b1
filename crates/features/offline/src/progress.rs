//! Long work: its progress bar, and its interruption by a signal.

use cli::failure::{Failure, INTERRUPTED};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use crate::error::Result;

/// Work that finishes sooner shows no bar.
const SHOW_AFTER: Duration = Duration::from_secs(1);

static IS_INTERRUPTED: LazyLock<Arc<AtomicBool>> = LazyLock::new(Arc::default);

/// Turns the first SIGINT or SIGTERM into an error of [`check_interrupt`], so that the command
/// removes its temporary files. A second signal ends the process at once.
pub fn catch_interrupts() -> Result<()> {
    Ok(cli::signals::catch_first(&IS_INTERRUPTED)?)
}

/// Fails if a signal was caught.
pub fn check_interrupt() -> Result<()> {
    if IS_INTERRUPTED.load(Ordering::Relaxed) {
        return Err(Failure::new(INTERRUPTED, "interrupted"));
    }
    Ok(())
}

/// A bar that shows the percentage done, if standard error is a terminal. Dropping it erases it.
pub struct Progress {
    /// `None` for work that runs beside other work with a bar.
    bar: Option<cli::ProgressBar>,
    total: u64,
    start: Instant,
    /// The percentage at the last update.
    percent: u64,
}

impl Progress {
    /// Starts work on about `total` bytes.
    pub fn new(total: u64) -> Self {
        let bar = Some(cli::progress_bar(100));
        Self { bar, total: total.max(1), start: Instant::now(), percent: 0 }
    }

    /// Shows nothing, and only checks for interruption.
    pub fn hidden() -> Self {
        Self { bar: None, ..Self::new(0) }
    }

    /// Reports that `done` bytes are processed. Fails if the command was interrupted.
    pub fn advance_to(&mut self, done: u64) -> Result<()> {
        let percent = done * 100 / self.total;
        if let Some(bar) = &self.bar
            && percent > self.percent
        {
            self.percent = percent;
            if self.start.elapsed() >= SHOW_AFTER {
                bar.set_position(percent.min(100));
            }
        }
        check_interrupt()
    }
}
