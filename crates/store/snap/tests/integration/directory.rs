//! The snapshot directory under crashes and disk errors, and its cleanup.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use env::{Disk, OpenMode, RealClock, Rng, SeededRng};
use proto::raftpb::{ConfState, Snapshot, SnapshotMetadata};
use simenv::{Crash, Fault, Operation, SimDisk};
use snap::{Error, Purge, Snapshots};
use types::Index;

const DIR: &str = "/snap";

fn disk() -> SimDisk {
    let disk = SimDisk::new();
    disk.put_dir(Path::new(DIR));
    disk
}

fn on(disk: &SimDisk) -> Snapshots {
    Snapshots::new(Arc::new(disk.clone()), Arc::new(RealClock::new()), Path::new(DIR))
}

fn snapshot(index: u64, data: &[u8]) -> Snapshot {
    let conf_state = ConfState { voters: vec![1], ..ConfState::default() };
    let metadata = SnapshotMetadata { conf_state, index, term: 1 };
    Snapshot { data: Bytes::copy_from_slice(data), metadata }
}

fn random_bytes(rng: &mut SeededRng, len: u64) -> Vec<u8> {
    let mut bytes = vec![0; len as usize];
    rng.fill(&mut bytes);
    bytes
}

fn names(disk: &SimDisk) -> Vec<String> {
    let entries = disk.list(Path::new(DIR)).expect("list");
    entries.into_iter().map(|entry| entry.name).collect()
}

fn read(disk: &SimDisk, path: &Path) -> Vec<u8> {
    let file = disk.open(path, OpenMode::Read).expect("open");
    let mut bytes = vec![0; file.len().expect("a size") as usize];
    file.read_exact_at(&mut bytes, 0).expect("read");
    bytes
}

/// Crash images that keep none, all, and random subsets of the unsynced writes.
fn images(crash: &Crash, rng: &mut SeededRng) -> Vec<SimDisk> {
    let mut images = vec![crash.nothing(), crash.everything()];
    images.extend((0..3).map(|_| crash.sampled(rng)));
    images
}

/// Saves several snapshots, one of them twice. After a crash at any point, the newest saved one
/// loads and no file is corrupt.
#[test]
fn a_saved_snapshot_survives_a_crash_at_any_point() {
    let mut rng = SeededRng::new(7);
    let disk = disk();
    let mut saved = Vec::new();
    for index in [5, 9, 9, 14] {
        let data = random_bytes(&mut rng, 3000);
        let snapshot = snapshot(index, &data);
        on(&disk).save(&snapshot).expect("save");
        disk.mark(saved.len() as u64);
        saved.push(snapshot);
    }
    for (count, crash) in disk.crashes().enumerate() {
        for (number, after) in images(&crash, &mut rng).into_iter().enumerate() {
            let marker = crash.marker().map(|marker| marker as usize);
            let snapshots = on(&after);
            snapshots.clean().expect("clean");
            let loaded = snapshots.load_newest().expect("load");
            assert!(loaded.broken.is_empty(), "after operation {count}, image {number}");
            let found = loaded.snapshot.map(|found| saved.iter().rposition(|at| *at == found));
            match (found, marker) {
                (None, None) => {}
                (Some(Some(found)), marker) => assert!(Some(found) >= marker, "{count}, {number}"),
                other => panic!("after operation {count}, image {number}: {other:?}"),
            }
        }
    }
}

/// The file names except receipts. Checks that there is one receipt per received database.
fn names_except_receipts(disk: &SimDisk) -> Vec<String> {
    let (receipts, others): (Vec<_>, Vec<_>) =
        names(disk).into_iter().partition(|name| name.starts_with("db.tmp-"));
    assert_eq!(receipts.len(), others.iter().filter(|name| name.ends_with(".snap.db")).count());
    others
}

#[test]
fn a_received_database_survives_a_crash_at_any_point() {
    let mut rng = SeededRng::new(8);
    let disk = disk();
    let data = random_bytes(&mut rng, 10_000);
    let mut writer = on(&disk).receive(Index(0x21)).expect("begin");
    for chunk in data.chunks(1500) {
        writer.write(chunk).expect("write");
    }
    assert_eq!(writer.bytes(), 10_000);
    let received = writer.finish().expect("finish");
    assert_eq!(received.path, Path::new("/snap/0000000000000021.snap.db"));
    assert_eq!(received.bytes, 10_000);
    disk.mark(1);
    on(&disk).install_database(Index(0x21)).expect("install");
    disk.mark(2);
    for (count, crash) in disk.crashes().enumerate() {
        for (number, after) in images(&crash, &mut rng).into_iter().enumerate() {
            let marker = crash.marker();
            on(&after).clean().expect("clean");
            let found: Vec<PathBuf> = names_except_receipts(&after)
                .iter()
                .map(|name| Path::new(DIR).join(name))
                .collect();
            assert!(found.len() <= 1, "{found:?}");
            if let Some(path) = found.first() {
                assert!(read(&after, path) == data, "after operation {count}, image {number}");
            }
            assert!(!found.is_empty() || marker.is_none(), "after operation {count}: it is gone");
            if marker == Some(2) {
                assert_eq!(found, [Path::new("/snap/db")]);
            }
        }
    }
}

#[test]
fn disk_error_is_reported_and_leaves_no_temporary_file() {
    for (kind, full) in [(ErrorKind::StorageFull, true), (ErrorKind::Other, false)] {
        for at in 0.. {
            let disk = disk();
            disk.fail_after(at, kind);
            let outcome = on(&disk).save(&snapshot(5, b"data")).map(drop);
            let outcome = outcome.and_then(|()| {
                let mut writer = on(&disk).receive(Index(7))?;
                writer.write(b"part")?;
                writer.finish().map(drop)
            });
            let Err(error) = outcome else {
                assert!(disk.has_pending_failure(), "an error at {at} was ignored");
                break;
            };
            assert_eq!(matches!(error, Error::DiskFull { .. }), full, "{error}");
            // A failed save leaves no snapshot, unless only the directory sync failed.
            if let Some(found) = on(&disk).load_newest().expect("load").snapshot {
                assert_eq!(found, snapshot(5, b"data"));
            }
            assert!(names(&disk).iter().all(|name| !name.starts_with("tmp")));
        }
    }
}

#[test]
fn unfinished_database_leaves_no_file() {
    let disk = disk();
    let mut first = on(&disk).receive(Index(3)).expect("begin");
    let mut second = on(&disk).receive(Index(3)).expect("begin another");
    first.write(b"one").expect("write");
    second.write(b"two").expect("write");
    assert_eq!(names(&disk).len(), 2);
    drop(first);
    assert_eq!(names(&disk).len(), 1);
    second.finish().expect("finish");
    let mut third = on(&disk).receive(Index(3)).expect("begin a third");
    third.write(b"three").expect("write");
    let received = third.finish().expect("finish");
    assert_eq!(read(&disk, &received.path), b"two", "the first to finish stays");
    assert_eq!(names_except_receipts(&disk), ["0000000000000003.snap.db"]);
}

#[test]
fn receiving_a_duplicate_database_makes_the_existing_name_durable() {
    let disk = disk();
    let first = disk.open(&Path::new(DIR).join("0000000000000003.snap.db"), OpenMode::Create);
    first.expect("create").sync_data().expect("sync");
    let is_durable = || on(&disk.crash(disk.operations()).nothing()).database(Index(3)).is_ok();
    assert!(!is_durable());
    on(&disk).receive(Index(3)).expect("begin").finish().expect("finish");
    assert!(is_durable());
}

#[test]
fn cleanup_removes_old_files_and_keeps_new_ones() {
    let disk = disk();
    let snapshots = on(&disk);
    for index in 1..=7 {
        snapshots.save(&snapshot(index, b"x")).expect("save");
        snapshots.receive(Index(index)).expect("begin").finish().expect("finish");
    }
    for name in
        ["db", "db.tmp.12", "tmp123", "other", "0000000000000001-0000000000000000.snap.broken"]
    {
        disk.open(&Path::new(DIR).join(name), OpenMode::Create).expect("create");
    }
    assert_eq!(snapshots.clean().expect("clean").len(), 2);
    let purge = |up_to| snapshots.purge(Purge::Snapshots(Index(up_to)), 5).expect("purge").len();
    assert_eq!([purge(5), purge(7), purge(7)], [0, 2, 0]);
    assert_eq!(snapshots.purge(Purge::Databases(Index(7)), 6).expect("purge").len(), 1);
    assert_eq!(snapshots.release_databases(Index(5)).expect("release").len(), 3);
    assert!(matches!(snapshots.database(Index(4)), Err(Error::NoDatabase { index: Index(4) })));
    assert!(snapshots.database(Index(5)).is_ok());
    let mut expected: Vec<String> =
        (3..=7).map(|index| format!("{:016x}-{index:016x}.snap", 1)).collect();
    expected.extend((5..=7).map(|index| format!("{index:016x}.snap.db")));
    expected
        .extend(["db", "other", "0000000000000001-0000000000000000.snap.broken"].map(String::from));
    expected.sort();
    assert_eq!(names_except_receipts(&disk), expected);
}

#[test]
fn discarded_databases_stay_removed_after_a_power_loss() {
    let disk = disk();
    for index in 4..=6 {
        on(&disk).receive(Index(index)).expect("begin").finish().expect("finish");
    }
    on(&disk).discard_after(Index(4)).expect("discard");
    let after = disk.crash(disk.operations()).nothing();
    on(&after).clean().expect("clean");
    for disk in [disk, after] {
        assert_eq!(names_except_receipts(&disk), ["0000000000000004.snap.db"]);
    }
}

/// The WAL thread and the commit thread both release old databases.
#[test]
fn concurrent_removal_is_not_an_error() {
    let disk = disk();
    let snapshots = on(&disk);
    snapshots.receive(Index(3)).expect("begin").finish().expect("finish");
    disk.set_fault(|operation, _| {
        (operation == Operation::Remove).then_some(Fault::Error(ErrorKind::NotFound))
    });
    assert_eq!(snapshots.release_databases(Index(5)).expect("release").len(), 1);
}

#[test]
fn received_database_never_fills_the_disk() {
    let disk = disk();
    disk.set_capacity(12 << 20);
    let mut writer = on(&disk).receive(Index(7)).unwrap();
    let error = std::iter::repeat_with(|| writer.write(&[1; 100_000])).find_map(Result::err);
    assert!(matches!(error, Some(Error::DiskFull { .. })));
    assert!((3 << 20..6 << 20).contains(&disk.used()), "{}", disk.used());
}

#[test]
fn database_that_changed_after_its_receipt_is_not_installed() {
    let disk = disk();
    let live = Path::new(DIR).join("db");
    disk.put_file(&live, b"live");
    let mut writer = on(&disk).receive(Index(3)).expect("receive");
    writer.write(b"received").expect("write");
    let received = writer.finish().expect("finish");

    disk.damage(&received.path, 7, b"D");
    let installed = on(&disk).install_database(Index(3));
    assert!(matches!(installed, Err(Error::Corrupted { .. })), "{installed:?}");
    assert_eq!(read(&disk, &live), b"live");
}

/// A clock that advances only in the disk's syncs, by 30 ms in each.
struct SlowSyncs(SimDisk);

impl env::Clock for SlowSyncs {
    fn now(&self) -> env::Monotonic {
        env::Monotonic(self.0.counts().of(Operation::Sync) * 30_000_000)
    }

    fn wall(&self) -> env::WallTime {
        env::WallTime(0)
    }
}

#[test]
fn received_database_gets_fewer_syncs_if_they_are_slow() {
    let disk = disk();
    let clock = Arc::new(SlowSyncs(disk.clone()));
    let snapshots = Snapshots::new(Arc::new(disk.clone()), clock, Path::new(DIR));
    let mut writer = snapshots.receive(Index(1)).expect("create");

    for _ in 0..16 {
        writer.write(&vec![7; 1 << 20]).expect("write");
    }

    // After 2, 6 and 14 MiB.
    assert_eq!(disk.counts().of(Operation::Sync), 3);
}
