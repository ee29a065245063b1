//! Locks a data directory, because a member waits without limit for a database that is in use.

use std::fs::{DirBuilder, File, TryLockError};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::Path;
use std::time::Duration;

use super::ServerError;

/// The wait for a previous owner that is just exiting.
const ATTEMPTS: u32 = 40;
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// Returns the open directory, which excludes other embedded servers until it is closed. Without
/// access to the directory it returns `None`, and the member reports the cause.
pub(super) fn lock(path: &Path) -> Result<Option<File>, ServerError> {
    let created = DirBuilder::new().recursive(true).mode(0o700).create(path);
    let Ok(directory) = created.and_then(|()| File::open(path)) else { return Ok(None) };
    let is_held =
        |attempt: Result<(), TryLockError>| matches!(attempt, Err(TryLockError::WouldBlock));
    // An `etcd` process locks only the database.
    let database = data_dir::MemberDir::inside(path).database();
    let is_database_held =
        || File::open(&database).is_ok_and(|file| is_held(file.try_lock_shared()));

    for _ in 0..ATTEMPTS {
        let attempt = directory.try_lock();
        if !is_held(attempt) && !is_database_held() {
            return Ok(Some(directory));
        }
        std::thread::sleep(RETRY_INTERVAL);
    }
    Err(ServerError::DataDirInUse(path.to_owned()))
}
