//! Refuses a restored database beside a WAL from before the restore.
//!
//! A restore with the same flags yields the same IDs, and resets the database to the first term. The
//! old WAL then seems to continue it. So does the right WAL after a crash before the first commit,
//! which must start. A refusal therefore needs evidence, and a file that cannot be read gives none.
//!
//! Invariant: no file is changed.

use backend::schema::member;
use backend::{Bucket, Committed};
use data_dir::state_file::StateFile;
use data_dir::{MemberDir, Paths};
use env::Disk;
use types::Index;

use super::wal_summary::WalSummary;
use crate::database;
use crate::environment::Env;
use crate::error::Error;
use crate::options::Options;
use crate::pipeline::raft::BOOTSTRAP_TERM;

/// Checks that a database which has applied nothing since a restore has that restore's WAL.
pub(crate) async fn check_restored_wal(env: &Env, options: &Options) -> Result<(), Error> {
    let disk = &*env.disk;
    let paths = &options.paths;
    let Ok(state) = database::open_read_only(env, options).await else { return Ok(()) };
    let position = state.position();
    // etcd 3.4 stores no term.
    let may_be_restored = position.index > Index(0) && position.term.get() <= BOOTSTRAP_TERM;
    if !may_be_restored || is_being_replaced(disk, paths) {
        return Ok(());
    }

    let wal = WalSummary::read(disk, &paths.wal);
    let is_old = wal.as_ref().is_some_and(|wal| predates_restore(disk, options, &state, wal));

    // Once the member has run, a restored WAL in the default directory is only a leftover.
    if has_restored_wal_in_default_dir(disk, paths, position.index) {
        let is_unfit = match &wal {
            Some(wal) => !has_run(disk, paths) && !leaves_unchanged(wal, &state),
            None => super::is_first_start(disk, paths),
        };
        if is_old || is_unfit {
            let restored = MemberDir::inside(&paths.data).wal();
            return Err(Error::RestoredWalElsewhere { restored, dir: paths.wal.clone() });
        }
    }
    if is_old {
        return Err(Error::WalBeforeRestore { database: paths.database(), dir: paths.wal.clone() });
    }
    Ok(())
}

/// Whether the database is restored, and `wal` would change it although it was not written for it.
fn predates_restore(
    disk: &dyn Disk,
    options: &Options,
    state: &Committed,
    wal: &WalSummary,
) -> bool {
    let paths = &options.paths;
    let index = state.position().index;

    // The first term only adds the members, so keys can only come from a restore.
    let member_count = state.rows(Bucket::Members).map_or(0, |rows| rows.len() as u64);
    let is_in_first_term = index <= wal.last_initial || index.get() == member_count;
    let has_keys = state.last_record().is_ok_and(|record| record.is_some());
    if !is_in_first_term || !has_keys || wal.last_change <= index {
        return false;
    }

    if wal.began_empty() {
        return true;
    }

    // A lost first commit is corruption, which peers can repair.
    if backend::checksums_are_newer(disk, &paths.database(), &paths.checksums()).unwrap_or(false) {
        return false;
    }
    // A member commits its database before it takes a snapshot.
    if wal.last_sole_snapshot > index {
        return true;
    }

    // The WAL is from a restore too. The checksums show which database the member last ran on.
    has_run(disk, paths)
        && !options.unsafe_no_fsync
        && backend::checksums_are_foreign(disk, &paths.database(), &paths.checksums())
            .unwrap_or(false)
}

/// Whether a start on `wal` serves the database as it is.
fn leaves_unchanged(wal: &WalSummary, state: &Committed) -> bool {
    // A restore by etcd 3.4 may store no members.
    let rows = state.rows(Bucket::Members).unwrap_or_default();
    let is_listed =
        |id| rows.is_empty() || rows.iter().any(|(key, _)| key[..] == member::key(id)[..]);
    let index = state.position().index;
    !wal.is_corrupt
        && (wal.last_change..=wal.last).contains(&index)
        && wal.member.is_some_and(is_listed)
}

fn has_restored_wal_in_default_dir(disk: &dyn Disk, paths: &Paths, index: Index) -> bool {
    paths.has_separate_wal()
        && WalSummary::read(disk, &MemberDir::inside(&paths.data).wal())
            .is_some_and(|wal| wal.is_unused_restore() && wal.last == index)
}

/// Whether oxetcd has started on this `member` directory. A restore writes neither file.
fn has_run(disk: &dyn Disk, paths: &Paths) -> bool {
    let files = paths.state_files(disk);
    [StateFile::Format, StateFile::History].into_iter().any(|file| files.has(file).unwrap_or(false))
}

/// Whether a peer's database waits to be installed, after a snapshot, a repair or a resync.
fn is_being_replaced(disk: &dyn Disk, paths: &Paths) -> bool {
    disk.list(&paths.snap).map_or(true, |all| all.iter().any(|it| it.name.ends_with(".snap.db")))
}
