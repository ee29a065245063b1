//! Removes the state files of the data that a restore has replaced.
//!
//! A procedure for Go etcd knows only `member/snap` and `member/wal`, and may leave the files
//! beside them. They are recognized by content alone: the WAL is as a restore wrote it, but a state
//! file records an event that needs a leader. No defragmentation, copy or run of Go etcd leads back
//! to such a WAL.

use data_dir::Paths;
use data_dir::state_file::{AfterRestore, StateFile, StateFiles};
use env::Disk;
use member_base::Error;
use membership::history::Record;
use proto::raftpb::HardState;

/// The term of a restore's hard state. Every election has a later one.
const RESTORED_TERM: u64 = 1;

/// Removes the state files from before a restore. Must precede every use of them.
pub fn discard_leftovers(disk: &dyn Disk, paths: &Paths) -> Result<(), Error> {
    let files = paths.state_files(disk);
    if !shows_used_log(files) || is_unused_restore(disk, paths) != Some(true) {
        return Ok(());
    }

    // A second restore of one snapshot can yield the state before the old database's last commit,
    // which the old checksums would take for a lost commit.
    let checksums = paths.checksums();
    match disk.remove_file(&checksums) {
        Ok(()) => tracing::info!("removed the page checksums from before the restore"),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
        Err(error) => return Err(Error::io("remove", &checksums, error)),
    }

    // The files that show the earlier run go last, so that a start after a crash removes the rest.
    let mut stale = Vec::from_iter(StateFile::that_are(AfterRestore::Stale));
    stale.sort_by_key(|file| *file == StateFile::History);
    for file in stale.into_iter().chain(StateFile::that_are(AfterRestore::ShowsRun)) {
        if files.has(file)? {
            tracing::info!(path = %files.path(file).display(),
                "removing a state file from before the restore");
            files.remove(file)?;
        }
    }
    Ok(())
}

/// Whether a state file shows that the directory has run. A file that cannot be read shows nothing,
/// and the start reports it later.
fn shows_used_log(files: StateFiles<'_>) -> bool {
    let record = files.parse(StateFile::History, Record::parse).ok().flatten();
    record.is_some_and(|it| !it.fits_unused_restore())
        || StateFile::that_are(AfterRestore::ShowsRun)
            .any(|marker| files.has(marker).unwrap_or(false))
}

/// Whether the WAL and the database are as a restore wrote them. Reads the WAL only up to its first
/// election. `None` if a file is unreadable, in use, or missing, as the database is in a resync.
pub(crate) fn is_unused_restore(disk: &dyn Disk, paths: &Paths) -> Option<bool> {
    let mut records = wal::records(disk, &paths.wal).ok()?;
    let mut commit = None;
    while let Some(record) = records.next().ok()? {
        if record.kind == wal::Kind::State {
            let state = HardState::decode(record.data).ok()?;
            // A bootstrap stores no vote.
            if state.term != RESTORED_TERM || state.vote == 0 {
                return Some(false);
            }
            commit = Some(state.commit);
        }
    }

    let commit = commit?;
    let database = backend::open_read_only(disk, &paths.database()).ok()?;
    Some(commit >= database.position().index.get())
}
