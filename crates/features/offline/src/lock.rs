//! A database that another process, usually a server, has open: waits for its lock, or copies it.

use env::{Disk as _, Lock, OpenMode, RealDisk};
use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;
use std::time::{Duration, Instant};

use crate::error::{IoContext as _, Result, failure};
use crate::progress::check_interrupt;

const RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// How long to wait before logging the reason.
const NOTICE_AFTER: Duration = Duration::from_secs(1);
/// Both meta pages, at the largest page size.
const META_BYTES: u64 = 128 << 10;

/// Calls `open` until the file at `path` is not locked. A zero `timeout` means no limit.
pub fn open_when_free<T>(
    path: &Path,
    timeout: Duration,
    mut open: impl FnMut() -> backend::Result<T>,
) -> Result<T> {
    let start = Instant::now();
    let mut is_logged = false;
    loop {
        match open() {
            Err(backend::Error::Locked(_)) => check_interrupt()?,
            opened => return Ok(opened?),
        }

        if !timeout.is_zero() && start.elapsed() >= timeout {
            return Err(failure(format!(
                "timeout: {} is still locked by another process after {timeout:?}; stop the \
                 server that uses it, or raise --timeout",
                path.display()
            )));
        }

        if !is_logged && start.elapsed() >= NOTICE_AFTER {
            is_logged = true;
            let path = path.display();
            tracing::info!(%path, "waiting for etcd to close and release its lock");
        }
        std::thread::sleep(RETRY_INTERVAL);
    }
}

/// Whether another process has the file open for writing.
pub fn is_in_use(path: &Path) -> bool {
    let lock = || RealDisk.open(path, OpenMode::Read)?.try_lock(Lock::FlockShared);
    path.is_file() && matches!(lock(), Ok(false))
}

/// Copies a database in use, and repeats that until no commit happens during the copy. A server
/// overwrites no page of its newest commit, so that copy is consistent. A zero `timeout` means no
/// limit.
pub fn copy_between_commits(path: &Path, target: &Path, timeout: Duration) -> Result<()> {
    let meta_pages = || -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        File::open(path)?.take(META_BYTES).read_to_end(&mut bytes)?;
        Ok(bytes)
    };

    let start = Instant::now();
    loop {
        // Every commit rewrites a meta page.
        let before = meta_pages().context("read", path)?;
        std::fs::copy(path, target).context("copy the database to", target)?;
        if meta_pages().context("read", path)? == before {
            return Ok(());
        }

        check_interrupt()?;
        if !timeout.is_zero() && start.elapsed() >= timeout {
            return Err(failure(format!(
                "timeout: {} kept changing while it was copied; use `etcdctl snapshot save`, or \
                 stop the server that uses it",
                path.display()
            )));
        }
    }
}
