//! Delays the exit of a member whose directory was replaced or removed. A service manager restarts
//! the member at once, and inside an unfinished copy it would bootstrap an empty store.
//!
//! The wait also ends if a new start would repair the member, or if no copy can reach it.
//!
//! Invariant: no file is changed or locked.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use config::Config;
use data_dir::{Paths, RESTORING_EXTENSION};
use env::{Disk, Inode, Metadata};
use tokio::task::block_in_place;
use types::MemberId;

use super::{deleted_mount, joining};
use crate::go_error_text;
use crate::options::may_restart;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The number of consecutive checks without a change after which a copy counts as finished.
const UNCHANGED_CHECKS_MIN: u32 = 10;
/// The number of consecutive checks without any file, beyond which no copy is expected.
const EMPTY_CHECKS_MAX: u32 = 30;
/// The checks from one query of the other members to the next. Each may hash a password.
const CHECKS_PER_QUERY: u32 = 5;
/// The number of consecutive checks of a deleted mount, beyond which the process exits. It leaves
/// time for a restore on the host, so that the next container does not start in an unfinished one.
const UNREACHABLE_CHECKS_MAX: u32 = 60;
/// How deep empty directories are searched. A deeper one counts as a file.
const DEPTH_MAX: usize = 8;

/// Why the wait has finished.
#[derive(PartialEq, Eq, Debug)]
pub enum Outcome {
    /// The directories have a database and a WAL, and have stopped changing.
    Complete,
    /// No copy can reach the directories, for this reason.
    Unreachable(String),
    /// The directories have stayed empty, and a start would join the cluster again.
    Rejoin,
}

/// The file systems on which the data and the WAL directories are, or would be created.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Volumes([Option<u64>; 2]);

impl Volumes {
    pub fn of(disk: &dyn Disk, paths: &Paths) -> Self {
        Self([paths.member(), &paths.wal].map(|dir| {
            let dir = std::path::absolute(dir).ok()?;
            dir.ancestors().find_map(|it| disk.volume(it).ok()).map(|volume| volume.id)
        }))
    }
}

/// The wait for the directories of a stopped member.
pub struct DirectoryWait<'a> {
    config: &'a Config,
    disk: &'a Arc<dyn Disk>,
    member: MemberId,
    paths: Paths,
    checks: Checks,
    /// The last logged reason to wait.
    logged_reason: String,
    /// The last logged reason not to join.
    logged_obstacle: String,
}

impl<'a> DirectoryWait<'a> {
    /// `volumes` held the directories while the `member` ran.
    pub fn new(
        config: &'a Config,
        disk: &'a Arc<dyn Disk>,
        member: MemberId,
        volumes: Volumes,
    ) -> Self {
        Self {
            config,
            disk,
            member,
            paths: config.paths(),
            checks: Checks::new(volumes),
            logged_reason: String::new(),
            logged_obstacle: String::new(),
        }
    }

    /// Checks the directories at each interval, until there is an outcome.
    pub async fn run(mut self) -> Outcome {
        loop {
            if let Some(outcome) = self.step().await {
                return outcome;
            }
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }

    async fn step(&mut self) -> Option<Outcome> {
        let checked = block_in_place(|| {
            self.checks.check(&**self.disk, &self.paths, deleted_mount::find(&self.paths))
        });
        match checked {
            Ok(outcome) => return Some(outcome),
            Err(reason) if reason == self.logged_reason => {}
            Err(reason) => {
                tracing::warn!(reason, "waiting for the new data directory");
                self.logged_reason = reason;
            }
        }

        if self.may_rejoin().await { Some(Outcome::Rejoin) } else { None }
    }

    /// Whether a new start would replace the member in its cluster, and disturb no copy. Queries
    /// the other members if that is due, and otherwise returns `false`. Logs each new obstacle.
    async fn may_rejoin(&mut self) -> bool {
        let Some(join) = &self.config.join else { return false };
        if !may_restart(self.config) || !self.checks.is_query_due() {
            return false;
        }

        let query = joining::check_replacement(self.config, join, self.disk, self.member);
        if let Err(reason) = query.await {
            if reason != self.logged_obstacle {
                tracing::warn!(reason, "this member does not join its cluster again yet");
                self.logged_obstacle = reason;
            }
            return false;
        }

        // A copy may have begun during the query.
        block_in_place(|| are_empty(&**self.disk, &self.paths))
    }
}

/// How long each state that ends the wait has lasted.
struct Checks {
    /// Where the directories were while the member ran.
    volumes: Volumes,
    copy: CopyProgress,
    /// The consecutive checks that found no file, on the original volumes.
    empty: u32,
    /// The consecutive checks that found a deleted mount.
    unreachable: u32,
}

impl Checks {
    fn new(volumes: Volumes) -> Self {
        Self { volumes, copy: CopyProgress::default(), empty: 0, unreachable: 0 }
    }

    /// Fails with the reason to wait.
    fn check(
        &mut self,
        disk: &dyn Disk,
        paths: &Paths,
        deleted_mount: Option<PathBuf>,
    ) -> Result<Outcome, String> {
        if let Some(point) = deleted_mount {
            self.empty = 0;
            self.unreachable += 1;
            let reason = format!(
                "the source of the mount at {} was deleted, so no copy can reach it; a restart \
                 must mount it again",
                point.display()
            );
            let has_lasted = self.unreachable > UNREACHABLE_CHECKS_MAX;
            return if has_lasted { Ok(Outcome::Unreachable(reason)) } else { Err(reason) };
        }

        self.unreachable = 0;
        // After an unmount, a join would store the data on the disk below the mount point.
        let may_join = are_empty(disk, paths) && Volumes::of(disk, paths) == self.volumes;
        self.empty = if may_join { self.empty + 1 } else { 0 };
        self.copy.check(disk, paths).map(|()| Outcome::Complete)
    }

    /// Whether to find out now if the member could join again.
    fn is_query_due(&self) -> bool {
        let first_due = EMPTY_CHECKS_MAX + 1;
        self.empty >= first_due && (self.empty - first_due).is_multiple_of(CHECKS_PER_QUERY)
    }
}

/// Whether neither a copy nor a restore has stored a file.
fn are_empty(disk: &dyn Disk, paths: &Paths) -> bool {
    [paths.member(), &paths.wal].into_iter().all(|dir| {
        holds_no_file(disk, dir, DEPTH_MAX)
            && holds_no_file(disk, &dir.with_added_extension(RESTORING_EXTENSION), DEPTH_MAX)
    })
}

fn holds_no_file(disk: &dyn Disk, dir: &Path, depth: usize) -> bool {
    let entries = match disk.list(dir) {
        Ok(entries) => entries,
        // A copy by another user may be unreadable until it is finished.
        Err(error) => return error.kind() == ErrorKind::NotFound,
    };
    // The root of a volume has this directory, which only root can read.
    let mut entries = entries.iter().filter(|entry| entry.name != "lost+found");
    entries.all(|it| it.is_dir && depth > 0 && holds_no_file(disk, &dir.join(&it.name), depth - 1))
}

/// What the previous checks have found.
#[derive(Default)]
struct CopyProgress {
    files: Vec<FileState>,
    unchanged_checks: u32,
}

/// The attributes that change while a file is copied.
#[derive(PartialEq, Eq)]
struct FileState {
    path: PathBuf,
    metadata: Metadata,
    inode: Option<Inode>,
}

impl CopyProgress {
    /// Fails with the reason to wait.
    fn check(&mut self, disk: &dyn Disk, paths: &Paths) -> Result<(), String> {
        // A missing file or an unreadable directory leaves the progress reset.
        let previous = std::mem::take(self);
        let mut files = Vec::new();
        for dir in [paths.member(), &paths.snap, &paths.wal] {
            files.extend(file_states(disk, dir)?);
        }

        let database = paths.database();
        let mut missing = Vec::new();
        if !files.iter().any(|file| file.path == database && file.metadata.len > 0) {
            missing.push(format!("there is no database at {}", database.display()));
        }
        if startup::is_first_start(disk, paths) {
            missing.push(format!("there is no WAL in {}", paths.wal.display()));
        }
        if !missing.is_empty() {
            return Err(missing.join(", and "));
        }

        if files == previous.files {
            self.unchanged_checks = previous.unchanged_checks + 1;
        }
        self.files = files;
        if self.unchanged_checks < UNCHANGED_CHECKS_MIN {
            return Err("its files may still be changing".to_owned());
        }
        Ok(())
    }
}

fn file_states(disk: &dyn Disk, dir: &Path) -> Result<Vec<FileState>, String> {
    let unreadable = |error| format!("cannot list {}: {}", dir.display(), go_error_text(&error));
    let mut states = Vec::new();
    for entry in disk.list(dir).map_err(unreadable)? {
        let path = dir.join(entry.name);
        // The copy may have renamed the file meanwhile.
        if let Ok(metadata) = disk.metadata(&path) {
            states.push(FileState { metadata, inode: disk.inode(&path).ok(), path });
        }
    }
    Ok(states)
}

#[cfg(test)]
#[path = "rejoin_test.rs"]
mod rejoin_tests;

#[cfg(test)]
mod tests {
    use std::fs;

    use env::RealDisk;

    use super::*;

    #[test]
    fn copy_is_complete_only_with_a_database_a_wal_and_no_recent_change() {
        let folder = harness::Folder::new("slow-copy").unwrap();
        let paths = Paths::new(folder.path(), None);
        let mut progress = CopyProgress::default();
        let mut assert_waits = |expected: &str| {
            for _ in 0..UNCHANGED_CHECKS_MIN {
                let reason = progress.check(&RealDisk, &paths).unwrap_err();
                assert!(reason.contains(expected), "{reason}");
            }
        };
        assert_waits("cannot list");

        fs::create_dir_all(&paths.snap).unwrap();
        fs::create_dir_all(&paths.wal).unwrap();
        fs::write(paths.database(), "").unwrap();
        assert_waits("no database");

        fs::write(paths.database(), "pages").unwrap();
        assert_waits("no WAL");

        fs::write(paths.wal.join("0000000000000000-0000000000000000.wal"), "records").unwrap();
        assert_waits("changing");
        for content in ["records", "more records"] {
            fs::write(paths.wal.join(".partial"), content).unwrap();
            assert_waits("changing");
        }
        assert_eq!(progress.check(&RealDisk, &paths), Ok(()));
    }

    /// The first of 100 checks after which the member would query its cluster.
    fn first_query(checks: &mut Checks, paths: &Paths) -> Option<u32> {
        (0..100).find(|_| checks.check(&RealDisk, paths, None).is_err() && checks.is_query_due())
    }

    #[test]
    fn any_file_of_a_copy_or_a_restore_postpones_a_join() {
        let folder = harness::Folder::new("slow-copy").unwrap();
        let paths = Paths::new(&folder.path().join("data"), Some(&folder.path().join("wal")));
        let mut checks = Checks::new(Volumes::of(&RealDisk, &paths));
        assert_eq!(first_query(&mut checks, &paths), Some(EMPTY_CHECKS_MAX));
        assert_eq!(first_query(&mut checks, &paths), Some(CHECKS_PER_QUERY - 1));

        for name in [
            "data/member/join",
            "data/member/snap/.db.partial",
            "data/member.restoring/snap/db",
            "wal/.partial",
            "wal/restoring/0.tmp",
            "wal.restoring/0.tmp",
        ] {
            let file = folder.path().join(name);
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(&file, "").unwrap();
            assert_eq!(first_query(&mut checks, &paths), None, "{name}");

            fs::remove_file(&file).unwrap();
            assert_eq!(first_query(&mut checks, &paths), Some(EMPTY_CHECKS_MAX), "{name}");
        }

        // A listing that fails for another reason than a missing directory.
        fs::remove_dir_all(&paths.wal).unwrap();
        fs::write(&paths.wal, "").unwrap();
        assert_eq!(first_query(&mut checks, &paths), None);
    }

    #[test]
    fn directory_below_the_searched_depth_counts_as_a_file() {
        let folder = harness::Folder::new("deep").unwrap();
        let paths = Paths::new(folder.path(), None);
        for (depth, is_empty) in [(DEPTH_MAX, true), (DEPTH_MAX + 1, false)] {
            fs::create_dir_all(paths.member().join("d/".repeat(depth))).unwrap();
            assert_eq!(are_empty(&RealDisk, &paths), is_empty);
        }
    }

    #[test]
    fn directory_on_another_volume_prevents_a_join() {
        let folder = harness::Folder::new("unmounted").unwrap();
        let paths = Paths::new(&folder.path().join("missing"), None);
        let elsewhere = Path::new("/dev");

        for former in
            [Paths::new(elsewhere, Some(&paths.wal)), Paths::new(&paths.data, Some(elsewhere))]
        {
            let mut checks = Checks::new(Volumes::of(&RealDisk, &former));
            assert_eq!(first_query(&mut checks, &paths), None);
        }
    }

    #[test]
    fn only_a_deleted_mount_ends_the_wait_for_a_missing_directory() {
        let folder = harness::Folder::new("deleted-mount").unwrap();
        let paths = Paths::new(&folder.path().join("missing"), None);
        let mut checks = Checks::new(Volumes::of(&RealDisk, &paths));
        for _ in 0..=2 * UNREACHABLE_CHECKS_MAX {
            checks.check(&RealDisk, &paths, deleted_mount::find(&paths)).unwrap_err();
        }
        assert!(checks.is_query_due());

        for _ in 0..UNREACHABLE_CHECKS_MAX {
            checks.check(&RealDisk, &paths, Some(paths.data.clone())).unwrap_err();
            assert!(!checks.is_query_due(), "a join could store no file");
        }
        let outcome = checks.check(&RealDisk, &paths, Some(paths.data.clone()));
        assert!(matches!(outcome, Ok(Outcome::Unreachable(_))), "{outcome:?}");
    }
}
