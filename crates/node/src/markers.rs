//! The files that carry the result of the members' comparison across restarts
//! (`docs/formats/side-files.md`).
//!
//! Invariant: a restored or diverged database, whose contents may be unique, is never overwritten.

use std::io;
use std::path::PathBuf;

use env::{Disk, OpenMode};
use types::Index;

use crate::data_dir::Paths;
use crate::error::Error;

/// The most bytes that are read of a marker.
const TEXT_BYTES_MAX: u64 = 64 << 10;

/// A file in `member`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Marker {
    /// The database was restored or resynced, and no quorum has confirmed it.
    Restored,
    /// A majority of the voters has other data.
    Diverged,
    /// The next start fetches the database from one of the peer URLs in the file.
    Resync,
}

/// The markers of one data directory.
#[derive(Clone, Copy)]
pub(crate) struct Markers<'a> {
    pub(crate) disk: &'a dyn Disk,
    pub(crate) paths: &'a Paths,
}

impl Markers<'_> {
    fn path(self, marker: Marker) -> PathBuf {
        self.paths.snap.with_file_name(match marker {
            Marker::Restored => "unconfirmed",
            Marker::Diverged => "diverged",
            Marker::Resync => "resync",
        })
    }

    pub(crate) fn has(self, marker: Marker) -> Result<bool, Error> {
        let path = self.path(marker);
        self.disk.exists(&path).map_err(|source| Error::io("look for", &path, source))
    }

    pub(crate) fn read(self, marker: Marker) -> io::Result<String> {
        let file = self.disk.open(&self.path(marker), OpenMode::Read)?;
        let mut bytes = vec![0; file.len()?.min(TEXT_BYTES_MAX) as usize];
        file.read_exact_at(&mut bytes, 0)?;
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }

    pub(crate) fn write(self, marker: Marker, text: &str) -> Result<(), Error> {
        let path = self.path(marker);
        let written = self.disk.open(&path, OpenMode::Truncate).and_then(|file| {
            if !text.is_empty() {
                file.write_at(text.as_bytes(), 0)?;
            }
            file.sync_all()?;
            self.sync()
        });
        written.map_err(|source| Error::io("write", &path, source))
    }

    /// Removes a marker, if it exists.
    pub(crate) fn remove(self, marker: Marker) -> Result<(), Error> {
        if !self.has(marker)? {
            return Ok(());
        }
        let path = self.path(marker);
        let removed = self.disk.remove_file(&path).and_then(|()| self.sync());
        removed.map_err(|source| Error::io("remove", &path, source))
    }

    /// Where the database is kept that the one at `successor` replaces.
    pub(crate) fn kept_database(self, successor: Index) -> PathBuf {
        self.paths.snap.with_file_name(format!("db.replaced-{successor}"))
    }

    /// Moves a restored or diverged database aside, before the one at `successor` takes its place.
    pub(crate) fn keep_database(self, successor: Index) -> Result<(), Error> {
        if !self.has(Marker::Restored)? && !self.has(Marker::Diverged)? {
            return Ok(());
        }
        let (database, kept) = (self.paths.database(), self.kept_database(successor));
        let rename = || {
            // A start that crashed may have moved it already.
            if self.disk.exists(&database)? && !self.disk.exists(&kept)? {
                self.disk.rename(&database, &kept)?;
                tracing::warn!(path = %kept.display(), "kept the database that a peer's replaces");
            }
            self.sync()
        };
        rename().map_err(|source| Error::io("set aside", &database, source))
    }

    fn sync(self) -> io::Result<()> {
        self.paths.snap.parent().map_or(Ok(()), |dir| self.disk.sync_dir(dir))
    }
}
