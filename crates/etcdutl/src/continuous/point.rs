//! The point to restore: its flags, the timeline that holds it, and the errors if none does.

use backup::layout::{Head, Point, format_time, parse_time};
use backup::{Catalog, Target};
use cli::failure::Failure;
use cli::{Arguments, Flag};
use env::{Clock as _, RealClock};
use go_format::parse_duration;
use std::fmt::Write as _;
use std::time::Duration;

use super::source::{Source, Unusable};
use crate::error::{Result, failure};

pub const TO_REVISION: Flag<i64> =
    Flag::new("to-revision", "restore a continuous backup to this revision");
pub const TO_TIME: Flag<String> =
    Flag::new("to-time", "restore it to this time: RFC 3339, or a duration ago such as 15m");
pub const TO_INDEX: Flag<u64> =
    Flag::new("to-index", "restore it to this raft index, as printed by an earlier restore");

/// The target that the flags name.
pub fn target(arguments: &Arguments) -> Result<Target> {
    let revision = arguments.get(TO_REVISION);
    match (arguments.changed(TO_REVISION), arguments.changed(TO_TIME), arguments.changed(TO_INDEX))
    {
        (false, false, false) => Ok(Target::Newest),
        (true, false, false) if revision > 0 => Ok(Target::Revision(revision)),
        (true, false, false) => Err(Failure::arguments("--to-revision must be at least 1")),
        (false, true, false) => {
            let now = Duration::from_nanos(RealClock::new().wall().0);
            time_ms(&arguments.get(TO_TIME), now).map(Target::Time).map_err(Failure::arguments)
        }
        (false, false, true) => Ok(Target::Index(arguments.get(TO_INDEX))),
        _ => Err(Failure::arguments("set only one of --to-revision, --to-time and --to-index")),
    }
}

/// Parses `--to-time`. `now` counts from 1970.
fn time_ms(text: &str, now: Duration) -> Result<u64, String> {
    let duration = text.strip_suffix(" ago").unwrap_or(text);
    if let Some(ago) = parse_duration(duration).ok().filter(|_| !text.starts_with('-')) {
        return Ok(now.saturating_sub(ago.or_zero()).as_millis() as u64);
    }
    parse_time(text).ok_or_else(|| match parse_time(&format!("{text}Z")) {
        Some(_) => format!(
            "--to-time={text:?} has no time zone; add Z for UTC or an offset, as in \
             \"{text}Z\" or \"{text}+01:00\""
        ),
        None => format!(
            "--to-time={text:?} is neither a time with a zone, such as 2026-01-31T09:30:00Z, nor \
             a duration ago, such as 15m"
        ),
    })
}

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

/// The only timeline that spans the target. If none does, the closest one, on which planning fails.
pub fn timeline(source: &Source, catalogs: Vec<Catalog>, target: Target) -> Result<Catalog> {
    let (mut fitting, others): (Vec<_>, Vec<_>) =
        catalogs.into_iter().partition(|catalog| catalog.spans(target));
    if fitting.len() > 1 {
        let (target, url) = (describe(target), &source.location);
        let mut message = format!("{target} fits several timelines of {url}; add one of:");
        for catalog in &fitting {
            let cluster = catalog.head.as_ref().map(|head| format!("cluster {:x}", head.cluster));
            let cluster = cluster.unwrap_or_else(|_| "unknown cluster".to_owned());
            let _ = write!(message, "\n  --timeline={}  {cluster}", catalog.timeline);
            if let (Some(oldest), Some(newest)) =
                (catalog.ranges().first(), catalog.ranges().last())
            {
                let _ = write!(message, ", from {} to {}", oldest.first, newest.last);
            }
        }
        return Err(failure(message));
    }
    let distance = |catalog: &Catalog| {
        catalog.nearest(target).map_or(u128::MAX, |point| target.offset(point).unsigned_abs())
    };
    let closest = || others.into_iter().rev().min_by_key(distance);
    Ok(fitting.pop().or_else(closest).expect("a backup has a timeline"))
}

/// Why the listed objects do not restore the target.
pub fn why_unrestorable(source: &Source, catalog: &Catalog, target: Target) -> String {
    let (name, timeline) = (describe(target), catalog.timeline);
    let is_missing = |path: String| format!("cannot use {}: it is missing", source.url(&path));
    let is_after_all = catalog.objects().all(|object| target.offset(object.point()) < 0);
    if let Some(reason) = catalog.head.as_ref().err().filter(|_| is_after_all) {
        return format!("cannot use {}: {reason}", source.url(&timeline.path(Head::NAME)));
    }
    if let Some(path) = catalog.missing(target).filter(|_| catalog.spans(target)) {
        return is_missing(path);
    }
    if catalog.ranges().is_empty() {
        return format!("timeline {timeline} of {} has no full snapshot", source.location);
    }
    if !catalog.spans(target) {
        return format!("{name} is outside the restorable ranges of {}", source.location);
    }
    let log = catalog.break_before(target).map(|link| source.url(&catalog.log_pattern(link)));
    let object = log.unwrap_or_else(|| format!("an object of {}", source.url(&timeline.folder())));
    format!("{name} is in a gap of the backup: {object} is missing, or was never uploaded")
}

/// Adds the nearest restorable point to a problem. A point counts only if its first and last
/// objects open, so that none is offered that has the same wrong key.
pub fn with_nearest(
    source: &Source,
    catalog: &mut Catalog,
    target: Target,
    problem: &str,
) -> Failure {
    let has_keys = catalog.objects().any(|object| object.encrypted);
    while let Some(point) = catalog.nearest(target) {
        let Some(plan) = catalog.plan(Target::Index(point.index)) else { break };
        let mut ends = [&plan.base].into_iter().chain(plan.logs.last());
        let opened = ends.try_for_each(|object| source.open(catalog.timeline, *object).map(drop));
        match opened.as_ref().err().and_then(Failure::cause::<Unusable>) {
            Some(unusable) => catalog.discard(&unusable.object),
            None => {
                let flags = flags_for(catalog, point);
                return failure(format!(
                    "{problem}\nThe nearest restorable point is {point}: {flags}"
                ));
            }
        }
    }
    let keys = if has_keys { " with the given keys" } else { "" };
    failure(format!("{problem}\nNo point of timeline {} is restorable{keys}.", catalog.timeline))
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Duration = Duration::from_secs(3600);

    #[test]
    fn a_time_is_rfc_3339_or_a_duration_ago() {
        let cases = [
            ("1970-01-01T00:00:01.5Z", 1500),
            ("1970-01-01T01:00:02+01:00", 2000),
            ("15m", 2_700_000),
            ("59m30s ago", 30_000),
            ("2h", 0),
        ];
        for (text, expected) in cases {
            assert_eq!(time_ms(text, NOW), Ok(expected), "{text}");
        }
    }

    #[test]
    fn other_times_are_refused_with_an_example() {
        let error = time_ms("2026-03-01T10:00:00", NOW).unwrap_err();
        assert!(
            error.contains("no time zone") && error.contains("2026-03-01T10:00:00Z"),
            "{error}"
        );
        for text in ["", "15", "-15m", "yesterday", "2026-03-01", "2026-13-01T10:00:00Z"] {
            let error = time_ms(text, NOW).unwrap_err();
            assert!(error.contains("2026-01-31T09:30:00Z"), "{error}");
        }
    }
}
