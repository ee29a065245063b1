//! What the notes of its end tell of a log that was closed: who has written it, and what it has lost.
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
            disk.damage(&file, at, &[byte ^ 1 << (at % 8)]);
            assert!(!is_foreign(&disk), "at {at} of {}", file.display());
            disk.damage(&file, at, &[byte]);
        }
    }
}

#[test]
fn a_stale_note_does_not_make_our_records_another_programs() {
    let (disk, note) = (closed(), Path::new(DIR).join("closed.tmp"));
    let stale = disk.content(&note).unwrap();
    go_on(&disk, Marking::On, 1);
    disk.damage(&note, 0, &stale);
    assert!(!is_foreign(&disk));
}

#[test]
fn a_lost_end_is_noticed_though_a_bit_of_the_marks_is_flipped() {
    let (disk, dir) = (closed(), Path::new(DIR));
    let (segment, marks) = (dir.join(format!("{0:016x}-{0:016x}.wal", 0)), dir.join(wal::MARKS));
    let stale = disk.content(&segment).unwrap();
    go_on(&disk, Marking::On, 2);
    disk.damage(&segment, 0, &stale);
    disk.damage(&marks, 16, &[disk.content(&marks).unwrap()[16] ^ 1]);
    let opened = Wal::recover(Arc::new(disk), dir, &Snapshot::default(), options(Marking::On));
    assert!(opened.is_err_and(|error| error.is_damage()));
}
