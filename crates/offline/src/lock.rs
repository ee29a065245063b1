//! Waits for the lock of a database that another process, usually a server, has open.

use std::path::Path;
use std::time::{Duration, Instant};

use crate::error::{Result, failure};
use crate::progress::check_interrupt;

const RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// How long to wait before logging the reason.
const NOTICE_AFTER: Duration = Duration::from_secs(1);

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
