//! The point to restore: the timeline that holds it, and the errors if none does.

use backup::layout::{Head, Point, format_time};
use backup::{Catalog, Target, newest};
use cli::failure::Failure;
use std::fmt::Write as _;

use super::source::{Source, Unusable};
use crate::error::{Result, failure};

/// The target in words.
fn describe(target: Target) -> String {
    match target {
        Target::Newest => "the newest point".to_owned(),
        Target::Index(index) => format!("index {index}"),
        Target::Revision(revision) => format!("revision {revision}"),
        Target::Time(time_ms) => format!("the time {}", format_time(time_ms)),
    }
}

/// The flags that restore exactly this point.
pub fn flags_for(catalog: &Catalog, point: Point) -> String {
    format!("--timeline={} --to-index={}", catalog.timeline, point.index)
}

/// The flag with which an error offers another point. The running command must accept it.
#[derive(Clone, Copy)]
pub enum Offer {
    /// `--to-index`, which also fixes the leases, users and roles.
    Index,
    /// The flag of this name, which takes a revision. That suffices to read keys.
    Revision(&'static str),
}

impl Offer {
    fn flags(self, catalog: &Catalog, point: Point) -> String {
        match self {
            Self::Index => flags_for(catalog, point),
            Self::Revision(flag) => {
                format!("--timeline={} --{flag}={}", catalog.timeline, point.revision)
            }
        }
    }
}

/// The only timeline that spans the target. If none does, the closest one, on which planning fails.
pub fn timeline(source: &Source, catalogs: Vec<Catalog>, target: Target) -> Result<Catalog> {
    let (mut fitting, others): (Vec<_>, Vec<_>) =
        catalogs.into_iter().partition(|catalog| catalog.spans(target));
    if fitting.len() > 1 {
        drop_twins(source, &mut fitting);
    }
    if fitting.len() > 1 {
        let target = describe(target);
        let url = &source.location;
        let mut message = format!("{target} fits several timelines of {url}; add one of:");
        for catalog in &fitting {
            let cluster = match &catalog.head {
                Ok(head) => format!("cluster {:x}", head.cluster),
                Err(_) => "unknown cluster".to_owned(),
            };
            let _ = write!(message, "\n  --timeline={}  {cluster}", catalog.timeline);
            let ranges = catalog.ranges();
            if let (Some(oldest), Some(newest)) = (ranges.first(), ranges.last()) {
                let _ = write!(message, ", from {} to {}", oldest.first, newest.last);
            }
        }
        return Err(failure(message));
    }

    if let Some(only) = fitting.pop() {
        return Ok(only);
    }

    // Of equally close timelines, `rev` makes the newest win.
    let distance = |catalog: &Catalog| match catalog.nearest(target) {
        Some(point) => target.offset(point).unsigned_abs(),
        None => u128::MAX,
    };
    Ok(others.into_iter().rev().min_by_key(distance).expect("a backup has a timeline"))
}

/// Members that start timelines at once all move to one of them. Drops the others, which never
/// expire, once that one has passed their ends.
fn drop_twins(source: &Source, catalogs: &mut Vec<Catalog>) {
    let Ok(choice) = source.choice() else { return };
    let Ok(Some(&Catalog { timeline, head: Ok(head), .. })) =
        newest::choose(catalogs, choice.as_ref())
    else {
        return;
    };

    let is_passed =
        |twin: &Head| twin.cluster == head.cluster && twin.link.index <= head.link.index;
    catalogs.retain(|other| {
        let is_twin =
            other.timeline != timeline && other.timeline.generation == timeline.generation;
        !(is_twin && other.head.as_ref().is_ok_and(is_passed))
    });
}

/// Why the listed objects do not restore the target.
pub fn why_unrestorable(source: &Source, catalog: &Catalog, target: Target) -> String {
    let name = describe(target);
    let timeline = catalog.timeline;

    // Only the head can show that no object is missing after the last listed one.
    let is_after_all = catalog.objects().all(|object| target.offset(object.point()) < 0);
    if is_after_all && let Err(reason) = &catalog.head {
        return format!("cannot use {}: {reason}", source.url(&timeline.path(Head::NAME)));
    }

    if let Some(path) = catalog.missing(target)
        && catalog.spans(target)
    {
        return format!("cannot use {}: it is missing", source.url(&path));
    }
    if catalog.ranges().is_empty() {
        return format!("timeline {timeline} of {} has no full snapshot", source.location);
    }

    if !catalog.spans(target) {
        let url = &source.location;
        // `--timeline` may have excluded the right one.
        let all = source.catalogs(None).unwrap_or_default();
        let mut message = format!("{name} is outside the restorable ranges of {url}");
        for other in all.iter().filter(|it| it.timeline != timeline && it.spans(target)) {
            let other = other.timeline;
            let _ = write!(message, "\nAnother timeline has that point: --timeline={other}");
        }
        return message;
    }

    let object = match catalog.break_before(target) {
        Some(link) => source.url(&catalog.log_pattern(link)),
        None => format!("an object of {}", source.url(&timeline.folder())),
    };
    format!("{name} is in a gap of the backup: {object} is missing, or was never uploaded")
}

/// Adds the nearest restorable point to a problem. A point counts only if its first and last
/// objects open, so that none is offered that has the same wrong key.
pub fn with_nearest(
    source: &Source,
    catalog: &mut Catalog,
    target: Target,
    problem: &str,
    offer: Offer,
) -> Failure {
    // Read before the loop, which may discard every object.
    let has_keys = catalog.objects().any(|object| object.encrypted);

    while let Some(point) = catalog.nearest(target) {
        let Some(plan) = catalog.plan(Target::Index(point.index)) else { break };
        let mut ends = [&plan.base].into_iter().chain(plan.logs.last());
        let opened = ends.try_for_each(|object| source.open(catalog.timeline, *object).map(drop));
        let Some(unusable) = opened.as_ref().err().and_then(Failure::cause::<Unusable>) else {
            let flags = offer.flags(catalog, point);
            return failure(format!("{problem}\nThe nearest restorable point is {point}: {flags}"));
        };

        // Earlier logs may lead around that object.
        if let Err(error) = source.list(|store| catalog.add_all_logs(store, Target::Newest)) {
            return failure(format!("{problem}\n{}", error.message()));
        }
        catalog.discard(&[unusable.object]);
    }

    let keys = if has_keys { " with the given keys" } else { "" };
    failure(format!("{problem}\nNo point of timeline {} is restorable{keys}.", catalog.timeline))
}
