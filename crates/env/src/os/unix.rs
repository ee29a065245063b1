//! The calls that all supported systems share.

use std::fs::File;
use std::io;

use rustix::fs::FlockOperation;
use rustix::io::Errno;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// A limit on open files that macOS accepts even if it refuses the hard limit (`OPEN_MAX`).
const OPEN_MAX: u64 = 10_240;

/// Raises the soft limit on open files to the hard limit, as Go programs do. On failure the soft
/// limit stays in effect.
pub fn raise_descriptor_limit() {
    let limit = getrlimit(Resource::Nofile);
    let set = |current| setrlimit(Resource::Nofile, Rlimit { current, ..limit });
    if set(limit.maximum).is_err() && limit.current.is_some_and(|soft| soft < OPEN_MAX) {
        let _ = set(Some(OPEN_MAX));
    }
}

/// Returns `false` if a conflicting lock is held.
pub(crate) fn try_flock(file: &File, operation: FlockOperation) -> io::Result<bool> {
    match rustix::fs::flock(file, operation) {
        Ok(()) => Ok(true),
        Err(Errno::WOULDBLOCK | Errno::ACCESS) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

/// Makes a file at least `len` bytes long, without reserving the space.
pub(super) fn extend(file: &File, len: u64) -> io::Result<()> {
    if file.metadata()?.len() < len { file.set_len(len) } else { Ok(()) }
}
