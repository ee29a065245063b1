//! The part of `snapshot restore` that builds the database from a continuous backup.

use backup::layout::{Point, format_time};
use backup::{Catalog, Target};
use cli::failure::Failure;
use cli::{Arguments, FlagSpec, write_out};
use std::path::Path;

use super::point::{self, TO_INDEX, TO_REVISION, TO_TIME};
use super::replay::{self, Replayed};
use super::source::{IDENTITY_FILE, Source, TIMELINE, Unusable};
use crate::data_dir::path_of;
use crate::error::Result;

/// The flags that only a restore from a URL has.
pub fn flags() -> Vec<FlagSpec> {
    cli::flags![TO_REVISION, TO_TIME, TO_INDEX, TIMELINE, IDENTITY_FILE]
}

/// Whether the command's argument is a URL. An existing file is not, whatever its name.
pub fn is_url(word: &[u8]) -> bool {
    word.windows(3).any(|part| part == b"://") && !path_of(word).exists()
}

/// Fails if one of [`flags`] is set, which a restore from a file would ignore.
pub fn refuse_flags(arguments: &Arguments) -> Result<()> {
    match flags().into_iter().find(|flag| arguments.changed(*flag)) {
        None => Ok(()),
        Some(FlagSpec { name, .. }) => Err(Failure::arguments(format!(
            "--{name} needs the URL of a continuous backup, such as file:///var/backups/etcd"
        ))),
    }
}

/// A restore of one point of one timeline.
pub struct Restore {
    source: Source,
    catalog: Catalog,
    target: Target,
}

impl Restore {
    /// Reads the flags, and finds the timeline.
    pub fn new(url: &[u8], arguments: &Arguments) -> Result<Self> {
        let target = point::target(arguments)?;
        let source = Source::new(url)?.with_keys(arguments)?;
        let catalog = point::timeline(&source, source.catalogs(arguments)?, target)?;
        Ok(Self { source, catalog, target })
    }

    /// The backup's URL.
    pub fn url(&self) -> String {
        self.source.location.to_string()
    }

    /// Writes the database, without syncing it. Goes around unusable objects where others hold the
    /// same history.
    pub fn build(&mut self, database: &Path) -> Result<Point> {
        let Self { source, catalog, target } = self;
        let mut first_problem = None;
        while let Some(plan) = catalog.plan(*target) {
            let error = match replay::run(source, catalog, &plan, database) {
                Ok(replayed) => return Ok(finish(replayed)),
                Err(error) => error,
            };
            let Some(unusable) = error.cause::<Unusable>() else { return Err(error) };
            catalog.discard(&unusable.object);
            if catalog.plan(*target).is_some() {
                tracing::warn!(error = error.message(), "trying other objects of the backup");
            }
            first_problem.get_or_insert_with(|| error.message().to_owned());
        }
        let problem =
            first_problem.unwrap_or_else(|| point::why_unrestorable(source, catalog, *target));
        Err(point::with_nearest(source, catalog, *target, &problem))
    }

    /// Prints the point that was reached, with the flags that reach it again.
    pub fn report(&self, point: Point, bump: u64) -> Result<()> {
        let flags = point::flags_for(&self.catalog, point);
        let rest = match bump {
            0 => {
                "\nClients that have seen later revisions keep stale caches. For them, and always \
                  for Kubernetes, restore every member with --bump-revision=1000000000 \
                  --mark-compacted."
                    .to_owned()
            }
            _ => format!(" --bump-revision={bump} --mark-compacted"),
        };
        write_out(
            format!("Restored {point}.\nRestore the other members with: {flags}{rest}\n")
                .as_bytes(),
        )
    }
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
