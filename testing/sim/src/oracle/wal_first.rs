//! A database is never ahead of its WAL, even if its member has applied more than it has synced.

use data_dir::Paths;
use simenv::SimDisk;

use crate::persisted::Persisted;

/// Checks the files that a crash has left.
pub(crate) fn check(disk: &SimDisk, paths: &Paths) -> Result<(), String> {
    // The next start judges an unreadable WAL.
    let Some(Persisted { log, state, .. }) = Persisted::of(disk, paths) else { return Ok(()) };
    match log.hard_state.commit {
        commit if commit >= state.get() => Ok(()),
        commit => Err(format!("the database is ahead of the WAL: at {state}, not {commit}")),
    }
}
