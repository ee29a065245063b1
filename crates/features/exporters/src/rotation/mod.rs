//! `--enable-log-rotation`: a log file that is renamed to a backup when it is full, with the rules
//! and the file names of Go's lumberjack.
//!
//! Invariants: a line is never split between files; no backup is overwritten; if the file cannot be
//! rotated, it keeps growing. Backups are compressed and removed on a thread of their own.

mod backups;

use std::fs::{self, DirBuilder, File, Metadata, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, fchown};
use std::path::Path;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};

use jobs::Job;
use telemetry::Rotation;

use crate::log_jobs::{CLEANUP_JOB, log_jobs};

pub(crate) use backups::Backups;

/// A log file that rotates itself. Each `write` is one line.
pub struct RotatingFile {
    file: File,
    /// The size of `file`.
    bytes: u64,
    backups: Backups,
    /// Wakes the cleanup thread, which exits when this is dropped.
    cleanup: SyncSender<()>,
    /// The last rotation failed, and that was reported.
    is_failing: bool,
}

/// Cleans up now, and after each rotation.
fn run_cleanups(backups: &Backups, wakeups: Receiver<()>, job: &Job) {
    for () in std::iter::once(()).chain(wakeups) {
        if let Err(panic) = job.attempt_blocking(|| backups.clean_up()) {
            std::thread::sleep(panic.pause);
        }
    }
}

impl RotatingFile {
    /// Opens the file for appending, and creates it and its directory if necessary.
    ///
    /// # Errors
    /// If the file cannot be opened.
    pub fn open(path: &Path, settings: Rotation) -> io::Result<Self> {
        let file = open_to_append(path)?;
        let backups = Backups::new(path, settings);
        let (cleanup, wakeups) = sync_channel(1);
        let cleaned = backups.clone();
        let job = log_jobs().get(CLEANUP_JOB);
        std::thread::Builder::new()
            .name("log-cleanup".to_owned())
            .spawn(move || run_cleanups(&cleaned, wakeups, &job))?;
        Ok(Self { bytes: file.metadata()?.len(), file, backups, cleanup, is_failing: false })
    }

    /// Appends all of `lines` or, if the disk is full, nothing. A file that was removed or renamed
    /// is created again.
    pub(crate) fn append_whole(&mut self, lines: &[u8]) -> io::Result<()> {
        let named = fs::metadata(&self.backups.log);
        let is_still_named = match (self.metadata()?, named) {
            (Some(open), Ok(named)) => open.ino() == named.ino(),
            _ => false,
        };
        if !is_still_named {
            self.file = open_to_append(&self.backups.log)?;
        }

        self.bytes = self.file.metadata()?.len();
        self.make_room(lines.len());
        let written = self.file.write_all(lines);
        if written.is_err() {
            // Removes the part that was written.
            let _ = self.file.set_len(self.bytes);
        }
        written
    }

    /// `None` if the file was renamed or removed on a Windows drive, where `fstat` then fails.
    fn metadata(&self) -> io::Result<Option<Metadata>> {
        match self.file.metadata() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            result => result.map(Some),
        }
    }

    fn make_room(&mut self, bytes: usize) {
        if self.bytes > 0 && self.bytes + bytes as u64 > self.backups.settings.bytes_max {
            let rotated = self.rotate();
            if !self.is_failing
                && let Err(error) = &rotated
            {
                // This runs inside the logger, which cannot be reentered.
                let path = self.backups.log.display();
                let _ = writeln!(env::stdio::Stderr, "failed to rotate log file {path}: {error}");
            }
            self.is_failing = rotated.is_err();
        }
    }

    fn rotate(&mut self) -> io::Result<()> {
        let old = self.metadata()?;
        // A device or a pipe, such as `/dev/stdout`, must keep its name.
        if old.as_ref().is_none_or(Metadata::is_file) {
            match fs::rename(&self.backups.log, self.backups.next_path()) {
                // An operator has removed the file, or the last rotation failed after this step.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                renamed => renamed?,
            }

            self.file = open_to_append(&self.backups.log)?;
            if let Some(old) = &old {
                copy_access(old, &self.file);
            }

            // If the channel is full, a cleanup is already pending.
            let _ = self.cleanup.try_send(());
        }
        self.bytes = 0;
        Ok(())
    }
}

impl Write for RotatingFile {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.make_room(line.len());
        self.file.write_all(line)?;
        self.bytes += line.len() as u64;
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn open_to_append(path: &Path) -> io::Result<File> {
    if let Some(folder) = path.parent() {
        DirBuilder::new().recursive(true).mode(0o755).create(folder)?;
    }
    OpenOptions::new().append(true).create(true).mode(0o600).open(path)
}

/// Gives `file` the owner and the mode of its predecessor, as far as the process is allowed to.
fn copy_access(old: &Metadata, file: &File) {
    let _ = fchown(file, Some(old.uid()), Some(old.gid()));
    let _ = file.set_permissions(old.permissions());
}

#[cfg(test)]
#[path = "rotation_test.rs"]
mod tests;
