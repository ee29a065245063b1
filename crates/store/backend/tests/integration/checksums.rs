//! No way of reading the database returns a corrupt page.

use std::io::ErrorKind;
use std::path::Path;

use backend::{Buffers, Committed, Generation, PageId, View};
use env::Disk as _;
use simenv::{Fault, Operation, SimDisk};
use types::Revision;

use crate::support::PATH;
use crate::support::database::{CHECKSUMS, Database, record_key, scrub};

/// The record whose value is corrupt. A start does not read its page.
const CORRUPT: Revision = Revision::new(7, 0);

type Read = fn(&Committed) -> backend::Result<()>;

const READS: &[(&str, Read)] = &[
    ("record", |state| View::from(state.clone()).record(CORRUPT).map(drop)),
    ("reader", |state| View::from(state.clone()).reader().get(CORRUPT).map(drop)),
    ("scattered", |state| View::from(state.clone()).scattered_reader().get(CORRUPT).map(drop)),
    ("part", |state| {
        View::from(state.clone()).record_part(CORRUPT, 100..5000, &mut Buffers::default()).map(drop)
    }),
    ("records", |state| {
        View::from(state.clone()).records(CORRUPT, Revision::new(9, 0)).next().unwrap().map(drop)
    }),
    ("scan", |state| state.scan_records(|_, _| Ok(()))),
    ("hash", |state| state.hash().map(drop)),
    ("image", |state| state.image().read(&mut vec![0; state.size() as usize]).map(drop)),
    ("scrub", |state| scrub(state, PageId(0))),
];

/// A closed database with one corrupt value.
fn corrupt_disk(value_bytes: usize) -> SimDisk {
    let disk = Database::with(2..30, value_bytes).disk;
    corrupt(&disk, value_bytes);
    disk
}

/// Changes the last byte of one value to 0.
fn corrupt(disk: &SimDisk, value_bytes: usize) {
    let file = disk.content(Path::new(PATH)).unwrap();
    let start = file.windows(16).position(|bytes| bytes == [CORRUPT.main as u8; 16]).unwrap();
    disk.damage(Path::new(PATH), (start + value_bytes - 1) as u64, &[0]);
}

#[test]
fn every_read_of_a_corrupt_page_fails() {
    // The larger value ends in an overflow page.
    for value_bytes in [500, 5000] {
        for (name, read) in READS {
            let mut database = Database::with(2..30, value_bytes).after_power_loss();
            let state = database.snapshot();
            corrupt(&database.disk, value_bytes);

            assert!(!state.is_damaged(), "{name}");
            assert!(read(&state).is_err(), "{name} of {value_bytes} bytes");
            assert!(state.is_damaged(), "{name}");
        }

        let disk = corrupt_disk(value_bytes);
        let state = backend::open_verified(&disk, Path::new(PATH), Path::new(CHECKSUMS)).unwrap();
        assert!(state.hash().is_err());
    }
}

#[test]
fn defragmentation_gives_a_corrupt_page_no_new_checksum() {
    let mut database = Database::open(corrupt_disk(500), Generation(0));
    let defrag = database.committer.start_defrag().unwrap();
    assert!(database.committer.finish_defrag(defrag).is_err());

    let mut database = Database::open(corrupt_disk(500), Generation(0));
    assert!(database.committer.repack(Revision::default(), 0).is_err());
}

#[test]
fn discarded_checksums_are_computed_from_the_pages() {
    let disk = corrupt_disk(500);
    backend::discard_checksums(&disk, Path::new(CHECKSUMS)).unwrap();
    let records = Database::open(disk, Generation(0)).contents().records;
    assert_eq!(records[&record_key(CORRUPT.main)].last(), Some(&0));
}

#[test]
fn loss_of_the_checksums_is_reported() {
    let disk = Database::with(2..30, 10).disk;
    let file = disk.open(Path::new(CHECKSUMS), env::OpenMode::Write).unwrap();
    file.write_at(&vec![1; file.len().unwrap() as usize], 0).unwrap();
    assert!(Database::open(disk, Generation(0)).state().had_lost_checksums());
}

#[test]
fn defragmentation_whose_rename_fails_leaves_no_staged_checksums() {
    let mut database = Database::with(2..30, 100);
    let files = database.disk.files();
    let defrag = database.committer.start_defrag().unwrap();
    database.disk.set_fault(|operation, _| {
        (operation == Operation::Rename).then_some(Fault::Error(ErrorKind::Other))
    });

    assert!(matches!(database.committer.finish_defrag(defrag), Err(backend::Error::Defrag(_))));
    assert_eq!(database.disk.files(), files);
    database.commit(30..31, 100);
    assert_eq!(database.after_power_loss().contents().records.len(), 29);
}
