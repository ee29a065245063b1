//! A running member reports deleted files exactly if its next start would miss them.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use env::{Disk as _, Lock, OpenMode};
use node::{MaxClusterVersion, Options};
use peer_api::Alone;
use proto::version::{V3_5, V3_7, Version};
use simenv::SimDisk;
use startup::next_start::wal_error;
use types::Index;

use super::{SEGMENT_BYTES, copy_of, layouts};
use crate::support::stepped::SteppedMember;
use crate::support::{self, put_request};

/// The files in `dir` with this extension, oldest first.
fn files(disk: &SimDisk, dir: &Path, extension: &str) -> Vec<PathBuf> {
    let mut files = disk.files();
    files.retain(|file| file.starts_with(dir) && file.extension() == Some(extension.as_ref()));
    files.sort();
    files
}

/// Writes several segments, with snapshots in all but the last. Returns the last index too.
async fn write_segments(options: &Options) -> (SimDisk, Index) {
    let value = "v".repeat(SEGMENT_BYTES as usize / 2);
    let mut disk = SimDisk::new();
    let mut last = Index(0);

    for (snapshot_count, puts) in [(2, 4), (1000, 3)] {
        let options = Options { snapshot_count, ..options.clone() };
        let mut member = SteppedMember::start_on(disk, &options).await;
        for _ in 0..puts {
            member.apply(put_request("key", &value)).await.unwrap();
            member.settle().await;
        }
        last = member.node().raft().last.1;
        disk = member.stop();
    }
    (disk, last)
}

/// The member's report, while it holds the lock of `tail` as a running member does.
fn report(disk: &SimDisk, options: &Options, tail: &Path, version: Version) -> Option<String> {
    let tail = disk.open(tail, OpenMode::Write);
    if let Ok(tail) = &tail {
        assert!(tail.try_lock(Lock::OfdExclusive).unwrap());
    }
    wal_error(disk, &options.paths, Some(version))
}

async fn restarts_with_all_entries(disk: SimDisk, options: &Options, last: Index) -> bool {
    let started = SteppedMember::open(disk, Arc::new(Alone), options).await;
    started.is_ok_and(|member| member.node().view().index == last)
}

#[tokio::test]
async fn deleted_files_are_reported_exactly_if_the_next_start_fails() {
    for (version, paths) in [V3_5, V3_7].into_iter().zip(layouts()) {
        let mut options = support::options(&paths.data);
        options.paths = paths;
        options.segment_bytes = SEGMENT_BYTES;
        options.settings.max_cluster_version = MaxClusterVersion::At(version);

        let (intact, last) = write_segments(&options).await;
        let segments = files(&intact, &options.paths.wal, "wal");
        let snapshots = files(&intact, &options.paths.snap, "snap");
        assert!(segments.len() >= 4 && snapshots.len() >= 2, "{segments:?} {snapshots:?}");

        // The oldest segments as after a purge, and each single one.
        let prefixes = (0..=segments.len()).map(|count| &segments[..count]);
        for deleted_segments in prefixes.chain(segments[1..].chunks(1)) {
            for deleted_snapshots in [&[], &snapshots[1..], &snapshots[..]] {
                let disk = copy_of(&intact);
                for file in deleted_segments.iter().chain(deleted_snapshots) {
                    disk.remove_file(file).unwrap();
                }

                let error = report(&disk, &options, segments.last().unwrap(), version);
                assert_eq!(
                    error.is_none(),
                    restarts_with_all_entries(disk, &options, last).await,
                    "{version} without {deleted_segments:?} and {deleted_snapshots:?}: {error:?}"
                );
            }
        }
    }
}
