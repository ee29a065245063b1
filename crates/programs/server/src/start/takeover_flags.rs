//! Ignores the flags of a finished forced start that were left in a unit file.
//!
//! They are cleared in the configuration, because the backup, the repair and `--join` read them
//! too.

use config::Config;
use data_dir::state_file::StateFile;
use env::Disk;
use types::REVISION_BUMP;

use crate::options::options;

/// Clears both flags if they are stale. Must precede every other use of `config`.
pub fn clear_if_stale(config: &mut Config, disk: &dyn Disk) -> Result<(), node::Error> {
    if !startup::has_stale_takeover_flags(disk, &options(config))? {
        return Ok(());
    }

    let used_amount = match config.paths().state_files(disk).numbers(StateFile::TakenOver)? {
        Some([amount]) => amount,
        None => 0,
    };
    let next_amount = if used_amount == 0 { REVISION_BUMP } else { used_amount.saturating_add(1) };
    let hint = format!(
        "Remove the flag and any bump amount. To force a new cluster again, which removes all other \
         members, start with --force-new-cluster --force-new-cluster-bump-amount={next_amount}, or \
         start once without the flag and then with it"
    );
    tracing::warn!(
        hint,
        "ignoring --force-new-cluster, because an earlier start has used it, and the cluster has \
         other members again"
    );

    config.force_new_cluster = false;
    config.force_new_cluster_bump_amount = None;
    config.has_stale_takeover_flags = true;
    Ok(())
}

/// Removes the record of a forced start once the member has started without its flags.
pub fn forget_if_removed(config: &Config, disk: &dyn Disk) {
    if config.has_stale_takeover_flags || config.force_new_cluster {
        return;
    }
    if let Err(error) = config.paths().state_files(disk).remove(StateFile::TakenOver) {
        tracing::warn!(%error, "failed to remove the record of the last forced start");
    }
}
