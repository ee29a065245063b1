//! The side files of repairs: the marker of a rolled-back member, and their counts and times.
//!
//! A repair restarts the member and its metrics, so both are stored.

use data_dir::Paths;
use data_dir::state_file::StateFile;
use env::{Disk, WallTime};
use member_base::{CorruptFile, Error, Options};
use telemetry::Registry;

/// The label of each count, in the order of the file's lines.
const CAUSES: [&str; 4] = ["database", "wal", "rollback", "resync"];

/// The file's lines: the count of each cause, and then the Unix time of its last repair, or 0.
type Numbers = [u64; 2 * CAUSES.len()];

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
pub(super) fn on_repair(
    disk: &dyn Disk,
    paths: &Paths,
    cause: CorruptFile,
    now: WallTime,
) -> Result<(), Error> {
    let line = match cause {
        CorruptFile::Database => Line::Database,
        CorruptFile::Wal => Line::Wal,
        CorruptFile::LostEntries => Line::Rollback,
    };
    count(disk, paths, line, now);
    if cause == CorruptFile::LostEntries { clear_rollback(disk, paths) } else { Ok(()) }
}

/// Records a completed resync.
pub(super) fn on_resync(disk: &dyn Disk, paths: &Paths, now: WallTime) {
    count(disk, paths, Line::Resync, now);
}

fn count(disk: &dyn Disk, paths: &Paths, line: Line, now: WallTime) {
    let files = paths.state_files(disk);
    let counted = files.numbers(StateFile::Repairs).and_then(|numbers| {
        let mut numbers: Numbers = numbers.unwrap_or_default();
        let (counts, times) = numbers.split_at_mut(CAUSES.len());
        counts[line as usize] = counts[line as usize].saturating_add(1);
        times[line as usize] = now.unix_seconds();
        files.write_numbers(StateFile::Repairs, &numbers)
    });
    if let Err(error) = counted {
        tracing::warn!(%error, "failed to count the repair");
    }
}

/// Adds the metrics of repairs. A count alone does not show a recent one, because a pod that
/// returns with another address begins a new series.
pub fn register_repair_counts(disk: &dyn Disk, paths: &Paths, registry: &Registry) {
    let help = "Repairs of this data directory from other members.";
    let counters = registry.counters("oxetcd_repairs_total", help, &["cause"]);
    let help = "Unix time of the last repair of this data directory, or 0.";
    let gauges = registry.gauges("oxetcd_last_repair_timestamp_seconds", help, &["cause"]);

    let numbers: Numbers = match paths.state_files(disk).numbers(StateFile::Repairs) {
        Ok(numbers) => numbers.unwrap_or_default(),
        Err(error) => {
            tracing::error!(%error, "the counts of repairs are unknown; remove the file to reset them");
            return;
        }
    };

    let (counts, times) = numbers.split_at(CAUSES.len());
    for (line, cause) in CAUSES.into_iter().enumerate() {
        counters.with(&[cause]).add(counts[line]);
        gauges.with(&[cause]).set(times[line] as f64);
    }
}

#[cfg(test)]
mod tests {
    use env::RealDisk;
    use harness::Folder;

    use super::*;

    #[test]
    fn repair_adds_its_time_to_a_file_that_has_only_counts() {
        let folder = Folder::new("repairs").unwrap();
        let paths = Paths::new(folder.path(), None);
        std::fs::create_dir_all(paths.member()).unwrap();
        paths.state_files(&RealDisk).write_numbers(StateFile::Repairs, &[1, 2, 0, 0]).unwrap();

        on_repair(&RealDisk, &paths, CorruptFile::Wal, WallTime(77_000_000_000)).unwrap();

        let registry = Registry::new();
        register_repair_counts(&RealDisk, &paths, &registry);
        let page = registry.render();
        for line in [
            "oxetcd_repairs_total{cause=\"database\"} 1\n",
            "oxetcd_repairs_total{cause=\"wal\"} 3\n",
            "oxetcd_last_repair_timestamp_seconds{cause=\"database\"} 0\n",
            "oxetcd_last_repair_timestamp_seconds{cause=\"wal\"} 77\n",
        ] {
            assert!(page.contains(line), "{line} is not in {page}");
        }
    }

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
