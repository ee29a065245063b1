//! The restore of `--restore-from-backup=auto`.

use backup::layout::Timeline;
use backup::store::BackupStore;
use backup::{RestoreError, Target, newest};
use membership::Member;

use super::Restore;
use super::source::Source;
use crate::error::{Result, restore_error};
use crate::restore::{Destination, NewCluster, Staging, publish};

/// Restores the newest point of `timeline`, at a revision that it reserves in `store`. Returns the
/// members of the backup's cluster.
pub fn restore_newest(
    source: Source,
    store: &dyn BackupStore,
    timeline: Timeline,
    cluster: &NewCluster,
    destination: &Destination,
    now_ms: u64,
) -> Result<Vec<Member>, RestoreError> {
    let catalogs = source.catalogs(Some(&timeline.to_string())).map_err(restore_error)?;
    let mut restore = Restore::new(source, catalogs, Target::Newest).map_err(restore_error)?;

    let staging = Staging::create(destination).map_err(restore_error)?;
    let (point, summary) = restore.stage(&staging.member, now_ms).map_err(restore_error)?;

    // Clients may have seen later revisions than the backup has, which must not be used again.
    let revision = newest::reserve_revision(store).map_err(RestoreError::new)?;
    publish(staging, summary, cluster, revision.abs_diff(point.revision)).map_err(restore_error)?;
    Ok(restore.members)
}
