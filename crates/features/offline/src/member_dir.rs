//! The steps before and after the database of a stopped member is read or modified.

use data_dir::MemberDir;
use data_dir::state_file::{StateFile, StateFiles};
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
    let member = MemberDir::of_database(path).map(MemberDir::checked).transpose()?;
    let checksums = match member {
        Some(member) if has_valid_checksums(&member, &member.wal())? => Some(member.checksums()),
        _ => None,
    };
    Database::open_with(path, timeout, checksums.as_deref())
}

/// Work on a `member` directory that no member has open.
pub trait OfflineMember: Sized {
    /// Fails if a newer release has written the directory in a format that this one lacks.
    fn checked(self) -> Result<Self>;

    /// The small files in the directory.
    fn state_files(&self) -> StateFiles<'_>;

    /// Copies the page checksums to `target`, where they verify a copy of the database. Returns
    /// `false` if there are none, or Go etcd has used the directory since they were written.
    fn copy_checksums(&self, wal: &Path, target: &Self) -> Result<bool>;

    /// Verifies the database before it is opened for writing, which would initialize an empty file.
    /// Returns the path of the checksums to check and maintain, if the directory has valid ones.
    fn prepare_for_writing(&self, timeout: Duration) -> Result<Option<PathBuf>>;

    /// Runs `modify`, and gives the database and its checksums the access that they had before, also
    /// if `modify` fails.
    fn keeping_access(&self, modify: impl FnOnce() -> Result<()>) -> Result<()>;

    /// Truncates the database to `size`, its high-water mark. Commits grow the file beyond that.
    fn trim_database(&self, size: u64) -> Result<()>;
}

impl OfflineMember for MemberDir {
    fn checked(self) -> Result<Self> {
        data_dir::stored_format::check(&RealDisk, &self.0).map_err(failure)?;
        Ok(self)
    }

    fn state_files(&self) -> StateFiles<'_> {
        StateFiles::new(&RealDisk, &self.0)
    }

    fn copy_checksums(&self, wal: &Path, target: &Self) -> Result<bool> {
        let checksums = self.checksums();
        let is_valid = has_valid_checksums(self, wal)?;
        if is_valid {
            fs::copy(&checksums, target.checksums()).context("copy", &checksums)?;
        }
        Ok(is_valid)
    }

    fn prepare_for_writing(&self, timeout: Duration) -> Result<Option<PathBuf>> {
        let database = Database::open(&self.database(), timeout)?;
        database.verify(Progress::new(database.state.size()), |_, _| {})?;

        let checksums = self.checksums();
        // Go etcd may have replaced the database with one that has the same meta pages.
        if checksums.exists() && !has_valid_checksums(self, &self.wal())? {
            backend::discard_checksums(&RealDisk, &checksums)?;
        }
        let has_checksums = checksums.try_exists().context("stat", &checksums)?;
        Ok(has_checksums.then_some(checksums))
    }

    fn keeping_access(&self, modify: impl FnOnce() -> Result<()>) -> Result<()> {
        let database = self.database();
        let checksums = self.checksums();
        let of_database = Access::of(&fs::metadata(&database).context("stat", &database)?);
        let of_checksums = fs::metadata(&checksums).map_or(of_database, |it| Access::of(&it));

        let modified = modify();
        let database_restored = restore_access(&database, of_database);
        let checksums_restored = restore_access(&checksums, of_checksums);
        modified.and(database_restored).and(checksums_restored)
    }

    fn trim_database(&self, size: u64) -> Result<()> {
        let path = self.database();
        let file = File::options().write(true).open(&path).context("open", &path)?;
        file.set_len(size).and_then(|()| file.sync_all()).context("truncate", &path)
    }
}

/// Whether the checksum file exists, and nothing shows that it belongs to another state of the
/// database. Go etcd does not maintain it. No page is verified here.
fn has_valid_checksums(member: &MemberDir, wal: &Path) -> Result<bool> {
    if !member.checksums().exists() || wal::is_written_by_another(&RealDisk, wal)? {
        return Ok(false);
    }

    // A copy of a running member may have the checksums of a later commit.
    if !wal::copies::is_copy(&RealDisk, wal, &member.state_file(StateFile::Format)) {
        return Ok(true);
    }
    let are_newer = bolt::checksums_are_newer(&RealDisk, &member.database(), &member.checksums());
    Ok(!are_newer.unwrap_or(false))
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
