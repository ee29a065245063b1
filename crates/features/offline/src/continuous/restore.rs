//! Builds the database of one point, from whichever objects are usable.

use backup::layout::{Object, Point, format_time};
use backup::{Catalog, Target, newest};
use data_dir::MemberDir;
use env::RealDisk;
use membership::Member;
use std::path::Path;
use std::time::Duration;

use super::point::{self, Offer};
use super::replay::{self, Replayed};
use super::source::{Source, Unusable};
use crate::database::{Database, Summary};
use crate::error::Result;
use crate::origin::Origin;
use crate::progress::Progress;
use crate::restore::note;

/// A restore of one point of one timeline.
pub struct Restore {
    source: Source,
    catalog: Catalog,
    target: Target,
    /// How a failure names the nearest point.
    pub offer: Offer,
    /// The old cluster's members, once the database is built.
    pub members: Vec<Member>,
}

impl Restore {
    /// Finds the timeline of `target` among some of [`Source::catalogs`], and lists the target's logs.
    pub fn new(source: Source, mut catalogs: Vec<Catalog>, target: Target) -> Result<Self> {
        // An outline has all that the newest point needs.
        let is_earlier = target != Target::Newest;
        if is_earlier {
            for catalog in &mut catalogs {
                source.list(|store| catalog.add_first_object(store))?;
            }
        }

        let mut catalog = point::timeline(&source, catalogs, target)?;
        if is_earlier {
            source.list(|store| catalog.add_logs_for(store, target))?;
        }
        if catalog.plan(target).is_none() {
            source.list(|store| catalog.add_all_logs(store, target))?;
        }
        Ok(Self { source, catalog, target, offer: Offer::Index, members: Vec::new() })
    }

    /// The backup's URL.
    pub fn url(&self) -> String {
        self.source.location.to_string()
    }

    /// Writes the database, without syncing it. Goes around unusable objects where others hold the
    /// same history.
    pub fn build(&mut self, database: &Path) -> Result<Point> {
        let Self { source, catalog, target, offer, members } = self;
        let mut first_problem = None;
        while let Some(plan) = catalog.plan(*target) {
            source.list(|store| catalog.add_sizes(store, &plan))?;
            let error = match replay::run(source, catalog, &plan, database) {
                Ok(replayed) => {
                    *members = replayed.members.values().cloned().collect();
                    return Ok(finish(replayed));
                }
                Err(error) => error,
            };

            let Some(unusable) = error.cause::<Unusable>() else { return Err(error) };
            if first_problem.is_none() {
                // A wrong key fails every snapshot. No log is needed to find that out.
                if unusable.object == plan.base {
                    catalog.discard(&unusable_fulls(source, catalog));
                }
                source.list(|store| catalog.add_all_logs(store, *target))?;
            }

            catalog.discard(&[unusable.object]);
            if catalog.plan(*target).is_some() {
                tracing::warn!(error = error.message(), "trying other objects of the backup");
            }
            first_problem.get_or_insert_with(|| error.message().to_owned());
        }

        let problem =
            first_problem.unwrap_or_else(|| point::why_unrestorable(source, catalog, *target));
        Err(point::with_nearest(source, catalog, *target, &problem, *offer))
    }

    /// Builds and verifies the database of a staged member, and records its timeline there.
    pub fn stage(&mut self, member: &MemberDir, now_ms: u64) -> Result<(Point, Summary)> {
        let point = self.build(&member.database())?;
        let database = Database::open(&member.database(), Duration::ZERO)?;
        let summary = database.verify_contents(Progress::new(database.state.size()), |_, _| {})?;

        let origin = Origin::Restored(self.catalog.timeline);
        origin.store(&RealDisk, &member.0)?;
        note::record(member, now_ms, &format!("{point} of timeline {}", self.catalog.timeline))?;
        Ok((point, summary))
    }

    /// The bump that takes `point` far above all revisions that the store knows. It rises with each
    /// upload, so only a cluster of one member can rely on it.
    pub fn default_bump(&self, point: Point) -> Result<u64> {
        Ok(self.source.list(newest::next_revision)?.abs_diff(point.revision))
    }

    /// A `--bump-revision` that is sufficient for any point of this timeline.
    pub fn suggested_bump(&self) -> Result<u64> {
        Ok(newest::bump(&self.source.catalogs(None)?, self.catalog.timeline))
    }

    /// A sufficient `--bump-revision`, if `bump` does not take `point` above the revisions of all
    /// timelines. `None` also if they cannot be listed, which must not prevent a restore.
    pub fn larger_bump(&self, point: Point, bump: u64) -> Option<u64> {
        let catalogs = self.source.catalogs(None).ok()?;
        let ranges = catalogs.iter().flat_map(Catalog::ranges);
        let highest = ranges.map(|range| range.last.revision).max()?;
        if point.revision.saturating_add_unsigned(bump) > highest {
            return None;
        }
        Some(newest::bump(&catalogs, self.catalog.timeline))
    }

    /// The flags of `etcdutl` that restore exactly this point.
    pub fn flags_for(&self, point: Point) -> String {
        point::flags_for(&self.catalog, point)
    }
}

/// The full snapshots that do not open.
fn unusable_fulls(source: &Source, catalog: &Catalog) -> Vec<Object> {
    let fulls = catalog.objects().filter(|object| object.after.is_none());
    let errors = fulls.filter_map(|full| source.open(catalog.timeline, *full).err());
    errors.filter_map(|error| Some(error.cause::<Unusable>()?.object)).collect()
}

/// Closes the database, and warns of what the replay left out.
fn finish(Replayed { point, has_v2_writes, imprecise, .. }: Replayed) -> Point {
    if has_v2_writes {
        tracing::warn!("the cluster had v2 data, which a restore leaves out");
    }
    if let Some(mark) = imprecise {
        tracing::warn!(
            from = format_time(mark.since_ms),
            to = format_time(mark.time_ms),
            "the backup has no exact times for the writes in this period, so all are left out; \
             --to-revision selects among them"
        );
    }
    point
}
