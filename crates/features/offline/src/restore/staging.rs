//! Builds the restored directories under temporary names, and renames them into place.
//!
//! The data directory may be a mount point, so it is neither renamed nor replaced: `member` is
//! staged inside it. A separate WAL directory is staged next to its final name, or inside it if a
//! waiting member has it already.
//!
//! Invariant: only directories that this process created are removed, and those of a member that is
//! still waiting to join, which hold no data.

use data_dir::{MemberDir, RESTORING_EXTENSION};
use env::{Disk as _, RealDisk};
use go_format::quote;
use std::fs::{self, DirBuilder};
use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, ErrorKind};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use crate::error::{IoContext as _, Result, failure};

/// The only file of a member that waits to join.
const JOIN_RECORD: &str = data_dir::state_file::StateFile::Join.name();

/// Where the restored member goes.
pub struct Destination {
    /// The data directory.
    pub data: PathBuf,
    /// `member` in the data directory.
    pub member: MemberDir,
    /// The WAL directory.
    pub wal: PathBuf,
}

impl Destination {
    /// Checks that nothing is in the way. Each path comes with the name of its flag, for errors.
    pub fn new(data: (&str, PathBuf), wal: (&str, Option<PathBuf>)) -> Result<Self> {
        Self::checked(data, wal, is_unused)
    }

    /// Like [`new`](Self::new), but the data directory may hold anything except a member.
    pub fn beside_other_files(data: (&str, PathBuf), wal: (&str, Option<PathBuf>)) -> Result<Self> {
        Self::checked(data, wal, |dir| {
            let member = MemberDir::inside(dir);
            Ok(fs::read_dir(dir)?.all(|entry| entry.is_ok_and(|it| it.path() != member.0)))
        })
    }

    /// The owner of the directory, if a member waits in it to join. That member starts as soon as a
    /// restore is in place.
    pub fn waiting_user(&self) -> Option<u32> {
        let metadata = fs::metadata(&self.member.0).ok()?;
        is_waiting(&self.member.0).then_some(metadata.uid())
    }

    fn checked(
        (data_flag, data): (&str, PathBuf),
        (wal_flag, wal): (&str, Option<PathBuf>),
        is_usable: fn(&Path) -> io::Result<bool>,
    ) -> Result<Self> {
        let member = MemberDir::inside(&data);
        let wal = wal.unwrap_or_else(|| member.wal());
        let quoted = |path: &Path| quote(path.as_os_str().as_bytes());

        let is_usable_or_missing = || match is_usable(&data) {
            Ok(is_usable) => is_usable,
            Err(error) => error.kind() == ErrorKind::NotFound && !data.as_os_str().is_empty(),
        };
        let is_free = is_waiting(&member.0) || is_usable_or_missing();
        if !is_free {
            let mut message =
                format!("{data_flag} {} not empty or could not be read", quoted(&data));
            let staged = member.0.with_added_extension(RESTORING_EXTENSION);
            if staged.exists() {
                message += &format!(
                    ": {} is an unfinished restore; remove it, unless that restore is still running",
                    quoted(&staged)
                );
            }
            return Err(failure(message));
        }

        // A member that waits to join may have an empty WAL directory already.
        let may_exist = is_waiting(&member.0) && is_unused(&wal).unwrap_or(false);
        if fs::symlink_metadata(&wal).is_ok() && !may_exist {
            return Err(failure(format!("{wal_flag} {} exists", quoted(&wal))));
        }
        if absolute(&member.snap())?.starts_with(absolute(&wal)?) {
            return Err(failure(format!("{wal_flag} {} would contain the database", quoted(&wal))));
        }

        Ok(Self { data, member, wal })
    }
}

/// The temporary directories. Dropping it before [`publish`](Self::publish) removes them.
pub struct Staging {
    /// The staged `member`, with an empty `snap` in it.
    pub member: MemberDir,
    /// The staged WAL directory.
    pub wal: PathBuf,
    /// The current and the final path of each staged directory, in the order of their renames.
    trees: Vec<(PathBuf, PathBuf)>,
    /// The missing ancestors that were created, outermost first.
    ancestors: Vec<PathBuf>,
}

impl Staging {
    /// Creates the temporary directories.
    pub fn create(destination: &Destination) -> Result<Self> {
        let member = absolute(&destination.member.0)?;
        let wal = absolute(&destination.wal)?;
        let staged_member = member.with_added_extension(RESTORING_EXTENSION);
        let staged_wal = match wal.strip_prefix(&member) {
            Ok(within_member) => staged_member.join(within_member),
            Err(_) if wal.is_dir() => wal.join(RESTORING_EXTENSION),
            Err(_) => wal.with_added_extension(RESTORING_EXTENSION),
        };
        let has_separate_wal = !wal.starts_with(&member);

        let mut staging = Self {
            wal: staged_wal,
            member: MemberDir(staged_member),
            trees: Vec::new(),
            ancestors: Vec::new(),
        };

        // If a crash separates the renames, a server refuses a database without a WAL. It would
        // accept a WAL without a database, and start empty.
        staging.create_tree(staging.member.0.clone(), member)?;
        if has_separate_wal {
            staging.create_tree(staging.wal.clone(), wal)?;
        }

        for dir in [&staging.member.snap(), &staging.wal] {
            RealDisk.create_dir_all(dir).context("mkdir", dir)?;
        }
        Ok(staging)
    }

    /// Creates directories in `$TMPDIR` that are never published.
    pub fn temporary(purpose: &str) -> Result<Self> {
        let name = format!("etcdutl-{purpose}-{:016x}", RandomState::new().hash_one(()));
        let destination = Destination::new(("TMPDIR", std::env::temp_dir().join(name)), ("", None));
        destination.and_then(|destination| Self::create(&destination)).map_err(|cause| {
            let cause = cause.message();
            failure(format!("{cause}; set TMPDIR to a writable directory with room for a database"))
        })
    }

    /// Creates `staged` and its missing ancestors. Fails if it exists, as during another restore.
    fn create_tree(&mut self, staged: PathBuf, target: PathBuf) -> Result<()> {
        let missing = staged.ancestors().skip(1).take_while(|dir| !dir.exists());
        for dir in missing.collect::<Vec<_>>().into_iter().rev() {
            match create_private(dir) {
                // A restore of another member may share this ancestor.
                Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
                created => {
                    created.context("mkdir", dir)?;
                    self.ancestors.push(dir.to_owned());
                }
            }
        }

        create_private(&staged).context("mkdir", &staged)?;
        self.trees.push((staged, target));
        Ok(())
    }

    /// Durably gives the directories their final names. Their files must be synced.
    pub fn publish(mut self) -> Result<()> {
        // The names inside a staged directory must be durable before it gets its final name.
        let inner = self.wal.ancestors().take_while(|dir| dir.starts_with(&self.member.0));
        for dir in inner.chain([&*self.member.snap(), &*self.member.0]) {
            RealDisk.sync_dir(dir).context("sync", dir)?;
        }
        self.ancestors.iter().try_for_each(|dir| sync_parent(dir))?;

        for (current, target) in &mut self.trees {
            // The WAL was staged inside a directory that exists, so only its files move.
            if current.starts_with(&target) {
                move_wal(current, target).context("move files to", target)?;
                continue;
            }

            if is_waiting(target) {
                vacate(target).context("empty", target)?;
            }
            fs::rename(&current, &target).context("rename to", target)?;
            // If a later step fails, `drop` must remove the directory under its new name.
            current.clone_from(target);
            sync_parent(target)?;
        }

        // Leave nothing for `drop` to remove.
        self.trees.clear();
        self.ancestors.clear();
        Ok(())
    }
}

impl Drop for Staging {
    fn drop(&mut self) {
        // The command is failing already, and reports that cause.
        for (current, _) in self.trees.iter().rev() {
            let _ = fs::remove_dir_all(current);
        }
        for dir in self.ancestors.iter().rev() {
            let _ = fs::remove_dir(dir);
        }
    }
}

/// Whether a directory holds at most `lost+found`, as a new ext4 file system does.
fn is_unused(dir: &Path) -> io::Result<bool> {
    Ok(fs::read_dir(dir)?.all(|entry| entry.is_ok_and(|entry| entry.file_name() == "lost+found")))
}

/// Durably moves the files of a WAL. The segment is last, since a waiting member starts on seeing it.
fn move_wal(from: &Path, to: &Path) -> io::Result<()> {
    let mut entries = RealDisk.list(from)?;
    entries.sort_by_key(|entry| Path::new(&entry.name).extension().is_some_and(|it| it == "wal"));
    for entry in entries {
        fs::rename(from.join(&entry.name), to.join(&entry.name))?;
        RealDisk.sync_dir(to)?;
    }
    fs::remove_dir(from)
}

/// Whether `member` holds the record of `--join`, and otherwise only empty directories.
fn is_waiting(member: &Path) -> bool {
    if !member.join(JOIN_RECORD).exists() {
        return false;
    }

    let Ok(mut entries) = fs::read_dir(member) else { return false };
    let is_empty = |dir: &Path| fs::read_dir(dir).is_ok_and(|mut files| files.next().is_none());
    let has_no_data = |path: PathBuf| path.ends_with(JOIN_RECORD) || is_empty(&path);
    entries.all(|entry| entry.is_ok_and(|entry| has_no_data(entry.path())))
}

/// Empties the directory of a waiting member. Fails if that member has written data meanwhile.
fn vacate(member: &Path) -> io::Result<()> {
    for entry in fs::read_dir(member)? {
        let path = entry?.path();
        if !path.ends_with(JOIN_RECORD) {
            fs::remove_dir(path)?;
        }
    }
    fs::remove_file(member.join(JOIN_RECORD))
}

/// An absolute path without `.` components or a trailing slash.
fn absolute(path: &Path) -> Result<PathBuf> {
    Ok(std::path::absolute(path).context("resolve", path)?.components().collect())
}

fn create_private(dir: &Path) -> io::Result<()> {
    DirBuilder::new().mode(0o700).create(dir)
}

fn sync_parent(path: &Path) -> Result<()> {
    let parent = path.parent().unwrap_or(path);
    RealDisk.sync_dir_if_permitted(parent).context("sync", parent)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn destination_beside_other_files_refuses_only_a_member() {
        for (name, is_accepted) in [("notes", true), ("member", false)] {
            let data = tempfile::tempdir().unwrap();
            fs::create_dir(data.path().join(name)).unwrap();

            let checked = Destination::beside_other_files(("", data.path().into()), ("", None));
            assert_eq!(checked.is_ok(), is_accepted, "{name}");
        }
    }
}
