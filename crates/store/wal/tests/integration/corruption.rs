//! Corrupt and torn WALs on a real disk: which are repaired and which are rejected.

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use env::RealDisk;
use proto::raftpb::{ConfState, Entry, EntryType, HardState};
use proto::walpb::Snapshot;
use test_dir::{SEGMENT_BYTES, TestDir, entry, options, put, records};
use types::Index;
use wal::{Error, Options, Wal};

use crate::support::test_dir;

const SECTOR_BYTES: u64 = 512;
/// The size of a segment's CRC record, including its frame.
const CRC_RECORD_BYTES: u64 = 16;

fn overwrite(file: &Path, bytes: &[u8], offset: u64) {
    let file = fs::OpenOptions::new().write(true).open(file).expect("open");
    file.write_all_at(bytes, offset).expect("write");
}

fn truncate(file: &Path, len: u64) {
    let file = fs::OpenOptions::new().write(true).open(file).expect("open");
    file.set_len(len).expect("cut");
}

/// For each way of tearing the last record: the record is truncated, a backup is kept, and
/// appending resumes.
#[test]
fn torn_tail_is_repaired() {
    type Tear = fn(&Path, u64);
    let tears: [(&str, Tear); 4] = [
        ("a sector is missing", |file, at| overwrite(file, &[0; 512], (at / 512 + 2) * 512)),
        ("the file ends in the record", |file, at| {
            truncate(file, at + 100);
        }),
        ("the file ends in the padding", |file, at| {
            let bytes = fs::read(file).expect("read");
            let field = &bytes[at as usize..at as usize + 8];
            let field = u64::from_le_bytes(field.try_into().expect("eight"));
            assert!(field >> 63 == 1, "there is padding");
            truncate(file, at + 8 + (field & 0xffff_ffff));
        }),
        ("the file ends in the length field", |file, at| {
            truncate(file, at + 5);
        }),
    ];
    for (name, tear) in tears {
        let dir = TestDir::new("torn");
        let mut wal = dir.create();
        put(&mut wal, entry(1, 1, 10));
        put(&mut wal, entry(2, 1, 3000));
        drop(wal);
        let (file, offsets) = records(&dir);
        let last = *offsets.last().expect("records");
        tear(&file, last);
        let torn = fs::read(&file).expect("read");

        let opened = dir.open();
        assert!(
            matches!(opened, Err(Error::Torn { offset, .. }) if offset == last),
            "{name}: {:?}",
            opened.err()
        );
        let read = wal::read_only(&RealDisk, &dir.wal(), &Snapshot::default()).expect("read");
        assert_eq!(read.entries, [entry(1, 1, 10)], "{name}: a reader stops there");
        let disk = Arc::new(RealDisk);
        let (mut wal, contents, repaired) =
            Wal::recover(disk, &dir.wal(), &Snapshot::default(), options()).expect("recover");
        assert_eq!(contents.entries, [entry(1, 1, 10)], "{name}");
        let repaired = repaired.expect("a repair");
        assert_eq!((&repaired.file, repaired.offset), (&file, last));
        assert_eq!(fs::read(repaired.broken).expect("read"), torn, "{name}");
        put(&mut wal, entry(2, 2, 3000));
        drop(wal);
        assert_eq!(dir.open().expect("open").1.entries.len(), 2, "{name}");
        assert_eq!(wal::repair(&RealDisk, &dir.wal()).expect("nothing to do"), None);
    }
}

/// Creates a WAL in which the second entry's length field ends at a sector boundary.
fn with_length_at_sector_end(dir: &TestDir) -> (PathBuf, u64) {
    for size in 0..SECTOR_BYTES as usize {
        let _ = fs::remove_dir_all(dir.wal());
        let mut wal = dir.create();
        put(&mut wal, entry(1, 1, size));
        put(&mut wal, entry(2, 1, 3000));
        drop(wal);
        let (file, offsets) = records(dir);
        let last = *offsets.last().expect("records");
        if (last + 8).is_multiple_of(SECTOR_BYTES) {
            return (file, last);
        }
    }
    panic!("no entry size aligns the length field with a sector end");
}

/// If a length field was lost with the sector before its record, the bytes after it were never
/// acknowledged and must not mix with later records.
#[test]
fn leftover_bytes_after_the_last_record_are_zeroed() {
    let dir = TestDir::new("behind");
    let (file, last) = with_length_at_sector_end(&dir);
    let first = dir.open().expect("open").1.entries.swap_remove(0);
    overwrite(&file, &[0; 8], last);
    let (mut wal, contents) = dir.open().expect("open");
    assert_eq!(contents.entries.len(), 1);
    let bytes = fs::read(&file).expect("read");
    assert!(bytes[last as usize..].iter().all(|byte| *byte == 0));
    assert_eq!(bytes.len() as u64, SEGMENT_BYTES);
    put(&mut wal, entry(2, 2, 1000));
    drop(wal);
    assert_eq!(dir.open().expect("open").1.entries, [first, entry(2, 2, 1000)]);
}

/// A complete record was not torn, so a length field that disagrees with it is corrupt. Truncating
/// the WAL there would lose all later records.
#[test]
fn complete_record_with_a_wrong_length_is_corrupt_not_torn() {
    let dir = TestDir::new("length");
    let mut wal = dir.create();
    for (index, size) in [(1, 10), (2, 3000), (3, 11)] {
        put(&mut wal, entry(index, 1, size));
    }
    drop(wal);
    let (file, offsets) = records(&dir);
    let good = fs::read(&file).expect("read");
    for &offset in offsets.iter().filter(|offset| !(*offset + 8).is_multiple_of(SECTOR_BYTES)) {
        let at = offset as usize;
        let length = u64::from_le_bytes(good[at..at + 8].try_into().expect("eight"));
        let flipped = (0..64).map(|bit| length ^ (1 << bit));
        for wrong in flipped.chain([0, 1 << 55, u64::MAX]) {
            overwrite(&file, &wrong.to_le_bytes(), offset);
            let opened = dir.open().map(drop);
            let refused = matches!(&opened, Err(Error::Corrupted { file: at_file, offset: at, .. })
                if (at_file, *at) == (&file, offset));
            assert!(refused, "{wrong:#x} at {offset}: {opened:?}");
            assert!(wal::repair(&RealDisk, &dir.wal()).is_err(), "{wrong:#x} at {offset}");
            overwrite(&file, &length.to_le_bytes(), offset);
            assert!(fs::read(&file).expect("read") == good, "nothing was changed");
        }
    }
}

/// A WAL that lost a needed entry is not modified, even if its tail looks like a torn write.
#[test]
fn wal_missing_a_needed_entry_is_rejected_unmodified() {
    let dir = TestDir::new("short");
    let (file, last) = with_length_at_sector_end(&dir);
    let good = fs::read(&file).expect("read");
    for lost in [vec![0; 8], vec![0; 4096]] {
        fs::write(&file, &good).expect("write");
        overwrite(&file, &lost, last);
        let left = fs::read(&file).expect("read");
        let options = Options { needed: Index(2), ..options() };
        let opened = Wal::recover(Arc::new(RealDisk), &dir.wal(), &Snapshot::default(), options);
        let Err(Error::Short { file: short, offset, last: Index(1), needed: Index(2) }) = opened
        else {
            panic!("entry 2 is lost: {:?}", opened.err());
        };
        assert_eq!((&short, offset), (&file, last));
        assert!(fs::read(&file).expect("read") == left, "nothing was changed");
        assert_eq!(dir.open().expect("where it is not needed").1.entries.len(), 1);
    }
}

/// The CRC does not cover a record's type. A reader that trusted the type could skip an entry, or
/// mistake a hard state for an entry, or the member ID for a snapshot index.
#[test]
fn corrupt_record_type_is_detected_by_every_reader() {
    let dir = TestDir::new("type");
    let mut wal = dir.create();
    let change = Entry { entry_type: EntryType::ConfChange, ..entry(1, 1, 5) };
    let entries = [change, entry(2, 2, 0), entry(3, 2, 3), entry(4, 7, 9000), entry(5, 7, 9000)];
    for entry in &entries {
        let state = HardState { term: entry.term, vote: entry.index - 1, commit: entry.index };
        wal.append(Some(state), &[]).expect("append");
        put(&mut wal, entry.clone());
    }
    let mut records = wal::records(&RealDisk, &dir.wal()).expect("open");
    let all: Vec<_> = std::iter::from_fn(|| records.next().expect("read")).collect();
    assert_eq!(dir.names().len(), 3, "the last segment has only its header");
    for (record, bit) in all.iter().flat_map(|record| (0..8).map(move |bit| (record, bit))) {
        let file = dir.wal().join(&dir.names()[record.position.sequence as usize]);
        let (kind, at) = (record.kind as u8, record.position.offset);
        overwrite(&file, &[kind ^ (1 << bit)], at + 9);
        let mut outcomes = vec![
            wal.check_jobs().into_iter().try_for_each(wal::CheckJob::run),
            wal::verify(&RealDisk, &dir.wal(), &Snapshot::default()).map(drop),
        ];
        if record.kind == wal::Kind::Entry {
            outcomes.push(wal.read(Index(1), Index(6), u64::MAX).expect("a job").run().map(drop));
            let damaged = wal::find_damaged(&RealDisk, &dir.wal()).expect("scan").expect("corrupt");
            let right = &entries[damaged.index().get() as usize - 1..][..1];
            assert!(damaged.repair(&RealDisk, right).expect("repair"));
        }
        for outcome in outcomes {
            let is_reported = matches!(&outcome, Err(Error::Corrupted { file: of, offset, .. })
                if (of, *offset) == (&file, at));
            assert!(
                is_reported,
                "{:?} at {:?}, bit {bit}: {outcome:?}",
                record.kind, record.position
            );
        }
        overwrite(&file, &[kind], at + 9);
    }
}

#[test]
fn header_without_metadata_is_rewritten() {
    let dir = TestDir::new("head");
    put(&mut dir.create(), entry(1, 1, 9000));
    let second = dir.wal().join(&dir.names()[1]);
    truncate(&second, CRC_RECORD_BYTES);
    put(&mut dir.open().expect("open").0, entry(2, 1, 10));
    assert_eq!(dir.open().expect("open").1.entries.len(), 2);
}

#[test]
fn crc_record_after_entries_is_rejected() {
    let dir = TestDir::new("late-head");
    put(&mut dir.create(), entry(1, 1, 9000));
    let [first, second] = [0, 1].map(|number| dir.wal().join(&dir.names()[number]));
    let mut bytes = fs::read(&first).expect("read");
    let end = bytes.len() as u64;
    bytes.extend(&fs::read(&second).expect("read")[..CRC_RECORD_BYTES as usize]);
    fs::write(&first, &bytes).expect("write");
    fs::remove_file(second).expect("remove");
    assert!(matches!(dir.open(), Err(Error::Corrupted { offset, .. }) if offset == end));
    assert!(fs::read(&first).expect("read") == bytes, "nothing was changed");
}

/// This happens when the file of a received snapshot is corrupt. The entries before its record end
/// too early, or come from a deposed leader.
#[test]
fn entries_superseded_by_a_received_snapshot_are_not_treated_as_committed() {
    for (last, term, is_replaced) in [(3, 2, true), (6, 2, true), (6, 1, false)] {
        let dir = TestDir::new("replaced");
        let mut wal = dir.create();
        (1..=last).for_each(|index| put(&mut wal, entry(index, 1, 10)));
        let snapshot = Snapshot { index: 5, term, conf_state: Some(ConfState::default()) };
        wal.save_snapshot(&snapshot).expect("save");
        drop(wal);
        let (file, offsets) = records(&dir);
        let mut wal = dir.open().expect("nothing of it is committed yet").0;
        wal.append(Some(HardState { term: 2, vote: 0, commit: 5 }), &[]).expect("append");
        wal.close().expect("close");
        match dir.open().map(drop) {
            Err(Error::Bypassed { file: of, offset, index: Index(5) }) if is_replaced => {
                assert_eq!((of, Some(&offset)), (file, offsets.last()));
            }
            opened => assert!(opened.is_ok() && !is_replaced, "{last}, {term}: {opened:?}"),
        }
        Wal::open(Arc::new(RealDisk), &dir.wal(), &snapshot, options()).expect("open");
    }
}

/// The member was killed after writing the snapshot record. It then received the entries instead,
/// or forced a new cluster, whose terms may even be lower.
#[test]
fn snapshot_of_an_abandoned_history_is_ignored() {
    let snapshot = |index, term| Snapshot { index, term, conf_state: Some(ConfState::default()) };
    for (term, valid) in [(2, &[0, 2][..]), (3, &[0, 5, 2]), (4, &[0, 2])] {
        let dir = TestDir::new("left");
        let mut wal = dir.create();
        wal.save_snapshot(&snapshot(5, term)).expect("save");
        let entries: Vec<_> = (1..=6).map(|index| entry(index, 3, 10)).collect();
        wal.append(Some(HardState { term: 3, vote: 1, commit: 6 }), &entries).expect("append");
        wal.save_snapshot(&snapshot(2, 3)).expect("save");
        drop(wal);
        let listed = wal::valid_snapshot_entries(&RealDisk, &dir.wal()).expect("list");
        assert_eq!(listed.iter().map(|record| record.index).collect::<Vec<_>>(), valid);
        assert_eq!(dir.open().expect("open").1.entries, entries);
        let opened = Wal::open(Arc::new(RealDisk), &dir.wal(), &snapshot(2, 3), options());
        assert_eq!(opened.expect("open").1.entries, entries[2..]);
    }
}

#[test]
fn abandoned_snapshot_may_share_its_index_with_a_valid_one() {
    let dir = TestDir::new("same-index");
    let snapshot = |term| Snapshot { index: 2, term, conf_state: Some(ConfState::default()) };
    let mut wal = dir.create();
    wal.save_snapshot(&snapshot(2)).expect("save");
    let entries: Vec<_> = (1..=3).map(|index| entry(index, 3, 10)).collect();
    wal.append(Some(HardState { term: 3, vote: 1, commit: 3 }), &entries).expect("append");
    wal.save_snapshot(&snapshot(3)).expect("save");
    drop(wal);
    let opened = Wal::open(Arc::new(RealDisk), &dir.wal(), &snapshot(3), options());
    assert_eq!(opened.expect("open").1.entries, entries[2..]);
}

/// The member was killed after writing the snapshot record, and another leader sent the entries
/// instead.
#[test]
fn wal_opens_at_a_snapshot_recorded_in_an_earlier_segment() {
    let dir = TestDir::new("early-record");
    let snapshot = Snapshot { index: 3, term: 1, conf_state: Some(ConfState::default()) };
    let mut wal = dir.create();
    wal.save_snapshot(&snapshot).expect("save");
    (1..=4).for_each(|index| put(&mut wal, entry(index, 1, 9000)));
    wal.append(Some(HardState { term: 1, vote: 1, commit: 4 }), &[]).expect("append");
    wal.close().expect("close");
    let after = [entry(4, 1, 9000)];
    assert_eq!(wal::read_only(&RealDisk, &dir.wal(), &snapshot).expect("read").entries, after);
    for _ in 0..2 {
        let valid = wal::valid_snapshot_entries(&RealDisk, &dir.wal()).expect("list");
        assert_eq!(valid.last(), Some(&snapshot));
        let opened = Wal::open(Arc::new(RealDisk), &dir.wal(), &snapshot, options());
        let (_wal, contents) = opened.expect("open");
        assert_eq!(contents.entries, after);
        wal::purge(&RealDisk, &dir.wal(), 1, drop).expect("purge");
        assert!(!dir.names()[0].starts_with("0000000000000000-"));
    }
}

#[test]
fn corruption_is_reported_with_its_offset_and_not_truncated() {
    let dir = TestDir::new("damage");
    let mut wal = dir.create();
    put(&mut wal, entry(1, 1, 100));
    put(&mut wal, entry(2, 1, 100));
    drop(wal);
    let (file, offsets) = records(&dir);
    let good = fs::read(&file).expect("read");
    for offset in &offsets[1..] {
        // The last byte of the record's data, or of its padding.
        let mut bytes = good.clone();
        let frame = u64::from_le_bytes(bytes[*offset as usize..][..8].try_into().expect("eight"));
        bytes[*offset as usize + 7 + (frame & 0xffff) as usize] ^= 0x40;
        fs::write(&file, &bytes).expect("write");
        let opened = dir.open();
        let Err(Error::Corrupted { file: at_file, offset: at, expected, found }) = opened else {
            panic!("damage at {offset}: {:?}", opened.err());
        };
        assert_eq!((&at_file, at), (&file, *offset));
        assert!(expected.starts_with("crc ") && found.starts_with("crc "), "{expected}, {found}");
        assert!(wal::repair(&RealDisk, &dir.wal()).is_err());
        assert_eq!(fs::read(&file).expect("read"), bytes, "nothing was changed");
    }
}

#[test]
fn torn_record_in_an_earlier_segment_is_corruption() {
    let dir = TestDir::new("earlier");
    let mut wal = dir.create();
    for index in 1..=3 {
        put(&mut wal, entry(index, 1, 9000));
    }
    drop(wal);
    let second = dir.wal().join(&dir.names()[1]);
    overwrite(&second, &[0; 1024], 4096);
    assert!(matches!(dir.open(), Err(Error::Corrupted { .. })));
    let at = Snapshot::default();
    assert!(matches!(wal::verify(&RealDisk, &dir.wal(), &at), Err(Error::Corrupted { .. })));

    fs::remove_file(second).expect("remove");
    let Err(Error::Corrupted { expected, .. }) = dir.open() else {
        panic!("a segment is missing");
    };
    assert!(expected.contains("after sequence number 0"), "{expected}");
}

/// Covers every place where a zero length field would end a segment early, with and without the
/// record after it.
#[test]
fn zeroed_length_field_is_detected_while_the_wal_is_open() {
    let dir = TestDir::new("early-end");
    let mut wal = dir.create();
    (1..=20).for_each(|index| put(&mut wal, entry(index, 1, 1200)));
    let check = |wal: &Wal| wal.check_jobs().into_iter().try_for_each(wal::CheckJob::run);
    check(&wal).expect("no corruption");
    let mut records = wal::records(&RealDisk, &dir.wal()).expect("open");
    let mut starts = Vec::new();
    while let Some(record) = records.next().expect("read") {
        starts.push(record.position);
    }
    assert!(starts.last().expect("records").sequence > 1, "some segments are finished");
    let all = Index(1)..Index(21);
    for start in starts {
        let file = dir.wal().join(&dir.names()[start.sequence as usize]);
        let whole = fs::read(&file).expect("read");
        for gone in [8, 512] {
            let len = gone.min(whole.len() - start.offset as usize);
            overwrite(&file, &vec![0; len], start.offset);
            let checked = check(&wal);
            assert!(matches!(checked, Err(Error::Corrupted { .. })), "{start:?}: {checked:?}");
            let read = wal.read(all.start, all.end, u64::MAX).expect("a job").run();
            assert!(
                read.is_err() || start.offset < 100,
                "{start:?}: {:?}",
                read.map(|all| all.len())
            );
            overwrite(&file, &whole, 0);
        }
    }
    assert_eq!(
        wal.read(all.start, all.end, u64::MAX).expect("a job").run().expect("read").len(),
        20
    );
}

/// Released segments matter because a restart reads them too.
#[test]
fn corrupt_released_segment_is_detected_and_set_aside() {
    let dir = TestDir::new("released");
    let mut wal = dir.create();
    (1..=30).for_each(|index| put(&mut wal, entry(index, 1, 1200)));
    let names = dir.names();
    assert!(names.len() > 4, "{names:?}");
    let third = wal::SegmentName::parse(&names[3]).expect("a segment").first;
    wal.release_to(third);
    overwrite(&dir.wal().join(&names[1]), &[0; 512], 1024);
    let jobs = wal.check_jobs().into_iter();
    let checked = jobs.map(|job| (job.name(), job.run()));
    let damaged: Vec<_> =
        checked.filter(|(_, checked)| checked.is_err()).map(|(name, _)| name).collect();
    assert_eq!(damaged.iter().map(ToString::to_string).collect::<Vec<_>>(), names[1..2]);
    wal::valid_snapshot_entries(&RealDisk, &dir.wal()).expect_err("a segment is corrupt");
    let aside = wal.set_aside(damaged[0]).expect("rename").expect("the segment is released");
    let broken = |name: &String| dir.wal().join(format!("{name}.broken"));
    assert_eq!(aside, names[..2].iter().map(broken).collect::<Vec<_>>());
    wal::valid_snapshot_entries(&RealDisk, &dir.wal()).expect("the remaining segments are intact");
    let needed = wal::SegmentName::parse(&names[3]).expect("a segment");
    assert_eq!(wal.set_aside(needed).expect("nothing to do"), None);
    put(&mut wal, entry(31, 1, 10));
}

/// Records that are complete but invalid: an unknown type, or different metadata.
#[test]
fn unknown_record_type_and_foreign_metadata_are_rejected() {
    let dir = TestDir::new("nonsense");
    let mut wal = dir.create();
    put(&mut wal, entry(1, 1, 9000));
    put(&mut wal, entry(2, 1, 10));
    drop(wal);
    let (first, offsets) = records(&dir);
    let good = fs::read(&first).expect("read");
    // The type is not covered by the CRC.
    let mut bytes = good.clone();
    bytes[offsets[3] as usize + 9] = 6;
    fs::write(&first, &bytes).expect("write");
    assert!(matches!(
        dir.open(),
        Err(Error::Corrupted { found, .. }) if found == "type 6"
    ));
    fs::write(&first, good).expect("write");

    // Substitute the second segment of a WAL with different metadata.
    let other = TestDir::new("nonsense-other");
    let options = options();
    let mut wal = Wal::create(Arc::new(RealDisk), &other.wal(), b"atem", options).expect("create");
    put(&mut wal, entry(1, 1, 9000));
    drop(wal);
    let second = &dir.names()[1];
    fs::copy(other.wal().join(second), dir.wal().join(second)).expect("copy");
    assert!(matches!(dir.open(), Err(Error::Corrupted { .. })));
}

/// A lost tail that had been synced is corruption, even though it looks like a torn write.
#[test]
fn loss_of_a_synced_tail_is_detected() {
    let dir = TestDir::new("durable");
    let marked = || Options { marking: wal::Marking::On, ..options() };
    let open = || Wal::recover(Arc::new(RealDisk), &dir.wal(), &Snapshot::default(), marked());
    let mut wal = Wal::create(Arc::new(RealDisk), &dir.wal(), b"meta", marked()).expect("create");
    for index in 1..=20 {
        put(&mut wal, entry(index, 1, 100));
    }
    drop(wal);
    assert_eq!(open().expect("open").1.entries.len(), 20);
    let (file, offsets) = records(&dir);
    let good = fs::read(&file).expect("read");
    let last = *offsets.last().expect("records");
    for at in [offsets[3], last] {
        overwrite(&file, &vec![0; good.len() - at as usize], at);
        let Err(Error::Corrupted { file: of, offset, .. }) = open().map(drop) else {
            panic!("the loss of the records after {at} was not detected");
        };
        assert_eq!((&of, offset), (&file, at));
        fs::write(&file, &good).expect("write");
    }

    // Another program may truncate the WAL and append to it; the result is accepted.
    overwrite(&file, &vec![0; good.len() - offsets[9] as usize], offsets[9]);
    let mut wal = dir.open().expect("open").0;
    for index in 6..=9 {
        put(&mut wal, entry(index, 2, 120));
    }
    drop(wal);
    assert!(records(&dir).1.last() < Some(&last));
    assert_eq!(open().expect("open").1.entries.len(), 9);
    // From then on, the new tail is protected.
    let last = *records(&dir).1.last().expect("records");
    overwrite(&file, &vec![0; 4096], last);
    assert!(matches!(open().map(drop), Err(Error::Corrupted { offset, .. }) if offset == last));
}

#[test]
fn corrupt_entry_is_repaired_only_with_an_identical_one() {
    let dir = TestDir::new("repair");
    let marked = || Options { marking: wal::Marking::On, ..options() };
    let mut wal = Wal::create(Arc::new(RealDisk), &dir.wal(), b"meta", marked()).expect("create");
    let entries: Vec<_> = (1..=9).map(|index| entry(index, 1, 300)).collect();
    entries.iter().for_each(|entry| put(&mut wal, entry.clone()));
    drop(wal);
    assert!(wal::find_damaged(&RealDisk, &dir.wal()).expect("check").is_none());
    let (file, offsets) = records(&dir);
    let good = fs::read(&file).expect("read");
    // The entries follow three header records. Only the durable offset can confirm the last entry.
    for number in [0, 4, 8] {
        let at = offsets[offsets.len() - 9 + number];
        overwrite(&file, &[good[at as usize + 99] ^ 8], at + 99);
        let damaged = wal::find_damaged(&RealDisk, &dir.wal()).expect("scan").expect("corrupt");
        assert_eq!((damaged.index(), damaged.offset()), (Index(number as u64 + 1), at));
        let other = entry(number as u64 + 1, 2, 300);
        assert!(!damaged.repair(&RealDisk, &[other]).expect("repair"));
        assert!(damaged.repair(&RealDisk, &entries[number..=number]).expect("repair"));
        assert!(fs::read(&file).expect("read") == good);
    }
}

/// A zeroed length field makes the segment appear to end early, so the error surfaces in the next
/// segment.
#[test]
fn zeroed_length_field_in_a_finished_segment_is_repaired() {
    let dir = TestDir::new("repair-length");
    let mut wal = dir.create();
    let entries: Vec<_> = (1..=20).map(|index| entry(index, 1, 1200)).collect();
    entries.iter().for_each(|entry| put(&mut wal, entry.clone()));
    drop(wal);
    let mut records = wal::records(&RealDisk, &dir.wal()).expect("open");
    let mut starts = Vec::new();
    while let Some(record) = records.next().expect("read") {
        if record.kind == wal::Kind::Entry && record.position.sequence == 1 {
            starts.push(record.position.offset);
        }
    }
    let file = dir.wal().join(&dir.names()[1]);
    let good = fs::read(&file).expect("read");
    for at in [starts[0], starts[2], starts[starts.len() - 1]] {
        overwrite(&file, &[0; 8], at);
        let damaged = wal::find_damaged(&RealDisk, &dir.wal()).expect("scan").expect("corrupt");
        assert_eq!((damaged.file(), damaged.offset()), (file.clone(), at));
        let number = damaged.index().get() as usize;
        assert!(damaged.repair(&RealDisk, &entries[number - 1..number]).expect("repair"));
        assert!(fs::read(&file).expect("read") == good);
    }
}

/// A member that went back to an earlier term could vote twice in the later one.
#[test]
fn hard_state_with_a_lower_term_is_rejected() {
    let dir = TestDir::new("lower-term");
    let mut wal = dir.create();
    for term in [3, 2] {
        wal.append(Some(HardState { term, vote: 1, commit: 0 }), &[]).expect("append");
    }
    put(&mut wal, entry(1, 2, 10));
    drop(wal);

    assert!(matches!(dir.open(), Err(Error::Corrupted { found, .. }) if found == "term 2"));
}
