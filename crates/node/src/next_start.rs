//! Checks that a running member's WAL files still suffice for its next start. The member holds them
//! open, so it notices neither a deleted segment nor a replaced directory.

use std::path::Path;

use data_dir::Paths;
use env::{Disk, Lock, OpenMode};
use proto::version::{V3_5, Version};
use snap::SnapName;
use types::Index;
use wal::SegmentName;

/// Why the next start would not find the member's log, given the cluster's version.
pub fn wal_error(disk: &dyn Disk, paths: &Paths, version: Option<Version>) -> Option<String> {
    let dir = paths.wal.display();
    let segments = names(disk, &paths.wal, SegmentName::parse);
    let (Some(oldest), Some(newest)) = (segments.first(), segments.last()) else {
        return Some(format!("{dir} has no WAL file"));
    };
    if let Some(pair) = segments.windows(2).find(|it| it[1].sequence - it[0].sequence > 1) {
        return Some(format!("{dir} lacks the WAL file after {}", pair[0]));
    }
    let tail = disk.open(&paths.wal.join(newest.to_string()), OpenMode::Write);
    if tail.and_then(|file| file.try_lock(Lock::OfdExclusive)).unwrap_or(false) {
        return Some(format!("{dir} no longer holds the WAL file that the member writes"));
    }
    let snapshot = names(disk, &paths.snap, SnapName::parse).pop().map_or(Index(0), |it| it.index);
    // Since etcd 3.6, a snapshot's record suffices. Finding one reads the whole WAL.
    let has_record = || {
        let records = wal::valid_snapshot_entries(disk, &paths.wal);
        records.is_ok_and(|all| all.iter().any(|record| record.index >= oldest.first.get()))
    };
    let needs_file = version.is_none_or(|version| version.without_patch() <= V3_5);
    (snapshot < oldest.first && (needs_file || !has_record())).then(|| {
        format!("{dir} lacks the WAL files before {oldest}, and no snapshot covers their entries")
    })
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
    use env::RealDisk;
    use types::Term;

    use super::*;

    #[test]
    fn only_segments_before_the_newest_snapshot_may_be_deleted() {
        let data = std::env::temp_dir().join(format!("next-start-{}", std::process::id()));
        let paths = Paths::new(&data, None);
        for dir in [&paths.wal, &paths.snap] {
            RealDisk.create_dir_all(dir).unwrap();
        }
        let create = |path: &Path| RealDisk.open(path, OpenMode::Create).unwrap();
        let segment = |sequence| {
            let name = SegmentName { sequence, first: Index(10 * sequence) };
            create(&paths.wal.join(name.to_string()))
        };
        let error = || wal_error(&RealDisk, &paths, None).unwrap_or_default();
        assert!(error().contains("has no WAL file"));
        let tail = segment(2);
        assert!(error().contains("no longer holds"));
        assert!(tail.try_lock(Lock::OfdExclusive).unwrap());
        create(&paths.snap.join(SnapName { term: Term(2), index: Index(15) }.to_string()));
        assert!(error().contains("no snapshot covers"));
        segment(0);
        assert!(error().contains("lacks the WAL file after"));
        segment(1);
        wal::purge(&RealDisk, &paths.wal, 2).unwrap();
        assert_eq!(error(), "");
        std::fs::remove_dir_all(data).unwrap();
    }
}
