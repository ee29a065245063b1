//! Progress as lines on standard error. A bar would mix with the output, and be missing from logs.

use display::count;
use std::time::{Duration, Instant};

const INTERVAL: Duration = Duration::from_secs(5);

/// Counts the keys of one pass.
pub struct Progress {
    verb: &'static str,
    total: Option<u64>,
    /// The keys that were counted.
    pub done: u64,
    shown_at: Instant,
}

impl Progress {
    /// `verb` begins each line, as in "Wrote 5 of 9 keys".
    pub fn new(verb: &'static str, total: Option<u64>) -> Self {
        Self { verb, total, done: 0, shown_at: Instant::now() }
    }

    /// Counts one key, and prints a line if one is due.
    pub fn count_key(&mut self) {
        self.done += 1;
        if self.shown_at.elapsed() >= INTERVAL {
            let total = self.total.map(|total| format!(" of {}", count(total)));
            cli::errln!("{} {}{} keys...", self.verb, count(self.done), total.unwrap_or_default());
            self.shown_at = Instant::now();
        }
    }
}
