//! The timeline and the revision of a restore that no operator attends.

use std::cmp::Reverse;
use std::io;

use types::REVISION_BUMP;

use crate::layout::{Choice, Head, Scan, Timeline};
use crate::store::{BackupStore, Query};
use crate::{Catalog, Target};

/// Holds an empty object for each restore, named after its revision.
const RESTORES: &str = "v1/restores";
/// How far the clocks of two uploaders may differ.
pub const CLOCK_DIFFERENCE_MS: u64 = 60_000;
/// How long the members of one cluster may take to move to its new timeline.
const MOVE_MS: u64 = 15 * 60_000;

/// The timelines in a store.
pub struct Listing {
    /// Their [outlines](Catalog::load_outline), oldest first.
    pub catalogs: Vec<Catalog>,
    /// The last decision among them.
    pub choice: Option<Choice>,
}

impl Listing {
    /// Lists a store.
    ///
    /// # Errors
    /// If the store fails or does not exist, or its choice is corrupt.
    pub fn load(store: &dyn BackupStore) -> io::Result<Self> {
        Ok(Self { catalogs: catalogs(store)?, choice: Choice::read(store)? })
    }
}

fn catalogs(store: &dyn BackupStore) -> io::Result<Vec<Catalog>> {
    store.check_exists()?;
    Timeline::list(store)?
        .into_iter()
        .map(|timeline| Catalog::load_outline(store, timeline))
        .collect()
}

/// When a timeline began, in milliseconds since 1970.
#[must_use]
pub const fn start_ms(timeline: Timeline) -> u64 {
    // The low 16 bits are random.
    timeline.id >> 16
}

/// The timeline with the cluster's newest point; `None` if no timeline ever had a full snapshot.
///
/// A timeline that continues another came from a restore, which was a choice among all earlier ones.
/// So it replaces those that had ended by then. Any other is unrelated, and an error, even with the
/// same cluster ID: the operator may have gone back to the old data directories.
/// The timelines that `choice` has rejected do not count, unless they have changed since.
///
/// # Errors
/// Why an operator has to choose.
pub fn choose<'a>(
    catalogs: &'a [Catalog],
    choice: Option<&Choice>,
) -> Result<Option<&'a Catalog>, String> {
    let all = || catalogs.iter().filter(|catalog| catalog.spans(Target::Newest));
    // Without the chosen timeline, the store must not pass for empty.
    let choice = choice.filter(|choice| all().any(|it| it.timeline == choice.timeline));
    let is_rejected = |other: &Catalog| {
        choice.is_some_and(|choice| choice.timeline != other.timeline && choice.settles(other))
    };
    let backups = || all().filter(|catalog| !is_rejected(catalog));

    // Members that start timelines at once all move to the one with the lowest ID.
    let newest = backups().max_by_key(|it| (it.timeline.generation, Reverse(it.timeline.id)));
    let Some(newest) = newest else { return Ok(None) };
    let timeline = newest.timeline;
    let head = newest
        .head
        .as_ref()
        .map_err(|reason| format!("the head of timeline {timeline} is unusable: {reason}"))?;

    // A timeline that `newest` has replaced can have no upload after this time.
    let replaced_ms = head.time_ms.min(start_ms(timeline) + CLOCK_DIFFERENCE_MS);
    // The same within one cluster, whose members move to the new timeline one by one.
    let moved_ms =
        head.time_ms.saturating_add(CLOCK_DIFFERENCE_MS).min(start_ms(timeline) + MOVE_MS);

    // The chosen history and a rejected one have both gone on.
    let is_contested = |other: &Catalog| {
        let Some(choice) = choice else { return false };
        let is_chosen = match choice.restored_as {
            Some(cluster) => cluster == head.cluster,
            None => choice.timeline == timeline,
        };
        (is_chosen && choice.is_defied_by(other))
            || (choice.timeline != timeline && choice.is_defied_by(newest))
    };

    let is_replaced = |other: &Catalog| match &other.head {
        _ if is_contested(other) => false,
        Ok(Head { cluster, time_ms, .. }) if *cluster == head.cluster => {
            let is_twin =
                other.timeline.generation == timeline.generation && *time_ms <= replaced_ms;
            is_twin || (head.continues.is_some() && *time_ms <= moved_ms)
        }
        // A copy that was restored beside the running cluster continues its timeline too.
        Ok(Head { time_ms, .. }) => head.continues.is_some() && *time_ms <= replaced_ms,
        Err(_) => head.continues.is_some(),
    };

    if backups().all(|other| other.timeline == timeline || is_replaced(other)) {
        return Ok(Some(newest));
    }
    let all: Vec<String> = backups().map(describe).collect();
    Err(format!("the store has unrelated timelines: {}", all.join("; ")))
}

/// Names a timeline and its newest point.
#[must_use]
pub fn describe(catalog: &Catalog) -> String {
    let end = catalog.head.as_ref().ok().map(Head::point);
    let point = catalog.nearest(Target::Newest).or(end).map(|point| point.to_string());
    format!("{} of timeline {}", point.as_deref().unwrap_or("no point"), catalog.timeline)
}

/// Records that `timeline` is the cluster's history, and returns the others.
///
/// # Errors
/// If the store fails, or the timeline's newest point is not restorable.
pub fn keep(store: &dyn BackupStore, timeline: Timeline, now_ms: u64) -> io::Result<Vec<Catalog>> {
    let mut all = catalogs(store)?;
    if !all.iter().any(|it| it.timeline == timeline && it.plan(Target::Newest).is_some()) {
        let reason = format!("the newest point of timeline {timeline} is not restorable");
        return Err(io::Error::other(reason));
    }
    Choice::new(&all, timeline, None, now_ms).write(store)?;
    all.retain(|catalog| catalog.timeline != timeline);
    Ok(all)
}

/// The timelines with a backup that precede both `own` and an empty start at `empty_ms`, unless an
/// operator has rejected them.
///
/// # Errors
/// If the store fails.
pub fn unrestored(
    store: &dyn BackupStore,
    own: Timeline,
    empty_ms: u64,
) -> io::Result<Vec<String>> {
    let choice = Choice::read(store).ok().flatten().filter(|it| it.restored_as.is_none());
    let is_older = |it: &Timeline| it.generation < own.generation && start_ms(*it) < empty_ms;
    let mut found = Vec::new();
    for timeline in Timeline::list(store)?.into_iter().filter(is_older) {
        let is_rejected = choice.as_ref().is_some_and(|it| it.timeline == own && it.ends(timeline));
        if !is_rejected && Scan::fulls(timeline).last(store)?.is_some() {
            found.push(timeline.to_string());
        }
    }
    Ok(found)
}

/// Returns the [`next_revision`]. It is recorded in the store first, since the restored cluster may be
/// lost before it uploads anything.
///
/// # Errors
/// If the store fails.
pub fn reserve_revision(store: &dyn BackupStore) -> io::Result<i64> {
    let revision = next_revision(store)?;
    store.create(&format!("{RESTORES}/{revision}"))?.finish()?;
    Ok(revision)
}

/// A revision far above those of all timelines and earlier automatic restores.
///
/// # Errors
/// If the store fails.
pub fn next_revision(store: &dyn BackupStore) -> io::Result<i64> {
    let mut highest = catalogs(store)?.iter().flat_map(revisions).max().unwrap_or(0);
    store.list(&Query::all(RESTORES), &mut |name, _| {
        highest = highest.max(name.parse().unwrap_or(0));
        Ok(())
    })?;
    Ok(highest.saturating_add_unsigned(REVISION_BUMP))
}

/// The `--bump-revision` that takes any point of `timeline` far above all.
#[must_use]
pub fn bump(catalogs: &[Catalog], timeline: Timeline) -> u64 {
    let highest = catalogs.iter().flat_map(revisions).max().unwrap_or(0);
    let candidates = catalogs.iter().filter(|it| it.timeline == timeline);
    let lowest = candidates.flat_map(revisions).min().unwrap_or(0);
    highest.abs_diff(lowest).saturating_add(REVISION_BUMP)
}

fn revisions(catalog: &Catalog) -> impl Iterator<Item = i64> {
    catalog.objects().map(|it| it.revision).chain(catalog.head.iter().map(|head| head.revision))
}
