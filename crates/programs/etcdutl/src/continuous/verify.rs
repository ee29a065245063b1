//! `snapshot verify`: reads every object of a continuous backup, restores it to a temporary
//! directory, and compares the result with the hash that a live member recorded.

use backup::layout::{Head, LogReader, Object};
use backup::{Catalog, StateHash, Target};
use cli::failure::Failure;
use cli::{Arguments, Spec, flags};
use offline::continuous::source::{Meter, Source, Unusable};
use offline::continuous::{point, replay};
use offline::database::Database;
use offline::error::{Result, failure};
use offline::progress::{Progress, catch_interrupts, check_interrupt};
use offline::restore::Staging;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use super::arguments::{self, IDENTITY_FILE, TIMELINE};
use crate::report::{self, Cell, Report};

const HEAD: &[&str] = &["timeline", "objects", "revision", "hash", "restore time"];
const KEYS: &[&str] = &["timeline", "objects", "revision", "hash", "restore_ms"];
/// Reading stops after this many problems, since a wrong key makes one of every object.
const PROBLEMS_MAX: usize = 10;

/// Declares the command and its flags.
pub fn spec() -> Spec {
    Spec {
        name: "verify",
        arguments: "<url>",
        summary: "Checks that a continuous backup restores the state that the cluster had",
        details: "Reads every object of a continuous backup, restores each timeline into $TMPDIR, \
                  and compares its keys, leases, users and roles with hashes that a live member \
                  recorded. Shows the timeline, its number of objects, the compared revision with \
                  its hash, and how long its restore took.",
        examples: &["etcdutl snapshot verify s3://bucket/etcd --identity-file=backup.key"],
        flags: flags![TIMELINE, IDENTITY_FILE],
        ..Spec::default()
    }
}

/// Runs the command.
pub fn run(arguments: &Arguments) -> Result<()> {
    let [url] = &arguments.positional[..] else {
        return Err(Failure::arguments("snapshot verify requires exactly one argument"));
    };
    report::print(arguments, || {
        let source = arguments::source(url, arguments)?;
        catch_interrupts()?;
        verify_all(&source, arguments::complete_catalogs(&source, arguments)?)
    })
}

/// Goes on after a timeline fails. The failure then has the outcome of each.
fn verify_all(source: &Source, catalogs: Vec<Catalog>) -> Result<Report> {
    // One verified timeline of the newest generation is enough: members that start at once may
    // leave empty timelines beside the one that they all use.
    let mut unverified_generation = catalogs.last().map(|newest| newest.timeline.generation);
    let count = catalogs.len();
    let mut failed = 0;
    let mut rows = Vec::new();
    let mut outcomes = Vec::new();

    for mut catalog in catalogs {
        let timeline = catalog.timeline.to_string();
        let objects = catalog.objects().count();
        let outcome = match verify(source, &mut catalog) {
            Ok(Some((StateHash { revision, keys, .. }, took))) => {
                if unverified_generation == Some(catalog.timeline.generation) {
                    unverified_generation = None;
                }
                let name = Cell::of(timeline.clone());
                let took_ms = took.as_millis() as u64;
                let took = Cell { text: display::duration(took), json: took_ms.into() };
                rows.push(vec![name, Cell::of(objects), Cell::of(revision), Cell::of(keys), took]);
                format!("verified at revision {revision}")
            }
            Ok(None) => {
                tracing::warn!(timeline, "skipped a timeline that has no recorded hash");
                "skipped, since it has no recorded hash".to_owned()
            }
            Err(error) if count == 1 => return Err(error),
            Err(error) => {
                check_interrupt()?;
                failed += 1;
                error.message().replace('\n', "\n  ")
            }
        };
        outcomes.push(format!("timeline {timeline}: {outcome}"));
    }

    let url = &source.location;
    if failed > 0 {
        return Err(failure(format!(
            "{failed} of the {count} timelines of {url} failed; --timeline verifies only one\n{}",
            outcomes.join("\n")
        )));
    }
    if unverified_generation.is_some() {
        return Err(failure(format!("the newest timeline of {url} has no recorded hash yet")));
    }
    Ok(Report::of_rows(HEAD, KEYS, rows))
}

/// Returns the hash that matched and the duration of the restore, or `None` if the timeline has no
/// hash.
fn verify(source: &Source, catalog: &mut Catalog) -> Result<Option<(StateHash, Duration)>> {
    let mut problems = check_objects(source, catalog)?;
    let is_lost = catalog.spans(Target::Newest) && catalog.plan(Target::Newest).is_none();
    if problems.is_empty() && (is_lost || catalog.missing(Target::Newest).is_some()) {
        problems.push(point::why_unrestorable(source, catalog, Target::Newest));
    }
    if !problems.is_empty() {
        let problem = problems.join("\n");
        let offer = point::Offer::Index;
        return Err(point::with_nearest(source, catalog, Target::Newest, &problem, offer));
    }

    let Ok(Head { hash: Some(recorded), link, .. }) = catalog.head else { return Ok(None) };
    // No request follows the head's link up to the hash.
    let Some(plan) = catalog.plan(Target::Index(recorded.index.min(link.index))) else {
        return Ok(None);
    };

    let staging = Staging::temporary("verify")?;
    let path = staging.member.database();
    let start = Instant::now();
    let replayed = replay::run(source, catalog, &plan, &path)?;
    let took = start.elapsed();

    let found = StateHash::of(&replayed.state.view())?;
    drop(replayed);
    let database = Database::open(&path, Duration::ZERO)?;
    database.verify_contents(Progress::new(database.state.size()), |_, _| {})?;

    let parts = [
        ("revision", found.revision == recorded.revision),
        ("keys", found.keys == recorded.keys),
        ("leases", found.leases == recorded.leases),
        ("users and roles", found.auth == recorded.auth),
    ];
    let different: Vec<_> =
        parts.iter().filter(|(_, is_equal)| !is_equal).map(|(name, _)| *name).collect();
    if !different.is_empty() {
        return Err(failure(format!(
            "{} and {} logs restore a state that differs from the live member's at revision {} in \
             its {}",
            source.url(&catalog.timeline.path(plan.base)),
            plan.logs.len(),
            recorded.revision,
            different.join(", ")
        )));
    }
    Ok(Some((recorded, took)))
}

/// Reads every object, and discards the unusable ones. Returns the problems.
fn check_objects(source: &Source, catalog: &mut Catalog) -> Result<Vec<String>> {
    let objects: Vec<Object> = catalog.objects().copied().collect();
    let log_ends: BTreeSet<_> =
        objects.iter().filter(|it| it.after.is_some()).map(|it| it.link).collect();
    // Retention removes the logs before the oldest full snapshot.
    let oldest_full = objects.iter().find(|object| object.after.is_none());
    let oldest_index = oldest_full.map_or(u64::MAX, |full| full.link.index);

    let mut meter = source.meter(catalog, objects.iter());
    let mut problems = Vec::new();
    let mut discarded = Vec::new();
    for object in objects {
        match read(source, catalog, object, &mut meter) {
            Ok(root) => {
                // A log that starts at its root has no predecessor.
                if let Some(start) = object.after
                    && start.index > oldest_index
                    && Some(start.index) != root
                    && !log_ends.contains(&start)
                {
                    let url = source.url(&catalog.log_pattern(start));
                    problems.push(format!("cannot use {url}: it is missing"));
                }
            }
            Err(error) => {
                let Some(unusable) = error.cause::<Unusable>() else { return Err(error) };
                // Retention may have removed the object since it was listed.
                if !unusable.is_missing {
                    problems.push(error.message().to_owned());
                }
                discarded.push(object);
            }
        }

        if problems.len() == PROBLEMS_MAX {
            problems.push("The remaining objects were not read.".to_owned());
            break;
        }
    }

    catalog.discard(&discarded);
    Ok(problems)
}

/// Reads an object to its end. Returns the root in a log's header.
fn read(
    source: &Source,
    catalog: &Catalog,
    object: Object,
    meter: &mut Meter<'_>,
) -> Result<Option<u64>> {
    let timeline = catalog.timeline;
    if object.after.is_none() {
        replay::read_full(source, timeline, object, meter, &mut |_| Ok(()))?;
        return Ok(None);
    }

    let unreadable = |error| source.read_error(timeline, object, &error);
    let mut reader = LogReader::new(&object, source.open(timeline, object)?).map_err(unreadable)?;
    while reader.next_entry().map_err(unreadable)?.is_some() {
        meter.update()?;
    }
    Ok(Some(reader.header.root))
}
