//! Whether another program has written a log since it was closed.
#![allow(clippy::unwrap_used)]

use std::path::Path;
use std::sync::Arc;

use env::{RealClock, SeededRng};
use proto::raftpb::Entry;
use proto::walpb::Snapshot;
use simenv::SimDisk;
use wal::{Marking, Options, Sync, Wal};

const DIR: &str = "/member/wal";

fn options(marks: Marking) -> Options {
    Options { marks, segment_bytes: 4096, ..Options::new(Arc::new(RealClock::new())) }
}

/// Opens the log, appends entries and closes it; without marks, as etcd does.
fn go_on(disk: &SimDisk, marks: Marking, entries: u64) {
    let (disk, at) = (Arc::new(disk.clone()), Snapshot::default());
    let (mut wal, _) = Wal::open(disk, Path::new(DIR), &at, options(marks)).unwrap();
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
    go_on(&disk, Marking::On, 1);
    disk.crash(disk.operations()).everything()
}

fn is_foreign(disk: &SimDisk) -> bool {
    wal::is_written_by_another(disk, Path::new(DIR)).unwrap()
}

#[test]
fn what_another_program_has_written_is_told_until_the_log_is_opened() {
    for entries in 0..14 {
        let disk = closed();
        go_on(&disk, Marking::Off, entries);
        assert_eq!(is_foreign(&disk), entries > 0, "{entries} entries");
        go_on(&disk, Marking::On, 0);
        assert!(!is_foreign(&disk));
    }
}

#[test]
fn no_power_cut_makes_our_records_look_like_another_programs() {
    let (disk, mut rng) = (closed(), SeededRng::new(1));
    (0..6).for_each(|entries| go_on(&disk, Marking::On, entries));
    for crash in disk.crashes() {
        assert!(!is_foreign(&crash.nothing()) && !is_foreign(&crash.everything()));
        assert!(!(0..8).any(|_| is_foreign(&crash.sampled(&mut rng))));
    }
}

#[test]
fn no_flipped_bit_looks_like_another_programs_work() {
    let disk = closed();
    for file in disk.files() {
        for (at, byte) in (0..1024).zip(disk.content(&file).unwrap()) {
            for bit in 0..8 {
                disk.damage(&file, at, &[byte ^ 1 << bit]);
                assert!(!is_foreign(&disk), "bit {bit} at {at} of {}", file.display());
            }
            disk.damage(&file, at, &[byte]);
        }
    }
}
