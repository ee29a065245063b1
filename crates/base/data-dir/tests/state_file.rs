//! The state files under crashes, a full disk and corruption.

use std::io::ErrorKind;
use std::path::Path;

use data_dir::state_file::StateFile::{Diverged, Origin, Repairs};
use data_dir::state_file::StateFiles;
use simenv::{Fault, Operation, SimDisk};

fn files(disk: &SimDisk) -> StateFiles<'_> {
    StateFiles::new(disk, Path::new("/member"))
}

fn new_disk() -> SimDisk {
    let disk = SimDisk::new();
    disk.put_dir(Path::new("/member"));
    disk
}

#[test]
fn crash_leaves_the_old_or_the_new_content() {
    let (disk, mut old) = (new_disk(), None);
    for text in ["first", "other", "longer text", &"a".repeat(700), &"b".repeat(700), ""] {
        let (start, new) = (disk.operations(), Some(text.to_owned()));
        files(&disk).write(Origin, text).unwrap();
        for operations in start..=disk.operations() {
            let crash = disk.crash(operations);
            for choice in 0..crash.choices() {
                let found = files(&crash.nth(choice)).read(Origin).unwrap();
                let is_unfinished = operations < disk.operations();
                assert!(found == new || is_unfinished && found == old, "{text}: {found:?}");
            }
        }
        old = new;
    }
}

#[test]
fn full_disk_takes_markers_and_counts_and_loses_nothing() {
    let disk = new_disk();
    let files = files(&disk);
    files.write_numbers(Repairs, &[1]).unwrap();
    disk.set_capacity(disk.used());
    files.write(Diverged, "").unwrap();
    files.write_numbers(Repairs, &[1000]).unwrap();
    assert!(files.write(Origin, "new").is_err() && files.write_numbers(Repairs, &[1, 2]).is_err());
    assert_eq!(disk.files(), [files.path(Diverged), files.path(Repairs)]);
    assert_eq!(disk.content(&files.path(Repairs)).unwrap(), b"00000000000000001000\n");
}

#[test]
fn unreadable_file_is_neither_zero_nor_absent() {
    let disk = new_disk();
    let files = files(&disk);
    assert_eq!(files.numbers::<2>(Repairs).unwrap(), None);
    for corrupt in [&b""[..], b"\n", b"0000", b"\0\0\n", b"1\nx\n", b"\xff\n"] {
        disk.put_file(&files.path(Repairs), corrupt);
        let error = files.numbers::<2>(Repairs).unwrap_err();
        assert!(error.is_malformed() && error.to_string().contains("/member/repairs"), "{error}");
    }
    files.write_numbers(Repairs, &[7]).unwrap();
    assert_eq!(files.numbers(Repairs).unwrap(), Some([7, 0]));
    disk.set_fault(|it, _| (it == Operation::Read).then_some(Fault::Error(ErrorKind::Other)));
    assert!(!files.numbers::<2>(Repairs).unwrap_err().is_malformed());
}
