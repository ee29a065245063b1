//! Removes expired objects while they are listed, so that memory holds one batch of names.
//!
//! Some file systems skip names in a directory that changes. The next removal finds those objects.

use std::io;

use backup::layout::{Head, Object, Scan, StoredFull, Timeline};
use backup::store::{BackupStore, DELETE_OBJECTS_MAX, Failure};
use backup::{Catalog, Target};

/// Removes what a timeline's last point does not need, unless that point is lost.
pub fn retire(store: &dyn BackupStore, timeline: Timeline, head: &Head) -> io::Result<()> {
    let plan = Catalog::load_recent(store, timeline, Target::Newest)?.plan(Target::Newest);
    let Some(base) = plan.map(|plan| plan.base).min(head.full) else { return Ok(()) };
    let reason = "a later timeline continues this one, which has not changed for the retention";
    remove_before(store, timeline, base.link.index, base.time_ms, reason)
}

/// Removes the objects that no point from this index and time on needs. Those are the objects
/// before the newest full snapshot that is within both limits, and not known to be corrupt.
pub fn remove_before(
    store: &dyn BackupStore,
    timeline: Timeline,
    index: u64,
    time_ms: u64,
    reason: &str,
) -> io::Result<()> {
    let (named, stored) = match Head::read_with_ledger(store, timeline) {
        Ok((head, ledger)) => (head.full, ledger.stored),
        Err(error) if Failure::is(&error) => return Err(error),
        Err(_) => (None, Vec::new()),
    };

    let fulls = Scan::fulls(timeline);
    let mut base = None;
    fulls.run(store, &mut |full, _| {
        let is_corrupt = StoredFull::find(&stored, full).is_some_and(|it| it.corrupt);
        if full.link.index <= index && full.time_ms <= time_ms && !is_corrupt {
            base = base.max(Some(full));
        }
        Ok(())
    })?;
    let Some(base) = base else { return Ok(()) };
    env::planted!("backup-expires-base", base = fulls.last(store)?.unwrap_or(base));

    // Snapshots go first, so that no listing shows a broken range.
    let mut objects = remove(store, timeline, &fulls, &|full| full < base && Some(full) != named)?;
    let logs = Scan::logs(timeline).within(0..=base.link.index);
    objects += remove(store, timeline, &logs, &|log| log.link.index <= base.link.index)?;
    if objects > 0 {
        tracing::info!(%timeline, objects, reason, "removed expired backup objects");
    }
    Ok(())
}

/// Returns the number of removed objects.
fn remove(
    store: &dyn BackupStore,
    timeline: Timeline,
    scan: &Scan,
    is_expired: &dyn Fn(Object) -> bool,
) -> io::Result<usize> {
    let mut count = 0;
    let mut batch = Vec::new();
    scan.run(store, &mut |object, _| {
        if is_expired(object) {
            count += 1;
            batch.push(timeline.path(object));
        }
        if batch.len() == DELETE_OBJECTS_MAX {
            store.delete(&batch)?;
            batch.clear();
        }
        Ok(())
    })?;

    if !batch.is_empty() {
        store.delete(&batch)?;
    }
    Ok(count)
}
