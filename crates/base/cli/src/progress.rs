//! A progress bar on standard error. Nothing is written unless that is a terminal.

use std::io::{IsTerminal, Write};

/// The number of cells in the bar.
const WIDTH: usize = 40;

/// A progress bar. Dropping it erases it.
#[derive(Debug)]
pub struct Progress {
    total: u64,
    is_terminal: bool,
    /// The line on the screen; empty before the first update.
    shown: String,
}

impl Progress {
    /// A bar for `total` steps. It appears at the first [`set`](Self::set).
    pub fn new(total: u64) -> Self {
        Self { total, is_terminal: std::io::stderr().is_terminal(), shown: String::new() }
    }

    /// Shows that `done` steps are complete. The caller limits the rate of updates.
    pub fn set(&mut self, done: u64) {
        let line = render(done.min(self.total), self.total);
        if self.is_terminal && line != self.shown {
            draw(&format!("\r{line}"));
            self.shown = line;
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if !self.shown.is_empty() {
            draw(&format!("\r{}\r", " ".repeat(self.shown.len())));
        }
    }
}

fn render(done: u64, total: u64) -> String {
    let bar = "=".repeat((done as f64 / total.max(1) as f64 * WIDTH as f64) as usize);
    format!("[{bar:<WIDTH$}] {done} / {total}")
}

fn draw(text: &str) {
    // The work goes on if the terminal is gone.
    let _ = env::stdio::Stderr.write_all(text.as_bytes());
}
