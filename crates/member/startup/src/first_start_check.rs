//! Checks the directory of a member without a WAL, before it changes anything in its cluster.

use std::sync::Arc;

use member_base::{Env, Error, Options};
use snap::Snapshots;

use crate::bootstrap::{BootContext, check_database_is_unused, check_restored_wal, log_remedy};
use crate::database;
use crate::empty_start::is_first_start;
use crate::repair::finish_wal_replacement;

/// Checks that a first start can use the database that is in the directory, if there is one. Waits
/// while another process has it open, and creates no WAL.
///
/// # Errors
/// If the database cannot be opened, or has entries, as with a wrong `--wal-dir`.
pub async fn check_first_start(env: &Env, options: &Options) -> Result<(), Error> {
    let disk = &*env.disk;
    let paths = &options.paths;
    if !disk.exists(&paths.database()).unwrap_or(true) {
        return Ok(());
    }

    // The WAL only seems to be missing if a repair was interrupted while it replaced the WAL.
    finish_wal_replacement(disk, &paths.wal)?;
    if !is_first_start(disk, paths) {
        return Ok(());
    }

    let checked = check_database(env, options).await;
    checked.inspect_err(|error| log_remedy(disk, options, error))
}

async fn check_database(env: &Env, options: &Options) -> Result<(), Error> {
    let paths = &options.paths;
    check_restored_wal(env, options).await?;

    let snapshots = Snapshots::new(Arc::clone(&env.disk), Arc::clone(&env.clock), &paths.snap);
    BootContext { env, options, snapshots: &snapshots }.remove_temporary_files();
    data_dir::create(&*env.disk, paths)?;

    let (backend, _committer) = database::open(env, options).await?;
    check_database_is_unused(&backend, paths)
}
