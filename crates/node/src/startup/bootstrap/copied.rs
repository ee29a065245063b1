//! Starts a sole voter on a directory that was copied file by file while the member ran.
//!
//! The side files of such a copy can be newer than its WAL and database, which looks like lost
//! writes. They are removed, and the start's other checks decide whether the WAL and the database fit
//! each other. A member with other voters keeps them, and so repairs itself.

use std::path::PathBuf;

use backend::Bucket;
use data_dir::Paths;
use env::Disk;
use membership::Member;
use types::Index;

use crate::error::Error;
use crate::options::Options;

/// A file that is written only when the stored format changes.
fn reference(paths: &Paths) -> PathBuf {
    paths.format_file()
}

/// Marks the directory of a member that has started as the original.
pub(crate) fn stamp(disk: &dyn Disk, paths: &Paths) {
    if let Err(error) = wal::copies::stamp(disk, &paths.wal, &reference(paths)) {
        tracing::warn!(%error, "failed to stamp the WAL directory; the next start tries again");
    }
}

/// Whether the directory is a copy that no peer can repair. The database must be closed.
pub(super) fn is_sole_voters_copy(disk: &dyn Disk, options: &Options) -> bool {
    let paths = &options.paths;
    wal::copies::is_copy(disk, &paths.wal, &reference(paths))
        && is_sole_voter(disk, options) == Some(true)
}

/// Removes the newer side files of a sole voter's copy. Returns whether there were any.
pub(super) fn discard_newer_files(disk: &dyn Disk, paths: &Paths) -> Result<bool, Error> {
    let newer = newer_files(disk, paths);
    for path in &newer {
        tracing::info!(path = %path.display(), "removing a side file that is newer than the copied data");
        let removed = disk.remove_file(path);
        let synced = removed.and_then(|()| disk.sync_dir(path.parent().unwrap_or(path)));
        synced.map_err(|source| Error::io("remove", path, source))?;
    }
    Ok(!newer.is_empty())
}

pub(super) fn warn_of_missing_writes(last: Index) {
    tracing::warn!(
        "last-index" = last.get(),
        "the data directory was copied while the member ran; any writes that it acknowledged after \
         this index are missing"
    );
}

/// Logs how a member that failed with `error` can go on with the data that is left.
pub(crate) fn log_way_out(disk: &dyn Disk, options: &Options, error: &Error) {
    let Some(is_sole_voter) = error.is_corruption().then(|| is_sole_voter(disk, options)).flatten()
    else {
        return;
    };
    let quoted = |path: &PathBuf| display::shell_word(path.as_os_str().as_encoded_bytes());
    let newer = Vec::from_iter(newer_files(disk, &options.paths).iter().map(quoted));
    let is_mismatch =
        matches!(error, Error::Wal(wal::Error::Short { .. }) | Error::DatabaseMissing { .. });
    if !is_sole_voter && (is_mismatch || !newer.is_empty()) {
        tracing::error!(
            command = format!("etcdutl recover plan {}", quoted(&options.paths.data)),
            "the directory lacks synced writes, like a copy of a running member; start it again \
             once a quorum of the others runs, or, if no such quorum is left, stop all members and \
             run this command for each"
        );
    } else if is_mismatch {
        let database = quoted(&options.paths.database());
        tracing::error!(
            command = format!("etcdutl snapshot restore --skip-hash-check {database}"),
            "the WAL and the database are from different moments; to go on with what the database \
             has, run this command with the member's name and URLs and a new --data-dir"
        );
    } else if !newer.is_empty() {
        tracing::error!(
            command = format!("rm {}", newer.join(" ")),
            "synced writes are missing: the disk lost them, or the directory was copied while the \
             member ran; to start without them, run this command"
        );
    }
}

/// The side files that describe writes which the database or the WAL lacks. The one with the stamp is
/// last. The start reports a file that cannot be read.
fn newer_files(disk: &dyn Disk, paths: &Paths) -> Vec<PathBuf> {
    let mut newer = Vec::new();
    if backend::checksums_are_newer(disk, &paths.database(), &paths.checksums()).unwrap_or(false) {
        newer.push(paths.checksums());
    }
    if wal::copies::offsets_are_newer(disk, &paths.wal).unwrap_or(false) {
        newer.push(paths.wal.join(wal::DURABLE_OFFSETS_FILE));
    }
    newer
}

/// `None` if the database is unreadable, in use or empty.
fn is_sole_voter(disk: &dyn Disk, options: &Options) -> Option<bool> {
    let voters = || {
        let state = backend::open_read_only(disk, &options.paths.database()).ok()?;
        let rows = state.rows(Bucket::Members).ok()?;
        let members = rows.iter().map(|(_, row)| Member::from_json(row).ok());
        let members = members.collect::<Option<Vec<_>>>()?;
        Some(Vec::from_iter(members.iter().filter(|it| !it.is_learner).map(|it| it.id)))
    };
    let me = || {
        let metadata = wal::find_metadata(disk, &options.paths.wal).ok()??;
        Some(super::decode_metadata(&metadata).ok()?.1)
    };
    let (voters, me) = voters().zip(me())?;
    let is_sole = voters == [me] || options.force_new_cluster;
    (is_sole || !voters.is_empty()).then_some(is_sole)
}
