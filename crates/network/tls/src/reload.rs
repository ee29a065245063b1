//! Values that are loaded from files and follow their changes.
//!
//! Every reload reads the files and compares a digest; only changed content is parsed. This detects
//! in-place writes, renames and symlink swaps alike, whatever the timestamps say.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use aws_lc_rs::digest;
use env::{Disk, Monotonic, OpenMode};
use types::locked;

use crate::Error;

/// The largest file that is read.
const FILE_BYTES_MAX: u64 = 64 << 20;
/// How often a warning about unchanged content is repeated.
const WARNING_INTERVAL: Duration = Duration::from_secs(24 * 60 * 60);

/// A file's path and content.
pub type Content<'a> = (&'a Path, Vec<u8>);

/// A value parsed from `N` files.
pub struct Reloading<T, const N: usize> {
    paths: [PathBuf; N],
    parse: fn([Content<'_>; N]) -> Result<T, Error>,
    /// The content came from memory, and `paths` are only labels.
    is_fixed: bool,
    /// The digest of the content last parsed, successfully or not; `None` after a failed read.
    /// Locked during a reload, which keeps older content from overwriting newer content.
    digest: Mutex<Option<Vec<u8>>>,
    /// Never locked during a read, which may stall.
    state: Mutex<State<T>>,
}

struct State<T> {
    last_good: Arc<T>,
    /// Why the files on disk are not the ones in use.
    failure: Option<String>,
    warned_at: Option<Monotonic>,
}

impl<T, const N: usize> Reloading<T, N> {
    pub fn load(
        disk: &dyn Disk,
        paths: [PathBuf; N],
        parse: fn([Content<'_>; N]) -> Result<T, Error>,
    ) -> Result<Self, Error> {
        let (contents, digest) = read_all(disk, &paths)?;
        let last_good = Arc::new(parse(contents)?);
        let state = Mutex::new(State { last_good, failure: None, warned_at: None });
        Ok(Self { paths, parse, is_fixed: false, digest: Mutex::new(Some(digest)), state })
    }

    /// A value that is parsed from memory and never reloaded.
    pub fn fixed(
        contents: [Content<'_>; N],
        parse: fn([Content<'_>; N]) -> Result<T, Error>,
    ) -> Result<Self, Error> {
        let paths = contents.each_ref().map(|(label, _)| label.to_path_buf());
        let last_good = Arc::new(parse(contents)?);
        let state = Mutex::new(State { last_good, failure: None, warned_at: None });
        Ok(Self { paths, parse, is_fixed: true, digest: Mutex::new(None), state })
    }

    /// The first file, which names the value in logs and metrics.
    pub fn path(&self) -> &Path {
        self.paths.first().expect("N is at least 1")
    }

    /// Reads the files again, which blocks. Returns the last good value, and the reason if it is
    /// not current.
    pub fn reload(&self, disk: &dyn Disk) -> (Arc<T>, Option<String>) {
        if !self.is_fixed {
            self.parse_if_changed(disk);
        }
        let state = self.lock();
        (state.last_good.clone(), state.failure.clone())
    }

    fn parse_if_changed(&self, disk: &dyn Disk) {
        let mut last_digest = locked(&self.digest);
        let (digest, parsed) = match read_all(disk, &self.paths) {
            Ok((_, digest)) if last_digest.as_ref() == Some(&digest) => return,
            Ok((contents, digest)) => (Some(digest), (self.parse)(contents)),
            Err(error) => (None, Err(error)),
        };

        let mut state = self.lock();
        let path = self.path().display();
        match parsed {
            Ok(value) => {
                tracing::info!(%path, "reloaded TLS file");
                state.last_good = Arc::new(value);
                state.failure = None;
                state.warned_at = None;
            }
            Err(error) => {
                let error = error.to_string();
                // New content is parsed only once. A failed read recurs at every reload, so it is
                // logged only when its error changes.
                if digest.is_some() || state.failure.as_ref() != Some(&error) {
                    tracing::warn!(%path, error, "failed to reload TLS file");
                }
                state.failure = Some(error);
            }
        }
        *last_digest = digest;
    }

    /// The last good value, without reading the files.
    pub fn cached(&self) -> Arc<T> {
        self.lock().last_good.clone()
    }

    /// Whether the last reload failed, so that the value in use is not that of the files.
    pub fn has_failed(&self) -> bool {
        self.lock().failure.is_some()
    }

    /// Returns true at most once per [`WARNING_INTERVAL`] for the same content.
    pub fn take_warning(&self, now: Monotonic) -> bool {
        let mut state = self.lock();
        let is_due = state.warned_at.is_none_or(|last| now.since(last) >= WARNING_INTERVAL);
        if is_due {
            state.warned_at = Some(now);
        }
        is_due
    }

    fn lock(&self) -> MutexGuard<'_, State<T>> {
        locked(&self.state)
    }
}

/// The content of each file, and their concatenated digests.
fn read_all<'a, const N: usize>(
    disk: &dyn Disk,
    paths: &'a [PathBuf; N],
) -> Result<([Content<'a>; N], Vec<u8>), Error> {
    let mut contents = paths.each_ref().map(|path| (path.as_path(), Vec::new()));
    let mut digests = Vec::new();
    for (path, bytes) in &mut contents {
        *bytes = read(disk, path)?;
        digests.extend(digest::digest(&digest::SHA256, bytes).as_ref());
    }
    Ok((contents, digests))
}

/// The content of a file or a pipe, which may have up to [`FILE_BYTES_MAX`] bytes.
pub fn read(disk: &dyn Disk, path: &Path) -> Result<Vec<u8>, Error> {
    if let Some(bytes) = disk.read_pipe(path, FILE_BYTES_MAX).map_err(Error::io("read", path))? {
        return Ok(bytes);
    }

    let file = disk.open(path, OpenMode::Read).map_err(Error::io("open", path))?;
    let read_whole = || {
        let len = file.len()?;
        if len > FILE_BYTES_MAX {
            return Err(io::Error::other(format!("larger than {FILE_BYTES_MAX} bytes")));
        }
        // One spare byte, so that an empty directory fails as a directory.
        let mut bytes = vec![0; len as usize + 1];
        let count = file.read_at(&mut bytes, 0)?;
        bytes.truncate(count);
        Ok(bytes)
    };
    read_whole().map_err(Error::io("read", path))
}
