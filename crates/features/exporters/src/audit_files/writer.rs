//! The thread that takes the audit log's lines to their destination. It polls, so a request costs
//! no wake-up and no system call.
//!
//! Invariant: the `Lost` lines add up to the lost lines, once the destination works again.

use std::fs::{DirBuilder, File};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, FileExt};
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::time::Duration;

use audit::{LINE_BYTES_MAX, Log};
use jobs::Job;
use telemetry::Rotation;

use crate::RotatingFile;

const WRITE_INTERVAL: Duration = Duration::from_millis(50);
/// How long the line of a proposal waits for its entry, after its client has left or timed out.
const APPLY_TIMEOUT: Duration = Duration::from_secs(5);
const FLUSH_TIMEOUT: Duration = Duration::from_secs(3);
/// The most flush requests that can be queued. A further caller does not wait.
const FLUSHES_MAX: usize = 8;

/// Writes whole lines.
type Append = Box<dyn FnMut(&[u8]) -> io::Result<()> + Send>;
/// Fails while a file must not grow.
type CheckRoom = Box<dyn Fn(&Path) -> io::Result<()> + Send>;

/// The handle of the thread, which exits when this is dropped.
pub struct AuditWriter {
    /// The thread drops each sender that it receives after its next write.
    flushes: SyncSender<SyncSender<()>>,
}

impl AuditWriter {
    /// Starts to write to a file or, without one, to the standard output. A file's lines are lost
    /// while `check_room` fails.
    ///
    /// # Errors
    /// If the file cannot be opened.
    pub fn start(
        log: Arc<Log>,
        file: Option<&Path>,
        rotation: Rotation,
        check_room: CheckRoom,
        job: Job,
    ) -> io::Result<Self> {
        let append: Append = match file {
            None => Box::new(|lines| env::stdio::Stdout.write_all(lines)),
            Some(path) => {
                if let Some(dir) = path.parent() {
                    // It may be the data directory of a first start.
                    DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
                }
                let mut file = RotatingFile::open(path, rotation)?;
                if path.is_file() && last_byte(path).is_some_and(|byte| byte != b'\n') {
                    // A crash has cut the last line. A full disk must not stop the start.
                    let _ = file.append_whole(b"\n");
                }
                let path = path.to_owned();
                Box::new(move |lines| check_room(&path).and_then(|()| file.append_whole(lines)))
            }
        };

        let (flushes, requests) = sync_channel(FLUSHES_MAX);
        let output =
            Output { log, append, lines: String::new(), written: 0, marked: 0, is_losing: false };
        std::thread::Builder::new()
            .name("audit".to_owned())
            .spawn(move || output.run(&requests, &job))?;
        Ok(Self { flushes })
    }

    /// Blocks until the queued lines are written, for at most 3 seconds.
    pub fn flush(&self) {
        // Nothing is sent: the wait ends when the thread drops `request`.
        let (request, done) = sync_channel(0);
        if self.flushes.try_send(request).is_ok() {
            let _ = done.recv_timeout(FLUSH_TIMEOUT);
        }
    }
}

fn last_byte(path: &Path) -> Option<u8> {
    let file = File::open(path).ok()?;
    let mut last = [0];
    file.read_exact_at(&mut last, file.metadata().ok()?.len().checked_sub(1)?).ok()?;
    Some(last[0])
}

struct Output {
    log: Arc<Log>,
    append: Append,
    /// The lines of the current round, and how many of their bytes are written or counted as lost.
    lines: String,
    written: usize,
    /// The lost lines that the written markers stand for.
    marked: u64,
    /// The last round had a loss to mark, which was logged.
    is_losing: bool,
}

impl Output {
    fn run(mut self, flushes: &Receiver<SyncSender<()>>, job: &Job) {
        loop {
            // A flush request lives until the end of the round. Dropping it wakes its caller.
            let flush = flushes.recv_timeout(WRITE_INTERVAL);
            match job.attempt_blocking(|| self.round()) {
                Ok(()) if self.is_losing => {}
                Ok(()) => job.succeeded(),
                Err(panic) => {
                    self.lose(&self.lines.as_bytes()[self.written..], "the writer panicked");
                    self.written = self.lines.len();
                    std::thread::sleep(panic.pause);
                }
            }

            // The handle is gone, and this round has written the last lines.
            if matches!(flush, Err(RecvTimeoutError::Disconnected)) {
                return;
            }
        }
    }

    fn round(&mut self) {
        self.log.report_unapplied(APPLY_TIMEOUT);
        self.written = 0;
        self.log.take_lines(&mut self.lines);
        self.write();
        self.mark_loss();
    }

    /// Writes in pieces, so that no file exceeds its size.
    fn write(&mut self) {
        while self.written < self.lines.len() {
            let rest = &self.lines.as_bytes()[self.written..];
            let head = &rest[..rest.len().min(LINE_BYTES_MAX)];
            let end = head.iter().rposition(|byte| *byte == b'\n').map_or(rest.len(), |at| at + 1);
            if let Err(error) = (self.append)(&rest[..end]) {
                self.lose(&rest[..end], &error.to_string());
            }
            self.written += end;
        }
    }

    fn lose(&self, lines: &[u8], cause: &str) {
        let count = lines.iter().filter(|byte| **byte == b'\n').count();
        if count > 0 {
            self.log.lose(count as u64, cause);
        }
    }

    fn mark_loss(&mut self) {
        let report = self.log.report();
        let unmarked = report.lost_lines - self.marked;
        if unmarked > 0 {
            if !self.is_losing {
                tracing::warn!(error = report.loss_cause, "the audit log is losing lines");
            }
            let marker = self.log.loss_marker(unmarked, &report.loss_cause);
            if (self.append)(marker.as_bytes()).is_ok() {
                self.marked = report.lost_lines;
            }
        }
        self.is_losing = unmarked > 0;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use harness::{Folder, poll};
    use jobs::{JobSpec, Jobs};

    use super::*;

    #[test]
    fn lines_of_a_write_that_panics_are_marked_as_lost_and_later_ones_are_written() {
        let folder = Folder::new("audit-panic").unwrap();
        let file = folder.path().join("audit");
        let clock = Arc::new(env::RealClock::new());
        let log = Log::new(clock.clone(), "m1", &[]);
        let job = Jobs::new(clock).get(JobSpec::periodic("audit-log"));
        let rotation = Rotation {
            bytes_max: 1 << 20,
            age_max: None,
            backups_max: None,
            local_time: false,
            compress: false,
        };
        let has_panicked = AtomicBool::new(false);
        let check_room = Box::new(move |_: &Path| {
            assert!(has_panicked.swap(true, Ordering::Relaxed));
            Ok(())
        });
        let _writer =
            AuditWriter::start(Arc::clone(&log), Some(&file), rotation, check_room, job).unwrap();

        log.start(1);
        poll::until("the line counts as lost", || log.report().lost_lines == 1);

        log.stop();
        poll::until("the next line and the marker are written", || {
            let text = std::fs::read_to_string(&file).unwrap();
            text.contains("Stop") && text.contains("the writer panicked")
        });
    }
}
