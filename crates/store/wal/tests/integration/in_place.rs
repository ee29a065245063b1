//! A WAL is created and replaced inside its directory, and a crash at any point leaves one that
//! opens.

use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

use env::{Disk, RealClock, SeededRng};
use proto::raftpb::{ConfState, Entry, HardState};
use proto::walpb::Snapshot;
use simenv::{Fault, Operation, SimDisk};
use wal::{Contents, Marking, Options, SegmentName, Sync, Wal};

const DIR: &str = "/mnt/wal";
const FOREIGN: [&str; 4] =
    ["/mnt/wal/notes", "/mnt/wal/notes.damaged", "/mnt/wal/sub/file", "/mnt/wal.tmp/file"];
const OLD_ENTRIES: u64 = 12;

fn dir() -> &'static Path {
    Path::new(DIR)
}

fn options() -> Options {
    Options {
        segment_bytes: 4096,
        marking: Marking::On,
        ..Options::new(Arc::new(RealClock::new()))
    }
}

/// A disk with other files in and next to the WAL directory, where nothing outside of it may
/// change.
fn operators_disk() -> SimDisk {
    let disk = SimDisk::new();
    for file in FOREIGN.map(Path::new) {
        disk.put_dir(file.parent().unwrap());
        disk.put_file(file, b"foreign");
    }
    disk.set_fault(|operation, path| {
        let is_allowed_on_dir = operation.is_read_only() || operation == Operation::SyncDir;
        let is_inside = path.parent() == Some(dir()) || (path == dir() && is_allowed_on_dir);
        (!is_inside).then_some(Fault::Error(ErrorKind::PermissionDenied))
    });
    disk
}

fn create(disk: &SimDisk, metadata: &[u8]) -> Wal {
    Wal::create(Arc::new(disk.clone()), dir(), metadata, options()).unwrap()
}

fn open(disk: &SimDisk, at: &Snapshot) -> Contents {
    for file in FOREIGN {
        assert_eq!(disk.content(Path::new(file)).as_deref(), Some(&b"foreign"[..]), "{file}");
    }
    Wal::open(Arc::new(disk.clone()), dir(), at, options()).unwrap().1
}

/// Writes and closes a WAL of several segments.
fn write_old_wal(disk: &SimDisk) {
    let mut wal = create(disk, b"old");
    for index in 1..=OLD_ENTRIES {
        let entry = Entry { term: 1, index, data: vec![7; 1000].into(), ..Entry::default() };
        wal.append(Some(HardState { term: 1, vote: 1, commit: index }), &[entry]).unwrap();
        wal.flush(Sync::Required).unwrap();
    }
    wal.close().unwrap();
}

/// What a kill or a power cut can leave after each operation from `first` on.
fn crash_images(disk: &SimDisk, first: usize) -> Vec<SimDisk> {
    let mut rng = SeededRng::new(1);
    let mut images = Vec::new();
    for operations in first..=disk.operations() {
        let crash = disk.crash(operations);
        images.extend([disk.killed(operations), crash.nothing()]);
        images.extend((0..16).map(|_| crash.sampled(&mut rng)));
    }
    images
}

fn names_ending_in(disk: &SimDisk, suffix: &str) -> Vec<String> {
    let names = disk.list(dir()).unwrap().into_iter().map(|entry| entry.name);
    names.filter(|name| name.ends_with(suffix)).collect()
}

#[test]
fn creation_survives_crashes_among_foreign_files_and_stale_side_files() {
    let disk = operators_disk();
    write_old_wal(&disk);
    for segment in names_ending_in(&disk, ".wal") {
        disk.remove_file(&dir().join(segment)).unwrap();
    }
    disk.sync_dir(dir()).unwrap();
    let first = disk.operations();
    drop(create(&disk, b"new"));
    for image in crash_images(&disk, first) {
        if !wal::exists(&image, dir()).unwrap() {
            drop(create(&image, b"new"));
        }
        assert_eq!(open(&image, &Snapshot::default()).metadata, "new");
    }
    assert!(wal::exists(&disk.crash(disk.operations()).nothing(), dir()).unwrap());
}

#[test]
fn a_crash_during_replacement_leaves_the_old_wal_or_the_new_one() {
    let disk = operators_disk();
    write_old_wal(&disk);
    let old_segments = names_ending_in(&disk, ".wal").len();
    assert!(old_segments > 2);
    let earlier = SegmentName { sequence: 99, first: types::Index(99) };
    disk.put_file(&dir().join(format!("{earlier}.damaged")), b"of an earlier repair");
    let conf_state = Some(ConfState { voters: vec![1], ..ConfState::default() });
    let snapshot = Snapshot { index: 50, term: 3, conf_state };
    let state = HardState { term: 3, vote: 0, commit: 50 };
    let first = disk.operations();
    let shared: Arc<dyn Disk> = Arc::new(disk.clone());
    wal::replace(&shared, dir(), b"new", (&snapshot, state), options()).unwrap();
    assert_eq!(names_ending_in(&disk, ".wal.damaged").len(), old_segments);

    let is_new_after_restart = |image: &SimDisk| {
        wal::finish_replace(image, dir()).unwrap();
        let is_new = wal::find_metadata(image, dir()).unwrap().unwrap() == "new";
        if is_new {
            assert_eq!(open(image, &snapshot).hard_state, state);
        } else {
            assert_eq!(open(image, &Snapshot::default()).entries.len() as u64, OLD_ENTRIES);
        }
        is_new
    };
    let outcomes: Vec<bool> = crash_images(&disk, first).iter().map(is_new_after_restart).collect();
    assert!(outcomes.contains(&false));
    assert!(is_new_after_restart(&disk.crash(disk.operations()).nothing()));
}
