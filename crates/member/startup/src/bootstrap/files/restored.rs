//! Refuses a restored database beside a WAL from before the restore.
//!
//! `wal_fit` recognizes such a WAL. This module also looks for the right one outside `--wal-dir`.
//!
//! Invariant: no file is changed.

use backend::schema::member;
use backend::{Bucket, Committed};
use data_dir::{MemberDir, Paths};
use env::Disk;
use member_base::{Env, Error, Options};
use types::Index;

use super::wal_fit::{has_run, may_be_newly_restored, predates_restore};
use super::wal_summary::WalSummary;
use crate::database;
use crate::empty_start::is_first_start;

/// Checks that a database which has applied nothing since a restore has that restore's WAL.
pub async fn check_restored_wal(env: &Env, options: &Options) -> Result<(), Error> {
    let disk = &*env.disk;
    let paths = &options.paths;
    let Ok(state) = database::open_read_only(env, options).await else { return Ok(()) };
    if !may_be_newly_restored(disk, paths, &state) {
        return Ok(());
    }

    let wal = WalSummary::read(disk, &paths.wal);
    let is_synced = !options.unsafe_no_fsync;
    let is_old =
        wal.as_ref().is_some_and(|wal| predates_restore(disk, paths, &state, wal, is_synced));

    // Once the member has run, a restored WAL in the default directory is only a leftover.
    if has_restored_wal_in_default_dir(disk, paths, state.position().index) {
        let is_unfit = match &wal {
            Some(wal) => !has_run(disk, paths) && !leaves_unchanged(wal, &state),
            None => is_first_start(disk, paths),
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
