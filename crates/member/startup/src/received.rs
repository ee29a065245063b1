//! Stores a snapshot and its database that came from a peer, for a repair or from the leader.

use data_dir::Paths;
use data_dir::state_file::StateFile;
use env::Disk;
use member_base::{Error, WalWriterError};
use proto::raftpb::{HardState, Snapshot, SnapshotMetadata};
use proto::walpb;
use snap::{Saved, Snapshots};
use types::Index;
use wal::{Flushed, Wal};

/// Saves a received snapshot: the file first, then the WAL record. A record without its file
/// would be a broken promise (`docs/dev/formats/snapshot.md`). `known` is the newest hard state.
/// The caller must sync the WAL afterwards.
pub fn save(
    snapshots: &Snapshots,
    wal: &mut Wal,
    snapshot: &Snapshot,
    known: HardState,
) -> Result<(Saved, Flushed), WalWriterError> {
    let metadata = &snapshot.metadata;
    env::planted!("snapshot-record-first", {
        wal.save_snapshot(&record_of(metadata))?;
    });
    env::planted!("snapshot-database-removed", {
        snapshots.release_databases(Index(metadata.index))?;
    });

    let saved = snapshots.save(snapshot)?;
    env::fail_point!("raftBeforeWALSaveSnaphot");
    let flushed = wal.save_snapshot(&record_of(metadata))?;
    tracing::info!("snapshot-index" = metadata.index, path = %saved.path.display(),
        "saved snapshot to disk");
    env::fail_point!("raftAfterSaveSnap");

    wal.append(Some(covering(known, snapshot)), &[])?;
    Ok((saved, flushed))
}

/// The WAL record of a snapshot.
pub fn record_of(metadata: &SnapshotMetadata) -> walpb::Snapshot {
    let SnapshotMetadata { conf_state, index, term } = metadata.clone();
    walpb::Snapshot { index, term, conf_state: Some(conf_state) }
}

/// A hard state whose commit index covers the snapshot, since a restart uses only covered snapshot
/// records. It is written before the entries that follow the snapshot. Otherwise a torn write could
/// leave entries that fit none of the usable snapshots.
fn covering(known: HardState, snapshot: &Snapshot) -> HardState {
    HardState { commit: snapshot.metadata.index, ..known }
}

/// Replaces the database with the one received for the snapshot at `index`.
///
/// The page checksums are computed before the file is verified against what was received, so they
/// are known to describe the received data.
pub fn install_database(
    disk: &dyn Disk,
    snapshots: &Snapshots,
    paths: &Paths,
    index: Index,
) -> Result<(), Error> {
    backend::stage_checksums(disk, &snapshots.database(index)?, &paths.checksums())?;
    keep_database(disk, paths, index)?;
    snapshots.install_database(index)?;
    Ok(())
}

/// Moves a restored or diverged database aside, because its contents may be unique.
fn keep_database(disk: &dyn Disk, paths: &Paths, successor: Index) -> Result<(), Error> {
    let files = paths.state_files(disk);
    if !files.has(StateFile::Unconfirmed)? && !files.has(StateFile::Diverged)? {
        return Ok(());
    }

    let database = paths.database();
    let kept = paths.kept_database(successor);
    let rename = || {
        // A start that crashed may have moved it already.
        if disk.exists(&database)? && !disk.exists(&kept)? {
            disk.rename(&database, &kept)?;
            tracing::warn!(path = %kept.display(), "kept the database that a peer's replaces");
        }
        disk.sync_dir(paths.member())
    };
    rename().map_err(|source| Error::io("set aside", &database, source))
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::Arc;

    use backend::{Backend, Committer, DefragProgress, Position};
    use bytes::Bytes;
    use env::{RealClock, SeededRng};
    use simenv::SimDisk;
    use types::{RecordKey, Revision};

    use super::*;

    const DATABASE: &str = "/member/snap/db";
    const CHECKSUMS: &str = "/member/db.sums";
    const VALUE: &[u8] = b"what the cluster has agreed on";
    /// Has the same length as `VALUE`, so that both databases have the same meta pages.
    const OTHER: &[u8] = b"what the cluster has agreed to";

    fn open_on(disk: &SimDisk) -> Result<(Backend, Committer), backend::Error> {
        let mut config = backend::Options::new(DATABASE);
        config.checksums = Some(CHECKSUMS.into());
        backend::open(Arc::new(disk.clone()), config)
    }

    /// A disk with a database to which `value` was written in each of `commits` commits.
    fn disk_with(value: &'static [u8], commits: u64) -> SimDisk {
        let disk = SimDisk::new();
        disk.put_dir(Path::new("/member/snap"));
        let (mut backend, mut committer) = open_on(&disk).unwrap();
        for index in 1..=commits {
            let revision = Revision::new(index as i64 + 1, 0);
            let key = RecordKey { revision, tombstone: false };
            backend.put_record(key, Bytes::from_static(value));
            let position = Position { index: Index(index), ..Position::default() };
            committer.prepare(backend.freeze(position)).unwrap();
            backend.committed(committer.finish().unwrap());
        }
        drop((backend, committer));
        disk.crash(disk.operations()).everything()
    }

    /// Reads the value; `None` if corruption is detected.
    fn value_on(disk: &SimDisk) -> Option<Vec<u8>> {
        let mut found = Vec::new();
        let read = open_on(disk).and_then(|(backend, _)| {
            backend.last_committed().scan_records(|_, value| {
                found = value.to_vec();
                Ok(())
            })
        });
        match read {
            Ok(()) => Some(found),
            Err(backend::Error::File(error)) if error.is_damage() => None,
            Err(error) => panic!("{error}"),
        }
    }

    fn snapshots_on(disk: &SimDisk) -> Snapshots {
        Snapshots::new(
            Arc::new(disk.clone()),
            Arc::new(RealClock::new()),
            Path::new("/member/snap"),
        )
    }

    fn install_on(disk: &SimDisk) -> Result<(), Error> {
        install_database(disk, &snapshots_on(disk), &Paths::new(Path::new("/"), None), Index(3))
    }

    fn defragment_on(disk: &SimDisk) {
        let (_, mut committer) = open_on(disk).unwrap();
        let mut defrag = committer.start_defrag().unwrap();
        while defrag.step().unwrap() == DefragProgress::More {}
        committer.finish_defrag(defrag).unwrap();
    }

    /// Crash images of the disk, each intact and with one byte changed in every copy of the value.
    fn intact_and_corrupt(disk: &SimDisk) -> Vec<[SimDisk; 2]> {
        let mut rng = SeededRng::new(1);
        let images = disk.crashes().flat_map(|crash| {
            [crash.nothing(), crash.everything(), crash.sampled(&mut rng), crash.sampled(&mut rng)]
        });
        let both = |intact: SimDisk| {
            let corrupt = intact.killed(intact.operations());
            for file in intact.files() {
                let bytes = intact.content(&file).unwrap();
                let places = (0..1 << 16).zip(bytes.windows(4)).filter(|(_, word)| word == b"what");
                places.for_each(|(at, _)| corrupt.damage(&file, at, b"W"));
            }
            [intact, corrupt]
        };
        images.map(both).collect()
    }

    #[test]
    fn checksums_survive_a_crash_at_any_point_of_an_install() {
        for commits in [1, 3] {
            let disk = disk_with(VALUE, commits);
            let mut writer = snapshots_on(&disk).receive(Index(3)).unwrap();
            writer.write(&disk_with(OTHER, 3).content(Path::new(DATABASE)).unwrap()).unwrap();
            writer.finish().unwrap();
            install_on(&disk).unwrap();
            assert_eq!(value_on(&disk).as_deref(), Some(OTHER));
            for [intact, corrupt] in intact_and_corrupt(&disk) {
                assert!(matches!(value_on(&intact).as_deref(), Some(VALUE | OTHER)));
                assert_eq!(value_on(&corrupt), None);
                if snapshots_on(&intact).database(Index(3)).is_ok() {
                    install_on(&intact).unwrap();
                    assert_eq!(value_on(&intact).as_deref(), Some(OTHER));
                    snapshots_on(&corrupt).clean().unwrap();
                    assert!(install_on(&corrupt).unwrap_err().is_corruption());
                }
            }
        }
    }

    #[test]
    fn checksums_survive_a_crash_at_any_point_of_a_defrag() {
        let disk = disk_with(VALUE, 3);
        defragment_on(&disk);
        defragment_on(&disk);
        for [intact, corrupt] in intact_and_corrupt(&disk) {
            assert_eq!(value_on(&intact).as_deref(), Some(VALUE));
            assert_eq!(value_on(&corrupt), None);
        }
    }

    #[test]
    fn defragmented_database_does_not_fall_back_to_a_partial_meta_page() {
        let found = [0, 4096].map(|meta| {
            let disk = disk_with(VALUE, 3);
            defragment_on(&disk);
            disk.damage(Path::new(DATABASE), meta, &[0xff; 512]);
            value_on(&disk)
        });
        assert!(found.contains(&None) && found.contains(&Some(VALUE.to_vec())), "{found:?}");
    }

    #[test]
    fn checksums_of_a_removed_database_do_not_apply_to_a_new_one() {
        let disk = disk_with(VALUE, 3);
        defragment_on(&disk);
        disk.remove_file(Path::new(DATABASE)).unwrap();
        assert_eq!(value_on(&disk), Some(Vec::new()));
    }

    #[test]
    fn crash_during_replacement_does_not_hide_corruption() {
        let disk = disk_with(VALUE, 1);
        let copy = disk_with(VALUE, 3).content(Path::new(DATABASE)).unwrap();
        disk.put_file(Path::new("/member/snap/0000000000000003.snap.db"), &copy);
        let bytes = disk.content(Path::new(DATABASE)).unwrap();
        let at = bytes.windows(VALUE.len()).rposition(|window| window == VALUE).unwrap();
        disk.damage(Path::new(DATABASE), at as u64, b"W");
        assert_eq!(value_on(&disk), None, "the corruption is detected");

        let disk = disk.crash(disk.operations()).everything();
        install_on(&disk).unwrap();
        assert_eq!(value_on(&disk).as_deref(), Some(VALUE));
        let mut noticed = 0;
        for crash in disk.crashes() {
            for image in [crash.nothing(), crash.everything()] {
                match value_on(&image) {
                    Some(value) => assert_eq!(value, VALUE),
                    None => noticed += 1,
                }
            }
        }
        assert!(noticed > 0, "the damaged database is there until the copy is");
    }
}
