//! Checks that no removal costs a point that is younger than the retention in true time, whatever
//! the members' wall clocks show, or a timeline's last point.

use std::sync::Arc;
use std::time::Duration;

use backup::{Catalog, Range};
use env::Monotonic;

use super::Bucket;

/// Compares the store with its timelines `before` a removal.
pub(super) fn check(bucket: &Arc<Bucket>, before: &[Catalog]) {
    // A member's monotonic clock may be a tenth too fast.
    let retention = bucket.flags.retention * 9 / 10;
    let cutoff = Monotonic(bucket.kernel.now().0.saturating_sub(retention.as_nanos() as u64));
    let (oldest, after) = (bucket.revision_at(cutoff) + 1, bucket.catalogs());
    for catalog in before {
        let same = after.iter().find(|other| other.timeline == catalog.timeline);
        let (had, left) = (catalog.ranges(), same.map(Catalog::ranges).unwrap_or_default());
        let Some(newest) = had.last().filter(|_| had != left) else { continue };
        bucket.kernel.event("backup: objects expire");
        for Range { first, last } in &had {
            let from = oldest.min(newest.last.revision).max(first.revision);
            let covers =
                |it: &Range| it.first.revision <= from && last.revision <= it.last.revision;
            if from <= last.revision && !left.iter().any(covers) {
                let message = format!("revision {from} expires early: {had:?} became {left:?}");
                bucket.kernel.after(Duration::ZERO, |sim| sim.oracles.report(message));
            }
        }
    }
}
