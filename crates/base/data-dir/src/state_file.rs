//! The small files in `member` that carry a member's state across restarts
//! (`docs/dev/formats/side-files.md`). The server and `etcdutl` reach them only through this
//! module.
//!
//! Invariants: after a crash or a failed write, a file has its old or its new content; a write
//! that is empty, or keeps the length of a file of one sector, needs no free block; only a file
//! that does not exist is absent, and one that cannot be read or parsed is an error.

use std::io;
use std::path::{Path, PathBuf};

use env::{Disk, OpenMode};

/// The unit that a device writes atomically.
const SECTOR_BYTES: usize = 512;
/// A longer file is malformed.
const BYTES_MAX: u64 = 1 << 20;

/// A state file. A marker is empty: only its existence counts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StateFile {
    /// The number of the directory's stored format.
    Format,
    /// The index of the entry that raised NOSPACE for lack of disk space.
    DiskAlarm,
    /// The counts of the member's repairs.
    Repairs,
    /// Marks a log that lacks entries which the member has acknowledged.
    RolledBack,
    /// Marks a member that is known to have lost its data.
    Lost,
    /// Marks a new sole member from which another cluster requests raft streams.
    Claimed,
    /// Whether a member with `--join` may bootstrap.
    Join,
    /// What the cluster was restored from, or that it started empty.
    Origin,
    /// When and from which point the directory was restored.
    RestoredFrom,
    /// The alarms that came with a restore.
    RestoredAlarms,
    /// The hash of the password with which a new cluster has yet to enable auth.
    RootPassword,
    /// Marks a restored or resynced database that no quorum has confirmed.
    Unconfirmed,
    /// The raft history that the directory belongs to.
    History,
    /// Marks a database that differs from a majority's.
    Diverged,
    /// Marks a database that has yet to be compared with Go members, which may have applied an
    /// entry differently.
    Uncompared,
    /// The peer URLs from which the next start copies the database.
    Resync,
    /// The index at which a resync last replaced data that the member had served.
    Resynced,
    /// The last index and the revision bump of a forced start that is unfinished, and whether it keeps
    /// the former database.
    Takeover,
    /// The revision bump and the peer address of a forced start that has finished.
    TakenOver,
    /// Marks the operator's consent to complete an old database from the WAL.
    ReplayWal,
    /// The URL and the timeline that the member has last backed up to.
    BackupTimeline,
}

/// What a file means beside a restore that has replaced only `snap` and `wal`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AfterRestore {
    /// It stays.
    Kept,
    /// It describes the replaced data, and must be removed.
    Stale,
    /// It is stale too, and proves an earlier run: no member writes it before its first leader.
    ShowsRun,
}

/// Each file in the order of [`StateFile`], with its name in `member`.
const FILES: [(StateFile, &str, AfterRestore); 21] = [
    (StateFile::Format, "format", AfterRestore::Kept),
    (StateFile::DiskAlarm, "disk-alarm", AfterRestore::Stale),
    (StateFile::Repairs, "repairs", AfterRestore::Kept),
    (StateFile::RolledBack, "rolled-back", AfterRestore::ShowsRun),
    (StateFile::Lost, "lost", AfterRestore::ShowsRun),
    (StateFile::Claimed, "claimed", AfterRestore::Kept),
    (StateFile::Join, "join", AfterRestore::Kept),
    (StateFile::Origin, "origin", AfterRestore::Kept),
    (StateFile::RestoredFrom, "restored-from", AfterRestore::Kept),
    (StateFile::RestoredAlarms, "restored-alarms", AfterRestore::Kept),
    (StateFile::RootPassword, "root-password", AfterRestore::Kept),
    (StateFile::Unconfirmed, "unconfirmed", AfterRestore::Kept),
    (StateFile::History, "history", AfterRestore::Stale),
    (StateFile::Diverged, "diverged", AfterRestore::ShowsRun),
    (StateFile::Uncompared, "uncompared", AfterRestore::Kept),
    (StateFile::Resync, "resync", AfterRestore::Stale),
    (StateFile::Resynced, "resynced", AfterRestore::Stale),
    (StateFile::Takeover, "takeover", AfterRestore::Kept),
    (StateFile::TakenOver, "taken-over", AfterRestore::Kept),
    (StateFile::ReplayWal, "replay-wal", AfterRestore::Kept),
    (StateFile::BackupTimeline, "backup-timeline", AfterRestore::Kept),
];

impl StateFile {
    /// The file's name in `member`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        let (file, name, _) = FILES[self as usize];
        assert!(file as usize == self as usize, "the table is out of order");
        name
    }

    /// The files of one kind.
    pub fn that_are(kind: AfterRestore) -> impl Iterator<Item = Self> {
        FILES.into_iter().filter(move |row| row.2 == kind).map(|row| row.0)
    }
}

/// An operation on a state file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Action {
    LookFor,
    Read,
    Parse,
    Write,
    Remove,
}

impl Action {
    const fn verb(self) -> &'static str {
        match self {
            Self::LookFor => "look for",
            Self::Read => "read",
            Self::Parse => "parse",
            Self::Write => "write",
            Self::Remove => "remove",
        }
    }
}

/// A failed operation on a state file.
#[derive(Debug, thiserror::Error)]
#[error("{} {}: {source}", action.verb(), path.display())]
pub struct Error {
    action: Action,
    path: PathBuf,
    source: io::Error,
}

impl Error {
    /// Whether the file was read, but has invalid content. A retry does not help.
    #[must_use]
    pub fn is_malformed(&self) -> bool {
        self.action == Action::Parse
    }

    /// Whether looking for the file failed because its path is invalid, or leads through a
    /// non-directory or a forbidden one. A start reports that in Go's words when it opens the
    /// directory.
    #[must_use]
    pub fn is_dir_inaccessible(&self) -> bool {
        use io::ErrorKind::{InvalidFilename, NotADirectory, PermissionDenied};
        self.action == Action::LookFor
            && matches!(self.source.kind(), InvalidFilename | NotADirectory | PermissionDenied)
    }
}

impl From<Error> for io::Error {
    fn from(error: Error) -> Self {
        Self::new(error.source.kind(), error)
    }
}

/// The state files of one `member` directory.
#[derive(Clone, Copy)]
pub struct StateFiles<'a> {
    disk: &'a dyn Disk,
    member: &'a Path,
}

impl<'a> StateFiles<'a> {
    /// The files in the directory `member`, which need not exist until one is written.
    #[must_use]
    pub const fn new(disk: &'a dyn Disk, member: &'a Path) -> Self {
        Self { disk, member }
    }

    /// The file's path, for messages.
    #[must_use]
    pub fn path(self, file: StateFile) -> PathBuf {
        self.member.join(file.name())
    }

    /// Whether the file exists.
    pub fn has(self, file: StateFile) -> Result<bool, Error> {
        self.attempt(Action::LookFor, file, |path| self.disk.exists(path))
    }

    /// The file's text; `None` if it does not exist.
    pub fn read(self, file: StateFile) -> Result<Option<String>, Error> {
        self.parse(file, |text| Some(text.to_owned()))
    }

    /// The file's value; `None` if it does not exist. Text that `parse` rejects is an error.
    pub fn parse<T>(
        self,
        file: StateFile,
        parse: impl FnOnce(&str) -> Option<T>,
    ) -> Result<Option<T>, Error> {
        if !self.has(file)? {
            return Ok(None);
        }

        let bytes = self.attempt(Action::Read, file, |path| {
            let opened = self.disk.open(path, OpenMode::Read)?;
            let mut bytes = vec![0; opened.len()?.min(BYTES_MAX + 1) as usize];
            opened.read_exact_at(&mut bytes, 0).map(|()| bytes)
        })?;

        let text = str::from_utf8(&bytes).ok().filter(|text| text.len() as u64 <= BYTES_MAX);
        let corrupt = || io::Error::new(io::ErrorKind::InvalidData, "the file is corrupt");
        self.attempt(Action::Parse, file, |_| text.and_then(parse).map(Some).ok_or_else(corrupt))
    }

    /// The first `N` lines, as decimal numbers. An earlier release may have written fewer lines,
    /// and the others are then 0.
    pub fn numbers<const N: usize>(self, file: StateFile) -> Result<Option<[u64; N]>, Error> {
        self.parse(file, |text| {
            let mut numbers = [0; N];
            for (number, line) in numbers.iter_mut().zip(text.strip_suffix('\n')?.split('\n')) {
                *number = line.parse().ok()?;
            }
            Some(numbers)
        })
    }

    /// Writes one number on each line. The width is fixed, so that a full disk permits an update.
    pub fn write_numbers(self, file: StateFile, numbers: &[u64]) -> Result<(), Error> {
        let lines: Vec<String> = numbers.iter().map(|number| format!("{number:020}\n")).collect();
        self.write(file, &lines.concat())
    }

    /// Creates or replaces the file atomically and durably.
    pub fn write(self, file: StateFile, text: &str) -> Result<(), Error> {
        self.attempt(Action::Write, file, |path| {
            let has_same_len =
                self.disk.metadata(path).is_ok_and(|old| old.len == text.len() as u64);
            // The first two cases need no free block, so they also work on a full disk.
            if text.is_empty() {
                self.disk.open(path, OpenMode::Truncate)?.sync_all()?;
            } else if has_same_len && text.len() <= SECTOR_BYTES {
                self.fill(path, OpenMode::Write, text)?;
            } else {
                let draft = path.with_extension("tmp");
                self.fill(&draft, OpenMode::Truncate, text)
                    .and_then(|()| self.disk.rename(&draft, path))
                    .inspect_err(|_| _ = self.disk.remove_file(&draft))?;
            }

            self.disk.sync_dir(self.member)
        })
    }

    /// Removes the file durably, if it exists.
    pub fn remove(self, file: StateFile) -> Result<(), Error> {
        if !self.has(file)? {
            return Ok(());
        }
        self.attempt(Action::Remove, file, |path| {
            self.disk.remove_file(path)?;
            self.disk.sync_dir(self.member)
        })
    }

    fn fill(self, path: &Path, mode: OpenMode, text: &str) -> io::Result<()> {
        let file = self.disk.open(path, mode)?;
        file.write_at(text.as_bytes(), 0)?;
        file.sync_all()
    }

    /// Runs `operation` on the file's path, and adds the action and the path to its error.
    fn attempt<T>(
        self,
        action: Action,
        file: StateFile,
        operation: impl FnOnce(&Path) -> io::Result<T>,
    ) -> Result<T, Error> {
        let path = self.path(file);
        operation(&path).map_err(|source| Error { action, path, source })
    }
}
