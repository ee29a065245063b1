//! The clean-shutdown marker and durable offsets: detecting foreign writes and a lost tail.

use std::path::Path;
use std::sync::Arc;

use env::{RealClock, SeededRng};
use proto::raftpb::Entry;
use proto::walpb::Snapshot;
use simenv::SimDisk;
use wal::{Marking, Options, Sync, Wal};

const DIR: &str = "/member/wal";

fn options(marking: Marking) -> Options {
    Options { marking, segment_bytes: 4096, ..Options::new(Arc::new(RealClock::new())) }
}

/// Opens the WAL, appends entries and closes it. With `Marking::Off` this behaves like etcd.
fn reopen_and_append(disk: &SimDisk, marking: Marking, entries: u64) {
    let (disk, at) = (Arc::new(disk.clone()), Snapshot::default());
    let (mut wal, _) = Wal::open(disk, Path::new(DIR), &at, options(marking)).unwrap();
    for _ in 0..entries {
        let index = wal.last_index().next().get();
        let entry = Entry { index, term: 1, data: vec![7; 700].into(), ..Entry::default() };
        wal.append(None, &[entry]).unwrap();
        wal.flush(Sync::Required).unwrap();
    }
    wal.close().unwrap();
}

fn closed() -> SimDisk {
    let disk = SimDisk::new();
    disk.put_dir(Path::new("/member"));
    Wal::create(Arc::new(disk.clone()), Path::new(DIR), b"", options(Marking::On)).unwrap();
    reopen_and_append(&disk, Marking::On, 1);
    disk.crash(disk.operations()).everything()
}

fn is_foreign(disk: &SimDisk) -> bool {
    wal::is_written_by_another(disk, Path::new(DIR)).unwrap()
}

#[test]
fn foreign_writes_are_reported_until_the_wal_is_reopened() {
    for entries in 0..14 {
        let disk = closed();
        reopen_and_append(&disk, Marking::Off, entries);
        assert_eq!(is_foreign(&disk), entries > 0, "{entries} entries");
        reopen_and_append(&disk, Marking::On, 0);
        assert!(!is_foreign(&disk));
    }
}

#[test]
fn power_loss_is_not_mistaken_for_foreign_writes() {
    let (disk, mut rng) = (closed(), SeededRng::new(1));
    (0..6).for_each(|entries| reopen_and_append(&disk, Marking::On, entries));
    for crash in disk.crashes() {
        assert!(!is_foreign(&crash.nothing()) && !is_foreign(&crash.everything()));
        assert!(!(0..8).any(|_| is_foreign(&crash.sampled(&mut rng))));
    }
}

#[test]
fn bit_flip_is_not_mistaken_for_foreign_writes() {
    let disk = closed();
    for file in disk.files() {
        for (at, byte) in (0..1024).zip(disk.content(&file).unwrap()) {
            disk.damage(&file, at, &[byte ^ 1 << (at % 8)]);
            assert!(!is_foreign(&disk), "at {at} of {}", file.display());
            disk.damage(&file, at, &[byte]);
        }
    }
}

#[test]
fn stale_marker_is_not_mistaken_for_foreign_writes() {
    let (disk, marker) = (closed(), Path::new(DIR).join("closed.tmp"));
    let stale = disk.content(&marker).unwrap();
    reopen_and_append(&disk, Marking::On, 1);
    disk.damage(&marker, 0, &stale);
    assert!(!is_foreign(&disk));
}

#[test]
fn lost_tail_is_detected_despite_a_bit_flip_in_the_durable_offsets() {
    let (disk, dir) = (closed(), Path::new(DIR));
    let (segment, offsets) =
        (dir.join(format!("{0:016x}-{0:016x}.wal", 0)), dir.join(wal::DURABLE_OFFSETS_FILE));
    let stale = disk.content(&segment).unwrap();
    reopen_and_append(&disk, Marking::On, 2);
    disk.damage(&segment, 0, &stale);
    disk.damage(&offsets, 16, &[disk.content(&offsets).unwrap()[16] ^ 1]);
    let opened = Wal::recover(Arc::new(disk), dir, &Snapshot::default(), options(Marking::On));
    assert!(opened.is_err_and(|error| error.is_damage()));
}
