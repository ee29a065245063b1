//! Ignores the flags of a finished takeover that were left in a unit file.
//!
//! They are cleared in the configuration, because the backup, the repair and `--join` read them
//! too.

use config::Config;
use data_dir::state_file::StateFile;
use env::Disk;

use crate::options::options;

/// Clears both flags if they are stale. Must precede every other use of `config`.
pub fn clear_if_stale(config: &mut Config, disk: &dyn Disk) -> Result<(), node::Error> {
    if !node::has_stale_takeover_flags(disk, &options(config))? {
        return Ok(());
    }
    let hint = format!(
        "Remove both settings. To take over again, and remove all other members, start with \
         --force-new-cluster-bump-amount={}",
        config.force_new_cluster_bump_amount.saturating_add(1)
    );
    tracing::warn!(
        hint,
        "ignoring --force-new-cluster and its bump amount, because that takeover has finished"
    );

    config.force_new_cluster = false;
    config.force_new_cluster_bump_amount = 0;
    config.has_stale_takeover_flags = true;
    Ok(())
}

/// Removes the record of a takeover once the member has started without its flags.
pub fn forget_if_removed(config: &Config, disk: &dyn Disk) {
    if config.has_stale_takeover_flags || options(config).is_takeover() {
        return;
    }
    if let Err(error) = config.paths().state_files(disk).remove(StateFile::TakenOver) {
        tracing::warn!(%error, "failed to remove the record of the last takeover");
    }
}
