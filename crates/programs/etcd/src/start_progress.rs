//! Extends systemd's start timeout while a start makes progress, and sets the unit's status line.
//!
//! A restore, a repair, a snapshot from the leader and the loading of a large store can each outlast
//! the timeout, and would begin again after the kill. All of them show in the size of the member's
//! files or in the process's I/O, so none needs a hook. A member that only waits still times out.

use std::convert::Infallible;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::time::Duration;

use procfs_core::FromRead as _;
use procfs_core::process::Io;

use config::{Config, RestoreFromBackup};

use crate::notify;

const INTERVAL: Duration = Duration::from_secs(1);
/// How long a start may go on after its last progress: systemd's default timeout.
const EXTENSION: Duration = Duration::from_secs(90);
/// The I/O in one interval that counts as progress. A waiting member logs, and reads its TLS files.
const IO_BYTES_MIN: u64 = 1 << 20;
/// Deep enough for the files of a staged restore. It also bounds a cycle of links.
const DEPTH_MAX: u32 = 6;

/// Reports until it is dropped.
pub struct StartProgress {
    /// Never sends. Dropping it disconnects the channel, which stops the thread.
    _running: SyncSender<Infallible>,
}

impl StartProgress {
    /// `None` without a service manager.
    pub fn report(config: &Config) -> Option<Self> {
        let socket = notify::socket()?;
        let dirs = [config.data_dir.clone(), config.wal_path()];
        // An automatic restore first waits until the backup has been quiet for two intervals.
        let waits = if config.restore_from_backup == RestoreFromBackup::Auto { 2 } else { 0 };
        let extension = EXTENSION + config.backup_log_interval * waits;

        let (running, finished) = sync_channel(0);
        // The readiness notification logs a socket that does not work.
        let send = move |message: &str| drop(notify::send(&socket, message));
        let thread = std::thread::Builder::new().name("start-progress".to_owned());
        let spawned = thread.spawn(move || run(&dirs, extension, &finished, send));
        spawned.ok().map(|_| Self { _running: running })
    }
}

fn run(
    dirs: &[PathBuf; 2],
    extension: Duration,
    finished: &Receiver<Infallible>,
    send: impl Fn(&str),
) {
    let mut last = Sample::default();
    let mut has_status = false;
    while finished.recv_timeout(INTERVAL) == Err(RecvTimeoutError::Timeout) {
        let sample = Sample::take(dirs);
        send(&sample.message(last, extension));
        last = sample;
        has_status = true;
    }
    // An empty status clears the line.
    if has_status {
        send("STATUS=");
    }
}

#[derive(Clone, Copy, Default)]
struct Sample {
    data_bytes: u64,
    wal_bytes: u64,
    /// What the process has read and written; 0 if unknown.
    io_bytes: u64,
}

impl Sample {
    fn take([data, wal]: &[PathBuf; 2]) -> Self {
        // A file directly in the data directory may be a log.
        let folders = entries(data).filter(|path| path.is_dir());
        let io = env::os::read_kernel_file("/proc/self/io").unwrap_or_default();
        Self {
            data_bytes: folders.map(|path| size(&path, DEPTH_MAX)).sum(),
            wal_bytes: size(wal, DEPTH_MAX),
            io_bytes: Io::from_read(io.as_bytes()).map_or(0, |io| io.rchar + io.wchar),
        }
    }

    fn message(self, last: Self, extension: Duration) -> String {
        let is_resized = (self.data_bytes, self.wal_bytes) != (last.data_bytes, last.wal_bytes);
        if !is_resized && self.io_bytes.saturating_sub(last.io_bytes) < IO_BYTES_MIN {
            return "STATUS=Starting: waiting; the log says for what".to_owned();
        }
        let size = cli::human_size(self.data_bytes.cast_signed());
        let micros = extension.as_micros();
        format!(
            "STATUS=Starting: loading or restoring data, {size} on disk\nEXTEND_TIMEOUT_USEC={micros}"
        )
    }
}

fn entries(dir: &Path) -> impl Iterator<Item = PathBuf> {
    std::fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path())
}

fn size(path: &Path, depth: u32) -> u64 {
    match path.metadata() {
        Ok(it) if it.is_dir() && depth > 0 => entries(path).map(|it| size(&it, depth - 1)).sum(),
        found => found.map_or(0, |it| it.len()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_download_and_a_scan_are_progress_and_a_log_is_not() {
        let folder = harness::Folder::new("start-progress").unwrap();
        let dirs = [folder.path().to_owned(), folder.path().join("member/wal")];
        std::fs::create_dir_all(dirs[0].join("staged/member/snap")).unwrap();
        let sample = |io_bytes| Sample { io_bytes, ..Sample::take(&dirs) };
        let first = sample(0);
        let extends =
            |io_bytes| sample(io_bytes).message(first, EXTENSION).contains("EXTEND_TIMEOUT_USEC");
        std::fs::write(dirs[0].join("etcd.log"), "waiting").unwrap();
        assert!(!extends(100_000) && extends(10_000_000));
        std::fs::write(dirs[0].join("staged/member/snap/db"), "1").unwrap();
        assert!(extends(0));
    }
}
