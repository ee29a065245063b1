//! A line on standard error that shows a long read at work. Nothing is written unless that is a
//! terminal.

use std::io::{IsTerminal as _, Write as _};
use std::pin::pin;
use std::time::Duration;

use cli::failure::Failure;
use cli::write_out;
use tokio::time::{Instant, timeout_at};

/// A read that finishes sooner shows nothing.
const INTERVAL: Duration = Duration::from_secs(1);

/// The progress of one read. Dropping it erases the line.
pub struct Progress {
    started: Instant,
    next_draw: Instant,
}

impl Default for Progress {
    fn default() -> Self {
        let started = Instant::now();
        Self { started, next_draw: started + INTERVAL }
    }
}

impl Progress {
    /// Awaits `work`, and meanwhile shows `text` with the time since the read began.
    pub async fn during<T>(&mut self, text: &str, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        loop {
            if Instant::now() >= self.next_draw {
                self.draw(&format!("{text} ({} s)", self.started.elapsed().as_secs()));
                self.next_draw = Instant::now() + INTERVAL;
            }
            if let Ok(result) = timeout_at(self.next_draw, &mut work).await {
                return result;
            }
        }
    }

    /// Writes to standard output, after erasing the line or a child's progress bar.
    ///
    /// # Errors
    /// If the write fails.
    pub fn write_out(&self, text: &str) -> Result<(), Failure> {
        if text.is_empty() {
            return Ok(());
        }
        self.draw("");
        write_out(text.as_bytes())
    }

    fn draw(&self, line: &str) {
        if self.started.elapsed() >= INTERVAL && std::io::stderr().is_terminal() {
            // The read goes on if the terminal is gone.
            let _ = write!(env::stdio::Stderr, "\r\x1b[K{line}");
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.draw("");
    }
}
