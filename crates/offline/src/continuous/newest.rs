//! The timeline and the revision of a restore that no operator attends.

use backup::layout::{Head, Timeline};
use backup::store::Store;
use backup::{Catalog, Target};
use std::cmp::Reverse;
use std::io;

/// More than the revisions that can be lost, so that no client sees a revision twice.
pub const REVISION_BUMP: u64 = 1_000_000_000;
/// Holds an empty object for each restore, named after its revision.
const RESTORES: &str = "v1/restores";
/// How far the clocks of two uploaders may differ.
const CLOCK_DIFFERENCE_MS: u64 = 60_000;
/// How long the members of one cluster may take to move to its new timeline.
const MOVE_MS: u64 = 15 * 60_000;

/// Lists all timelines. A missing directory or bucket is an error.
pub fn catalogs(store: &dyn Store) -> io::Result<Vec<Catalog>> {
    store.check_exists()?;
    Timeline::list(store)?.into_iter().map(|timeline| Catalog::load(store, timeline)).collect()
}

/// When a timeline began, in milliseconds since 1970.
pub const fn start_ms(timeline: Timeline) -> u64 {
    timeline.id >> 16
}

/// The timeline with the cluster's newest point; `None` if no timeline ever had a full snapshot.
///
/// A timeline that continues another came from a restore, which was a choice among all earlier ones.
/// So it replaces those that had ended by then. Any other is unrelated, and an error, even with the
/// same cluster ID: the operator may have gone back to the old data directories.
pub fn choose(catalogs: &[Catalog]) -> Result<Option<&Catalog>, String> {
    let backups = || catalogs.iter().filter(|catalog| catalog.spans(Target::Newest));
    // Members that start timelines at once all move to the one with the lowest ID.
    let newest = backups().max_by_key(|it| (it.timeline.generation, Reverse(it.timeline.id)));
    let Some(newest) = newest else { return Ok(None) };
    let timeline = newest.timeline;
    let head = newest
        .head
        .as_ref()
        .map_err(|reason| format!("the head of timeline {timeline} is unusable: {reason}"))?;
    let end_ms = head.time_ms.min(start_ms(timeline) + CLOCK_DIFFERENCE_MS);
    let moved_ms =
        head.time_ms.saturating_add(CLOCK_DIFFERENCE_MS).min(start_ms(timeline) + MOVE_MS);
    let is_replaced = |other: &Catalog| match &other.head {
        Ok(Head { cluster, time_ms, .. }) if *cluster == head.cluster => {
            let is_twin = other.timeline.generation == timeline.generation && *time_ms <= end_ms;
            is_twin || head.continues.is_some() && *time_ms <= moved_ms
        }
        // A copy that was restored beside the running cluster continues its timeline too.
        Ok(Head { time_ms, .. }) => head.continues.is_some() && *time_ms <= end_ms,
        Err(_) => head.continues.is_some(),
    };
    if backups().all(|other| other.timeline == timeline || is_replaced(other)) {
        return Ok(Some(newest));
    }
    let all: Vec<String> = backups().map(describe).collect();
    Err(format!("the store has unrelated timelines: {}", all.join("; ")))
}

/// Names a timeline and its newest point.
pub fn describe(catalog: &Catalog) -> String {
    let point = catalog.nearest(Target::Newest).map(|point| point.to_string());
    format!("{} of timeline {}", point.as_deref().unwrap_or("no point"), catalog.timeline)
}

/// Returns a revision far above those of all timelines and earlier restores. It is recorded in the
/// store first, since the restored cluster may be lost before it uploads anything.
pub fn reserve_revision(store: &dyn Store) -> io::Result<i64> {
    let reserved = store.list(RESTORES)?.into_iter().filter_map(|(name, _)| name.parse().ok());
    let highest = catalogs(store)?.iter().flat_map(revisions).chain(reserved).max().unwrap_or(0);
    let revision = highest.saturating_add_unsigned(REVISION_BUMP);
    store.create(&format!("{RESTORES}/{revision}"))?.finish()?;
    Ok(revision)
}

/// The `--bump-revision` that takes any point of `timeline`, or of any timeline, far above all.
pub fn bump(catalogs: &[Catalog], timeline: Option<Timeline>) -> u64 {
    let highest = catalogs.iter().flat_map(revisions).max().unwrap_or(0);
    let candidates = catalogs.iter().filter(|it| timeline.is_none_or(|only| it.timeline == only));
    let lowest = candidates.flat_map(revisions).min().unwrap_or(0);
    highest.abs_diff(lowest).saturating_add(REVISION_BUMP)
}

fn revisions(catalog: &Catalog) -> impl Iterator<Item = i64> {
    catalog.objects().map(|it| it.revision).chain(catalog.head.iter().map(|head| head.revision))
}
