//! The layout of a data directory, and the steps before and after its database is modified.

use data_dir::state_file::StateFile;
use data_dir::state_file::StateFiles;
use env::RealDisk;
use std::fs::{self, File};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::access::Access;
use crate::database::Database;
use crate::error::{IoContext as _, Result, failure};
use crate::progress::Progress;

/// Opens a snapshot or a database. One in a data directory is read with its page checksums.
pub fn open_with_checksums(path: &Path, timeout: Duration) -> Result<Database> {
    let checksums = match MemberDir::of_database(path).map(MemberDir::checked).transpose()? {
        Some(member) if member.has_valid_checksums(&member.wal())? => Some(member.checksums()),
        _ => None,
    };
    Database::open_with(path, timeout, checksums.as_deref())
}

/// The `member` directory of a data directory.
pub struct MemberDir(pub PathBuf);

impl MemberDir {
    /// The one whose database is at `path`, if any.
    pub fn of_database(path: &Path) -> Option<Self> {
        let path = [std::path::absolute(path), path.canonicalize()]
            .into_iter()
            .flatten()
            .find(|it| it.ends_with("member/snap/db"))?;
        path.ancestors().nth(2).map(|member| Self(member.to_owned()))
    }

    /// Fails if a newer release has written the directory in a format that this one lacks.
    pub fn checked(self) -> Result<Self> {
        data_dir::stored_format::check(&RealDisk, &self.0).map_err(failure)?;
        Ok(self)
    }

    /// The small files in the directory.
    pub fn state_files(&self) -> StateFiles<'_> {
        StateFiles::new(&RealDisk, &self.0)
    }

    /// The directory of the database and the raft snapshots.
    pub fn snap(&self) -> PathBuf {
        self.0.join("snap")
    }

    /// The default WAL directory.
    pub fn wal(&self) -> PathBuf {
        self.0.join("wal")
    }

    /// The database file.
    pub fn database(&self) -> PathBuf {
        self.snap().join("db")
    }

    /// The side file with the database's page checksums.
    pub fn checksums(&self) -> PathBuf {
        self.0.join("db.sums")
    }

    fn has_valid_checksums(&self, wal: &Path) -> Result<bool> {
        if !self.checksums().exists() || wal::is_written_by_another(&RealDisk, wal)? {
            return Ok(false);
        }
        // A copy of a running member may have the checksums of a later commit.
        let are_newer =
            || bolt::checksums_are_newer(&RealDisk, &self.database(), &self.checksums());
        let is_copy = wal::copies::is_copy(&RealDisk, wal, &self.0.join(StateFile::Format.name()));
        Ok(!(is_copy && are_newer().unwrap_or(false)))
    }

    /// Copies the page checksums to `target`, where they verify a copy of the database. Returns
    /// `false` if there are none, or Go etcd has used the directory since they were written.
    pub fn copy_checksums(&self, wal: &Path, target: &Self) -> Result<bool> {
        let checksums = self.checksums();
        let is_valid = self.has_valid_checksums(wal)?;
        if is_valid {
            fs::copy(&checksums, target.checksums()).context("copy", &checksums)?;
        }
        Ok(is_valid)
    }

    /// Verifies the database before it is opened for writing, which would initialize an empty file.
    /// Returns the path of the checksums to check and maintain, if the directory has valid ones.
    pub fn prepare_for_writing(&self, timeout: Duration) -> Result<Option<PathBuf>> {
        let database = Database::open(&self.database(), timeout)?;
        database.verify(Progress::new(database.state.size()), |_, _| {})?;
        let checksums = self.checksums();
        // Go etcd may have replaced the database with one that has the same meta pages.
        if checksums.exists() && !self.has_valid_checksums(&self.wal())? {
            backend::discard_checksums(&RealDisk, &checksums)?;
        }
        Ok(checksums.try_exists().context("stat", &checksums)?.then_some(checksums))
    }

    /// Runs `modify`, and gives the database and its checksums the access that they had before, also
    /// if `modify` fails.
    pub fn keeping_access(&self, modify: impl FnOnce() -> Result<()>) -> Result<()> {
        let database = self.database();
        let checksums = self.checksums();
        let of_database = Access::of(&fs::metadata(&database).context("stat", &database)?);
        let of_checksums = fs::metadata(&checksums).map_or(of_database, |it| Access::of(&it));

        let modified = modify();
        let database_restored = restore_access(&database, of_database);
        let checksums_restored = restore_access(&checksums, of_checksums);
        modified.and(database_restored).and(checksums_restored)
    }

    /// Truncates the database to `size`, its high-water mark. Commits grow the file beyond that.
    pub fn trim_database(&self, size: u64) -> Result<()> {
        let path = self.database();
        let file = File::options().write(true).open(&path).context("open", &path)?;
        file.set_len(size).and_then(|()| file.sync_all()).context("truncate", &path)
    }
}

/// Applies `before` to the file at `path`, if it has been replaced by one with another access.
fn restore_access(path: &Path, before: Access) -> Result<()> {
    let Ok(now) = fs::symlink_metadata(path) else { return Ok(()) };
    if !now.is_file() || Access::of(&now) == before {
        return Ok(());
    }

    // Root must not follow a link that the directory's owner has put in the file's place meanwhile.
    let file = File::open(path).context("open", path)?;
    let opened = file.metadata().context("stat", path)?;
    if (opened.dev(), opened.ino()) != (now.dev(), now.ino()) {
        return Err(failure(format!("{} was replaced by another process", path.display())));
    }
    before.apply(&file, path)?;
    file.sync_all().context("sync", path)
}
