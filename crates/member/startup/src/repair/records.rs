//! The side files of repairs: the marker of a rolled-back member, and the counts.
//!
//! A repair restarts the member and its metrics, so the counts are stored.

use data_dir::Paths;
use data_dir::state_file::StateFile;
use env::Disk;
use telemetry::Registry;

use crate::error::{CorruptFile, Error};
use crate::options::Options;

/// The label of each count, in the order of the file's lines.
const CAUSES: [&str; 4] = ["database", "wal", "rollback", "resync"];

type Counts = [u64; CAUSES.len()];

/// A line of the file, in the order of [`CAUSES`].
#[derive(Clone, Copy)]
enum Line {
    Database,
    Wal,
    Rollback,
    Resync,
}

/// Fails while the member is known to lack entries that it has acknowledged.
pub fn check_rollback(disk: &dyn Disk, options: &Options) -> Result<(), Error> {
    match options.paths.state_files(disk).has(StateFile::RolledBack) {
        Ok(true) => {}
        Err(error) if !error.is_dir_inaccessible() => return Err(error.into()),
        _ => return Ok(()),
    }
    // Without a WAL or without peers, there is no promise left to keep.
    if options.force_new_cluster || !wal::exists(disk, &options.paths.wal)? {
        return clear_rollback(disk, &options.paths);
    }
    Err(Error::RolledBack)
}

fn clear_rollback(disk: &dyn Disk, paths: &Paths) -> Result<(), Error> {
    Ok(paths.state_files(disk).remove(StateFile::RolledBack)?)
}

/// Records a completed repair.
pub(super) fn on_repair(disk: &dyn Disk, paths: &Paths, cause: CorruptFile) -> Result<(), Error> {
    let line = match cause {
        CorruptFile::Database => Line::Database,
        CorruptFile::Wal => Line::Wal,
        CorruptFile::LostEntries => Line::Rollback,
    };
    count(disk, paths, line);
    if cause == CorruptFile::LostEntries { clear_rollback(disk, paths) } else { Ok(()) }
}

/// Records a completed resync.
pub(super) fn on_resync(disk: &dyn Disk, paths: &Paths) {
    count(disk, paths, Line::Resync);
}

fn count(disk: &dyn Disk, paths: &Paths, line: Line) {
    let files = paths.state_files(disk);
    let counted = files.numbers(StateFile::Repairs).and_then(|counts| {
        let mut counts: Counts = counts.unwrap_or_default();
        let count = &mut counts[line as usize];
        *count = count.saturating_add(1);
        files.write_numbers(StateFile::Repairs, &counts)
    });
    if let Err(error) = counted {
        tracing::warn!(%error, "failed to count the repair");
    }
}

/// Adds the metric `oxetcd_repairs_total`.
pub fn register_repair_counts(disk: &dyn Disk, paths: &Paths, registry: &Registry) {
    let help = "Repairs of this data directory from other members.";
    let counters = registry.counters("oxetcd_repairs_total", help, &["cause"]);
    let counts: Counts = match paths.state_files(disk).numbers(StateFile::Repairs) {
        Ok(counts) => counts.unwrap_or_default(),
        Err(error) => {
            tracing::error!(%error, "the counts of repairs are unknown; remove the file to reset them");
            return;
        }
    };
    for (cause, count) in CAUSES.into_iter().zip(counts) {
        counters.with(&[cause]).add(count);
    }
}

#[cfg(test)]
mod tests {
    use env::RealDisk;
    use harness::Folder;

    use super::*;

    #[test]
    fn failure_to_look_for_the_rollback_marker_fails_the_start() {
        let folder = Folder::new("rollback").unwrap();
        let options = Options { paths: Paths::new(folder.path(), None), ..Options::default() };
        let marker = options.paths.state_files(&RealDisk).path(StateFile::RolledBack);
        std::fs::create_dir_all(marker.parent().unwrap()).unwrap();
        check_rollback(&RealDisk, &options).unwrap();

        // A link to itself makes every lookup fail.
        std::os::unix::fs::symlink(&marker, &marker).unwrap();

        assert!(check_rollback(&RealDisk, &options).is_err());
    }
}
