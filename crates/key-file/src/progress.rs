//! Progress as lines on standard error. A bar would mix with the output, and be missing from logs.

use display::count;
use std::time::{Duration, Instant};

const INTERVAL: Duration = Duration::from_secs(5);

/// Counts the keys of one pass.
pub struct Progress {
    verb: &'static str,
    total: Option<u64>,
    pub done: u64,
    shown_at: Instant,
}

impl Progress {
    pub fn new(verb: &'static str, total: Option<u64>) -> Self {
        Self { verb, total, done: 0, shown_at: Instant::now() }
    }

    pub fn count_key(&mut self) {
        self.done += 1;
        if self.shown_at.elapsed() >= INTERVAL {
            let total = self.total.map(|total| format!(" of {}", count(total)));
            cli::errln!("{} {}{} keys...", self.verb, count(self.done), total.unwrap_or_default());
            self.shown_at = Instant::now();
        }
    }
}
