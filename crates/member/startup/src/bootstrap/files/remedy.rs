//! Chooses the command that lets a member go on after it has refused its files.
//!
//! Invariant: no command deletes a database, a WAL segment or a snapshot.

use std::path::{Path, PathBuf};

use data_dir::state_file::StateFile;
use data_dir::{MemberDir, Paths};
use display::shell_word;
use env::Disk;
use member_base::{CorruptFile, Error, Options};

use super::stored_members::{is_sole_voter_in_database, is_sole_voter_in_whole_log};
use super::wal_summary::WalSummary;
use crate::bootstrap::copied::newer_files;

/// A restore lowers the term, which Patroni accepts only with a new cluster ID.
const NEW_TOKEN: &str = "--initial-cluster-token=restored-$(date +%s)";

/// What an operator can do about a failed start.
#[derive(Debug)]
pub struct Remedy {
    /// The cause, and what the command keeps.
    pub message: &'static str,
    /// A line for a POSIX shell.
    pub command: String,
}

impl Remedy {
    /// The remedy for a start that has failed with `error`, if a command can help.
    #[must_use]
    pub fn of(disk: &dyn Disk, options: &Options, error: &Error) -> Option<Self> {
        let paths = &options.paths;
        let is_sole = || is_sole_voter_in_database(disk, options) == Some(true);
        match error {
            Error::RestoredWalElsewhere { .. } => Some(move_wal(disk, paths)),
            Error::WalBeforeRestore { .. } => is_sole().then(|| repeat_restore(options)),
            Error::LogMissing { index, .. } => {
                let in_default_dir = WalSummary::read(disk, &MemberDir::inside(&paths.data).wal());
                if in_default_dir.is_some_and(|wal| wal.last >= *index) {
                    return Some(move_wal(disk, paths));
                }
                is_sole().then(|| restore_without_wal(options))
            }
            Error::DatabaseMissing { can_replay: true, .. } => Some(replay_wal(disk, paths)),
            _ if error.is_corruption() => for_corruption(disk, options, error),
            _ => None,
        }
    }
}

/// Logs the [`Remedy`] for `error`, if there is one.
pub fn log_remedy(disk: &dyn Disk, options: &Options, error: &Error) {
    if options.force_new_cluster
        && let Error::Wal(wal::Error::Short { last, needed, .. }) = error
    {
        // Go's line for this refusal, which its `e2e` suite requires.
        tracing::error!("adjusted-commit-index" = %needed, "last-wal-entry-index" = %last,
            "adjusted commit index is ahead of the last WAL entry");
    }
    if let Some(Remedy { message, command }) = Remedy::of(disk, options, error) {
        tracing::error!(command, "{message}");
    }
}

fn for_corruption(disk: &dyn Disk, options: &Options, error: &Error) -> Option<Remedy> {
    let paths = &options.paths;
    let (file, _) = CorruptFile::of(error)?;
    let newer = Vec::from_iter(newer_files(disk, paths).iter().map(|path| quoted(path)));
    let is_mismatch =
        matches!(error, Error::Wal(wal::Error::Short { .. }) | Error::DatabaseMissing { .. });

    let is_sole = is_sole_voter_in_database(disk, options);
    // A member with other voters repairs itself, so a command helps only without a quorum.
    if is_sole == Some(false) {
        if !is_mismatch && newer.is_empty() {
            return None;
        }
        return Some(Remedy {
            message: "the directory lacks synced writes, like a copy of a running member; start it \
                      again once a quorum of the others runs, or, if no such quorum is left, stop \
                      all members and run this command for each",
            command: format!("etcdutl recover plan {}", quoted(&paths.data)),
        });
    }

    // A rebuild from the WAL keeps every write, so it is preferred to a restore.
    if file == CorruptFile::Database
        && newer.is_empty()
        && is_sole_voter_in_whole_log(disk, options)
    {
        return Some(rebuild_database(disk, paths));
    }

    if is_sole.is_none() {
        // The other commands need a readable database.
        None
    } else if is_mismatch {
        Some(Remedy {
            message: "the WAL and the database are from different moments; to go on with what the \
                      database has, run this command and start the member on the new directories",
            command: restore(options, &options.paths.database()),
        })
    } else if !newer.is_empty() {
        Some(Remedy {
            message: "synced writes are missing: the disk lost them, or the directory was copied \
                      while the member ran; to start without them, run this command",
            command: format!("rm {}", newer.join(" ")),
        })
    } else if file == CorruptFile::Wal {
        Some(restore_without_wal(options))
    } else {
        None
    }
}

/// Moves files, because an existing `--wal-dir` may be a mount point or hold the operator's files.
fn move_wal(disk: &dyn Disk, paths: &Paths) -> Remedy {
    let source = MemberDir::inside(&paths.data).wal();
    let target = quoted(&paths.wal);
    let wal_files = |dir| globs(disk, dir, &["wal", "tmp"]);

    let mut steps = Vec::new();
    if disk.exists(&paths.wal).unwrap_or(true) {
        let old = wal_files(&paths.wal);
        if !old.is_empty() {
            let [_, kept] = unused_replaced_dirs(disk, paths);
            steps.push(set_aside(&old, &kept));
        }
        steps.push(format!("mv {} {target}", wal_files(&source).join(" ")));
    } else {
        // A moved directory keeps its owner.
        let wal = absolute(&paths.wal);
        if let Some(parent) = wal.parent()
            && !disk.exists(parent).unwrap_or(true)
        {
            steps.push(format!("mkdir -p {}", quoted(parent)));
        }
        steps.push(format!("mv {} {target}", quoted(&source)));
    }
    Remedy {
        message: "the WAL of this database is not in --wal-dir; check that its volume is mounted, \
                  run this command to move the WAL there, and start the member again",
        command: steps.join(" && "),
    }
}

fn replay_wal(disk: &dyn Disk, paths: &Paths) -> Remedy {
    Remedy {
        message: "the database is outdated, but the WAL has all later writes; to apply them, run \
                  this command and start the member again",
        command: format!("touch {}", quoted(&paths.state_files(disk).path(StateFile::ReplayWal))),
    }
}

/// A start without a database and without snapshot files applies the whole WAL.
fn rebuild_database(disk: &dyn Disk, paths: &Paths) -> Remedy {
    let mut files = vec![quoted(&paths.database())];
    files.extend(globs(disk, &paths.snap, &["snap"]));
    let [kept, _] = unused_replaced_dirs(disk, paths);
    Remedy {
        message: "the database is unusable, but the WAL goes back to the first entry; to rebuild \
                  the database from it, run this command and start the member again",
        command: set_aside(&files, &kept),
    }
}

/// Restores a copy, because `etcdutl` applies the WAL that lies beside a member's own database.
fn repeat_restore(options: &Options) -> Remedy {
    let database = options.paths.database();
    let copy = restored_dir(&options.paths.data).with_added_extension("db");
    let restore = restore(options, &copy);
    Remedy {
        message: "only the database was restored; to serve it without the old WAL, run this \
                  command and start the member on the new directories",
        command: format!("cp {} {} && {restore}", quoted(&database), quoted(&copy)),
    }
}

fn restore_without_wal(options: &Options) -> Remedy {
    Remedy {
        message: "the WAL is corrupt or missing; to go on with the database, which lacks the last \
                  writes before a crash, run this command and start the member on the new \
                  directories",
        command: restore(options, &options.paths.database()),
    }
}

/// The command that restores `database` as this sole member, beside its directories.
fn restore(options: &Options, database: &Path) -> String {
    let paths = &options.paths;
    let name = options.name.trim();
    let urls = Vec::from_iter(options.peer_urls.iter().map(ToString::to_string));
    let members = Vec::from_iter(urls.iter().map(|url| format!("{name}={url}")));

    let mut words = vec![
        format!("etcdutl snapshot restore --skip-hash-check {}", quoted(database)),
        format!("--name={}", shell_word(name)),
        format!("--initial-advertise-peer-urls={}", shell_word(urls.join(","))),
        format!("--initial-cluster={}", shell_word(members.join(","))),
        NEW_TOKEN.to_owned(),
        format!("--data-dir={}", quoted(&restored_dir(&paths.data))),
    ];
    if paths.has_separate_wal() {
        words.push(format!("--wal-dir={}", quoted(&restored_dir(&paths.wal))));
    }
    words.join(" ")
}

fn restored_dir(dir: &Path) -> PathBuf {
    absolute(dir).with_added_extension("restored")
}

fn set_aside(files: &[String], dir: &Path) -> String {
    format!("mkdir {0} && mv {1} {0}", quoted(dir), files.join(" "))
}

fn unused_replaced_dirs(disk: &dyn Disk, paths: &Paths) -> [PathBuf; 2] {
    let mut number = 1;
    while paths.replaced_dirs(number).iter().any(|dir| disk.exists(dir).unwrap_or(false)) {
        number += 1;
    }
    paths.replaced_dirs(number)
}

/// A pattern for each of the extensions that occurs in `dir`. One without a match would fail `mv`.
fn globs(disk: &dyn Disk, dir: &Path, extensions: &[&str]) -> Vec<String> {
    let entries = disk.list(dir).unwrap_or_default();
    let suffixes = extensions.iter().map(|extension| format!(".{extension}"));
    suffixes
        .filter(|suffix| entries.iter().any(|entry| entry.name.ends_with(suffix)))
        .map(|suffix| format!("{}/*{suffix}", quoted(dir)))
        .collect()
}

/// A command needs absolute paths, because the operator's working directory may differ.
fn absolute(path: &Path) -> PathBuf {
    std::path::absolute(path).unwrap_or_else(|_| path.to_owned())
}

fn quoted(path: &Path) -> String {
    shell_word(absolute(path).as_os_str().as_encoded_bytes())
}
