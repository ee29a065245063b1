//! A bounded queue and a thread for one log output, so that an output that stalls stops nothing.
//!
//! Invariants: lines keep their order. A line is dropped only if the queue is full and the output
//! has stalled. Dropped lines are counted, and reported once the output has caught up.

use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use jobs::Job;
use telemetry::{Level, Record, Sink};
use types::locked;

use crate::log_jobs::{OUTPUT_JOB, log_jobs};

/// The queue is full at this size, which its last line may exceed.
const QUEUE_BYTES: usize = 1 << 20;
/// Further room for errors.
const RESERVED_BYTES: usize = 256 << 10;
/// An output that has taken no line for this long has stalled.
const STALL_TIMEOUT: Duration = Duration::from_millis(100);
/// How long a caller waits for an idle output to take its line. A healthy log therefore has each
/// line before the caller's next action, even if the process is then killed.
const WRITE_TIMEOUT: Duration = Duration::from_millis(20);

/// A [`Sink`] that passes its lines to another. Clones share the queue.
#[derive(Clone)]
pub struct LogQueue(Arc<Shared>);

struct Shared {
    state: Mutex<State>,
    queued: Condvar,
    written: Condvar,
}

struct State {
    lines: VecDeque<Line>,
    /// Includes the line that is being written.
    bytes: usize,
    /// When the output last took a line, or was last idle.
    progress: Instant,
    dropped: u64,
}

struct Line {
    level: Level,
    caller: String,
    text: String,
}

impl LogQueue {
    /// Starts the thread that writes to `output`. It runs until the process exits.
    ///
    /// # Errors
    /// If the thread cannot be created.
    pub fn start(mut output: Box<dyn Sink>) -> io::Result<Self> {
        let state =
            State { lines: VecDeque::new(), bytes: 0, progress: Instant::now(), dropped: 0 };
        let queued = Condvar::new();
        let written = Condvar::new();
        let queue = Self(Arc::new(Shared { state: Mutex::new(state), queued, written }));

        let writer = queue.clone();
        let job = log_jobs().get(OUTPUT_JOB);
        std::thread::Builder::new().name("logger".to_owned()).spawn(move || {
            loop {
                writer.write_next(&mut *output, &job);
            }
        })?;
        Ok(queue)
    }

    /// Blocks until the queue is empty, for at most `timeout`.
    pub fn flush(&self, timeout: Duration) {
        // The result only returns the lock, which is released at once.
        drop(self.0.written.wait_timeout_while(self.lock(), timeout, |state| state.bytes > 0));
    }

    fn write_next(&self, output: &mut dyn Sink, job: &Job) {
        let state = self.0.queued.wait_while(self.lock(), |state| state.lines.is_empty());
        let next = state.unwrap_or_else(PoisonError::into_inner).lines.pop_front();
        let Some(Line { level, caller, text }) = next else { return };

        let record = Record { level, caller: &caller, line: &text };
        if let Err(panic) = job.attempt_blocking(|| output.write_record(record)) {
            // The line is lost, and the output counts as stalled meanwhile.
            std::thread::sleep(panic.pause);
        }

        let mut state = self.lock();
        state.bytes -= text.len();
        state.progress = Instant::now();
        let has_caught_up = state.bytes < QUEUE_BYTES / 2;
        let dropped = if has_caught_up { std::mem::take(&mut state.dropped) } else { 0 };
        // The report below is logged to this queue too, which takes the lock.
        drop(state);
        self.0.written.notify_all();

        if dropped > 0 {
            tracing::error!("dropped-lines" = dropped, "dropped lines while a log output stalled");
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        locked(&self.0.state)
    }
}

impl Sink for LogQueue {
    fn write_record(&mut self, Record { level, caller, line }: Record<'_>) {
        let limit = QUEUE_BYTES + if level >= Level::Error { RESERVED_BYTES } else { 0 };
        let mut state = self.lock();
        while state.bytes >= limit {
            let Some(rest) = STALL_TIMEOUT.checked_sub(state.progress.elapsed()) else {
                state.dropped += 1;
                return;
            };
            let waited = self.0.written.wait_timeout(state, rest);
            (state, _) = waited.unwrap_or_else(PoisonError::into_inner);
        }

        let is_idle = state.bytes == 0;
        state.bytes += line.len();
        state.lines.push_back(Line { level, caller: caller.to_owned(), text: line.to_owned() });
        if is_idle {
            state.progress = Instant::now();
            // `flush` takes the lock again.
            drop(state);
            self.0.queued.notify_one();
            self.flush(WRITE_TIMEOUT);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{SyncSender, sync_channel};

    use super::*;

    struct Levels(SyncSender<Level>);

    impl Sink for Levels {
        fn write_record(&mut self, record: Record<'_>) {
            self.0.send(record.level).unwrap();
        }
    }

    /// Panics at each warning.
    struct Fragile(Levels);

    impl Sink for Fragile {
        fn write_record(&mut self, record: Record<'_>) {
            assert_ne!(record.level, Level::Warn);
            self.0.write_record(record);
        }
    }

    #[test]
    fn output_that_panics_gets_the_later_lines() {
        let (sender, written) = sync_channel(1);
        let mut queue = LogQueue::start(Box::new(Fragile(Levels(sender)))).unwrap();
        for level in [Level::Warn, Level::Info] {
            queue.write_record(Record { level, caller: "", line: "text" });
        }
        assert_eq!(written.recv_timeout(harness::poll::DEADLINE), Ok(Level::Info));
        assert_eq!(log_jobs().get(OUTPUT_JOB).status().panics, 1);
    }

    #[test]
    fn line_wakes_the_idle_thread_and_its_write_wakes_a_waiting_flush() {
        let (sender, written) = sync_channel(0);
        let mut queue = LogQueue::start(Box::new(Levels(sender))).unwrap();

        for _ in 0..10 {
            queue.write_record(Record { level: Level::Info, caller: "", line: "text" });
            harness::poll::until("the thread has the line", || queue.lock().lines.is_empty());

            // The thread needs the lock to finish the line, and gets it only once this waits.
            let state = queue.lock();
            assert_eq!(written.recv(), Ok(Level::Info));
            let (state, wait) =
                queue.0.written.wait_timeout(state, harness::poll::DEADLINE).unwrap();
            assert!(!wait.timed_out());
            drop(state);
            queue.flush(harness::poll::DEADLINE);
        }
    }

    #[test]
    fn stalled_output_drops_and_counts_lines_but_has_room_for_errors() {
        use Level::{Error, Fatal, Info, Warn};
        let (sender, written) = sync_channel(0);
        let mut queue = LogQueue::start(Box::new(Levels(sender))).unwrap();
        let line = &"x".repeat(QUEUE_BYTES / 2);
        for level in [Info, Warn, Warn, Info, Fatal, Error] {
            queue.write_record(Record { level, caller: "", line });
        }
        assert_eq!(queue.lock().dropped, 3);
        assert_eq!(written.iter().take(3).collect::<Vec<_>>(), [Info, Warn, Fatal]);
        queue.flush(harness::poll::DEADLINE);
        assert_eq!(queue.lock().bytes, 0);
    }
}
