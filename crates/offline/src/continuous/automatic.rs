//! The restore of `--restore-from-backup=auto`.

use backup::layout::Timeline;
use backup::store::Store;
use backup::{Target, newest};
use membership::Member;

use super::Restore;
use super::source::Source;
use crate::error::Result;
use crate::restore::{Destination, NewCluster, Staging, publish};

/// Restores the newest point of `timeline`, at a revision that it reserves in `store`. Returns the
/// members of the backup's cluster.
pub fn restore_newest(
    source: Source,
    store: &dyn Store,
    timeline: Timeline,
    cluster: &NewCluster,
    destination: &Destination,
    now_ms: u64,
) -> Result<Vec<Member>> {
    let catalogs = source.catalogs(Some(&timeline.to_string()))?;
    let mut restore = Restore::new(source, catalogs, Target::Newest)?;
    let staging = Staging::create(destination)?;
    let (point, summary) = restore.stage(&staging.member, now_ms)?;
    publish(staging, summary, cluster, newest::reserve_revision(store)?.abs_diff(point.revision))?;
    Ok(restore.members)
}
