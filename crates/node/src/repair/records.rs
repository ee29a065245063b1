//! The side files of repairs: the marker of a rolled-back member, and the counts.
//!
//! A repair restarts the member and its metrics, so the counts are stored.

use env::Disk;
use telemetry::Registry;

use crate::data_dir::Paths;
use crate::error::{CorruptFile, Error};
use crate::number_file;
use crate::options::Options;

/// The label of each count, in the order of the file's lines.
const CAUSES: [&str; 4] = ["database", "wal", "rollback", "resync"];

type Counts = [u64; CAUSES.len()];

/// Fails while the member is known to lack entries that it has acknowledged.
pub(super) fn check_rollback(disk: &dyn Disk, options: &Options) -> Result<(), Error> {
    let path = options.paths.rolled_back();
    // A problem with the directory itself is reported by the start.
    if !disk.exists(&path).unwrap_or(false) {
        return Ok(());
    }
    // Without a WAL or without peers, there is no promise left to keep.
    if options.force_new_cluster || !wal::exists(disk, &options.paths.wal)? {
        return clear_rollback(disk, &options.paths);
    }
    Err(Error::RolledBack)
}

fn clear_rollback(disk: &dyn Disk, paths: &Paths) -> Result<(), Error> {
    let path = paths.rolled_back();
    number_file::remove(disk, &path).map_err(|source| Error::io("remove", &path, source))
}

/// Records a completed repair.
pub(super) fn on_repair(disk: &dyn Disk, paths: &Paths, cause: CorruptFile) -> Result<(), Error> {
    let line = match cause {
        CorruptFile::Database => 0,
        CorruptFile::Wal => 1,
        CorruptFile::LostEntries => 2,
    };
    count(disk, paths, line);
    if cause == CorruptFile::LostEntries { clear_rollback(disk, paths) } else { Ok(()) }
}

/// Records a completed resync.
pub(super) fn on_resync(disk: &dyn Disk, paths: &Paths) {
    count(disk, paths, 3);
}

fn count(disk: &dyn Disk, paths: &Paths, line: usize) {
    let counted = number_file::read(disk, &paths.repairs()).and_then(|mut counts: Counts| {
        counts[line] = counts[line].saturating_add(1);
        number_file::write(disk, &paths.repairs(), &counts)
    });
    if let Err(error) = counted {
        tracing::warn!(%error, "failed to count the repair");
    }
}

/// Adds the metric `oxetcd_repairs_total`.
pub(crate) fn register_repair_counts(disk: &dyn Disk, paths: &Paths, registry: &Registry) {
    let help = "Repairs of this data directory from other members.";
    let counters = registry.counters("oxetcd_repairs_total", help, &["cause"]);
    let counts: Counts = number_file::read(disk, &paths.repairs()).unwrap_or_default();
    for (cause, count) in CAUSES.into_iter().zip(counts) {
        counters.with(&[cause]).add(count);
    }
}
