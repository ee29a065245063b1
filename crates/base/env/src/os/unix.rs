//! The calls that all supported systems share.

use std::fs::File;
use std::io::{self, Seek, SeekFrom};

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
    let is_raised = set(limit.maximum).is_ok();
    if !is_raised && limit.current.is_some_and(|soft| soft < OPEN_MAX) {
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

/// The length of an open file.
///
/// On a Windows drive under WSL 2 or Docker Desktop, `fstat` fails once the file has been renamed,
/// but `lseek` works. It may move the file's position, because all reads and writes name their offset.
pub(crate) fn file_len(mut file: &File) -> io::Result<u64> {
    match file.metadata() {
        Ok(stat) => Ok(stat.len()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => file.seek(SeekFrom::End(0)),
        Err(error) => Err(error),
    }
}

/// Makes a file at least `len` bytes long, without reserving the space.
pub(super) fn extend(file: &File, len: u64) -> io::Result<()> {
    if file_len(file)? < len { file.set_len(len) } else { Ok(()) }
}
