//! Hazards: settings with which a member starts, but loses data, causes an outage, or closes the
//! way back to Go etcd. Every other doubt of `--check-config` is only a warning.
//!
//! Invariant: a hazard fails the check only while a member runs on the directory. The check may be
//! a unit's `ExecStartPre`, where it must not keep a stopped member from starting.

use std::io;

use config::{Config, Quota};
use data_dir::Paths;
use env::Disk;
use startup::next_start::{is_wal_in_use, size_unless_full};

use crate::options::{is_first_start, options};

/// The hazards that depend on the member's data. Logs the one-time flags that have stayed.
pub fn of_data(config: &Config, disk: &dyn Disk) -> Vec<String> {
    let mut hazards = Vec::new();
    if is_first_start(config, disk) {
        let dir = config.wal_path();
        hazards
            .push(format!("{} has no WAL, so the member would start without data", dir.display()));
    } else if config.allow_empty_start {
        tracing::warn!(
            "allow-empty-start is set, so the member would start empty if it lost its data"
        );
    }

    if ignores_force_flags(config, disk) {
        tracing::warn!(
            "force-new-cluster is set, but ignored because an earlier start has used it"
        );
    } else if config.force_new_cluster {
        hazards
            .push("force-new-cluster is set, so a start can remove all other members".to_owned());
    }

    // The running member's quota is unknown here. A database that exceeds that one too already
    // has the NOSPACE alarm, and so a restart does no new harm.
    let paths = config.paths();
    match size_unless_full(disk, &paths) {
        Ok(Some(size)) => hazards.extend(exceeded_quota(config.quota, size)),
        Err(error) if matches!(disk.exists(&paths.database()), Ok(true)) => {
            tracing::warn!(%error, "cannot read the database, so the quota is not checked");
        }
        Ok(None) | Err(_) => {}
    }
    hazards
}

/// Whether the flags are those of a finished forced start. False in any doubt.
pub fn ignores_force_flags(config: &Config, disk: &dyn Disk) -> bool {
    startup::has_stale_takeover_flags(disk, &options(config)).unwrap_or(false)
}

/// Describes a quota that leaves no room in a database of `size` bytes.
pub fn exceeded_quota(quota: Quota, size: u64) -> Option<String> {
    match quota {
        Quota::Bytes(bytes) if bytes <= size => Some(format!(
            "quota-backend-bytes is {bytes}, but the database has {size} bytes, so the whole \
             cluster would reject puts"
        )),
        _ => None,
    }
}

/// Whether a member runs on the data directory, also if the configuration moves its WAL out of
/// there.
pub fn is_member_running(config: &Config, disk: &dyn Disk) -> io::Result<bool> {
    let default_wal = Paths::new(&config.data_dir, None).wal;
    Ok(is_wal_in_use(disk, &config.wal_path())? || is_wal_in_use(disk, &default_wal)?)
}
