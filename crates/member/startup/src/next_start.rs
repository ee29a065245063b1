//! What a running member's files say about its next start.

use std::io;
use std::path::Path;

use backend::Bucket;
use backend::schema::alarm;
use data_dir::Paths;
use env::{Disk, Lock, OpenMode};
use proto::etcdserverpb::AlarmType;
use proto::version::{V3_5, Version};
use snap::SnapName;
use types::Index;
use wal::SegmentName;

/// How many times a running member's database is read before it counts as unreadable.
const READ_ATTEMPTS: usize = 10;

/// Whether a member, also a Go one, writes the WAL in `dir`. Takes no lock.
///
/// # Errors
/// If a segment cannot be opened, or the system cannot test its lock.
pub fn is_wal_in_use(disk: &dyn Disk, dir: &Path) -> io::Result<bool> {
    // Go etcd briefly unlocks a new segment, while it still holds the previous one.
    for name in names(disk, dir, SegmentName::parse).iter().rev().take(2) {
        if disk.open(&dir.join(name.to_string()), OpenMode::Read)?.is_ofd_locked()? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The bytes of the database that count against a quota. `None` if it already has the NOSPACE alarm.
///
/// # Errors
/// If the database is unreadable in each of several attempts.
pub fn size_unless_full(disk: &dyn Disk, paths: &Paths) -> backend::Result<Option<u64>> {
    // A running member does not know of this reader, so its commits can reuse the pages being read.
    for _ in 1..READ_ATTEMPTS {
        if let Ok(size) = read_size_unless_full(disk, paths) {
            return Ok(size);
        }
    }
    read_size_unless_full(disk, paths)
}

fn read_size_unless_full(disk: &dyn Disk, paths: &Paths) -> backend::Result<Option<u64>> {
    let database = backend::open_read_only(disk, &paths.database())?;
    for (key, _) in database.rows(Bucket::Alarm)? {
        let row = alarm::decode(&key).map_err(|row| database.corrupted(row))?;
        if row.alarm == i32::from(AlarmType::Nospace) {
            return Ok(None);
        }
    }
    Ok(Some(database.size()))
}

/// Why the next start would not find the member's log, given the cluster's version. The member
/// holds its segments open, so it does not notice that one is deleted.
pub fn wal_error(disk: &dyn Disk, paths: &Paths, version: Option<Version>) -> Option<String> {
    let dir = paths.wal.display();
    let segments = names(disk, &paths.wal, SegmentName::parse);
    let (Some(oldest), Some(newest)) = (segments.first(), segments.last()) else {
        return Some(format!("{dir} has no WAL file"));
    };

    let snapshot = match names(disk, &paths.snap, SnapName::parse).last() {
        Some(newest_file) => newest_file.index,
        None => Index(0),
    };
    let needs_file = version.is_none_or(|version| version.without_patch() <= V3_5);

    // A start from the newest snapshot file reads no earlier segment.
    let starts_from_file = || {
        let records = wal::snapshot_entries_from(disk, &paths.wal, snapshot).unwrap_or_default();
        needs_file || records.iter().all(|(record, _)| record.index <= snapshot.get())
    };
    if let Some(pair) = segments.windows(2).rfind(|it| it[1].sequence - it[0].sequence > 1)
        && (snapshot < pair[1].first || !starts_from_file())
    {
        return Some(format!("{dir} lacks the WAL file after {}", pair[0]));
    }

    // The member locks the segment that it writes. If this lock is free, that segment is gone.
    let tail = disk.open(&paths.wal.join(newest.to_string()), OpenMode::Write);
    if tail.and_then(|file| file.try_lock(Lock::OfdExclusive)).unwrap_or(false) {
        return Some(format!("{dir} no longer holds the WAL file that the member writes"));
    }

    // The WAL is opened at a snapshot, so one must lie in the segments that are left.
    if snapshot >= oldest.first {
        return None;
    }

    // Since etcd 3.6, a snapshot's record suffices. Finding one reads the whole WAL.
    if !needs_file
        && let Ok(records) = wal::valid_snapshot_entries(disk, &paths.wal)
        && records.iter().any(|record| record.index >= oldest.first.get())
    {
        return None;
    }
    Some(format!("{dir} lacks the WAL files before {oldest}, and no snapshot covers their entries"))
}

/// The names in `dir` that `parse` accepts, in order.
fn names<T: Ord>(disk: &dyn Disk, dir: &Path, parse: fn(&str) -> Option<T>) -> Vec<T> {
    let entries = disk.list(dir).unwrap_or_default();
    let mut names: Vec<T> = entries.iter().filter_map(|entry| parse(&entry.name)).collect();
    names.sort();
    names
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use env::{File, RealDisk};
    use harness::Folder;
    use types::Term;

    use super::*;

    /// A data directory with a snapshot at index 15. Segment n starts at index 10 n.
    struct DataDir {
        paths: Paths,
        segments: Vec<Arc<dyn File>>,
        _folder: Folder,
    }

    impl DataDir {
        fn with_segments(sequences: &[u64]) -> Self {
            let folder = Folder::new("next-start").unwrap();
            let paths = Paths::new(folder.path(), None);
            let create = |dir: &Path, name: String| {
                RealDisk.open(&dir.join(name), OpenMode::Create).unwrap()
            };
            RealDisk.create_dir_all(&paths.wal).unwrap();
            RealDisk.create_dir_all(&paths.snap).unwrap();
            create(&paths.snap, SnapName { term: Term(2), index: Index(15) }.to_string());

            let mut segments = Vec::new();
            for &sequence in sequences {
                let name = SegmentName { sequence, first: Index(10 * sequence) };
                segments.push(create(&paths.wal, name.to_string()));
            }
            Self { paths, segments, _folder: folder }
        }

        /// Locks the newest segment, as a running member does.
        fn locked(self) -> Self {
            assert!(self.segments.last().unwrap().try_lock(Lock::OfdExclusive).unwrap());
            self
        }

        fn error(&self) -> Option<String> {
            wal_error(&RealDisk, &self.paths, None)
        }
    }

    #[test]
    fn a_wal_is_in_use_only_while_it_is_locked() {
        let in_use = |data: &DataDir| is_wal_in_use(&RealDisk, &data.paths.wal).ok();
        let data = DataDir::with_segments(&[1, 2]);
        let found = [in_use(&data), in_use(&data.locked())];
        let expected = if env::os::IS_PORTABLE { [None; 2] } else { [Some(false), Some(true)] };
        assert_eq!(found, expected);
    }

    #[test]
    fn an_empty_wal_directory_is_reported() {
        let error = DataDir::with_segments(&[]).error().unwrap();
        assert!(error.contains("has no WAL file"), "{error}");
    }

    #[test]
    fn an_unlocked_newest_segment_is_reported() {
        let error = DataDir::with_segments(&[1, 2]).error().unwrap();
        assert!(error.contains("no longer holds"), "{error}");
    }

    #[test]
    fn a_deleted_segment_with_entries_after_the_snapshot_is_reported() {
        let error = DataDir::with_segments(&[2]).locked().error().unwrap();
        assert!(error.contains("no snapshot covers"), "{error}");
    }

    #[test]
    fn a_gap_between_segments_is_reported() {
        let error = DataDir::with_segments(&[0, 2]).locked().error().unwrap();
        assert!(error.contains("lacks the WAL file after"), "{error}");
    }

    #[test]
    fn segments_before_the_newest_snapshot_may_be_deleted() {
        let data = DataDir::with_segments(&[0, 1, 2]).locked();
        wal::purge(&RealDisk, &data.paths.wal, 2, drop).unwrap();
        assert_eq!(names(&RealDisk, &data.paths.wal, SegmentName::parse).len(), 2);
        assert_eq!(data.error(), None);
    }
}
