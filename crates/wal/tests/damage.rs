//! Damaged and unfinished logs on a real disk: what is repaired, and what is refused.

#[path = "support/place.rs"]
mod place;

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use env::RealDisk;
use place::{Place, SEGMENT_BYTES, entry, options, put, records};
use proto::raftpb::{ConfState, Entry, EntryType, HardState};
use proto::walpb::Snapshot;
use types::Index;
use wal::{Error, Options, Wal};

const SECTOR_BYTES: u64 = 512;
/// The first record of a segment, with its frame.
const CRC_RECORD_BYTES: u64 = 16;

fn overwrite(file: &Path, bytes: &[u8], offset: u64) {
    let file = fs::OpenOptions::new().write(true).open(file).expect("open");
    file.write_all_at(bytes, offset).expect("write");
}

fn cut(file: &Path, len: u64) {
    let file = fs::OpenOptions::new().write(true).open(file).expect("open");
    file.set_len(len).expect("cut");
}

/// Each way for the last record to be unfinished: it is cut off, the file is kept, the log goes on.
#[test]
fn a_torn_end_is_repaired() {
    type Tear = fn(&Path, u64);
    let tears: [(&str, Tear); 4] = [
        ("a sector is missing", |file, at| overwrite(file, &[0; 512], (at / 512 + 2) * 512)),
        ("the file ends in the record", |file, at| {
            cut(file, at + 100);
        }),
        ("the file ends in the padding", |file, at| {
            let bytes = fs::read(file).expect("read");
            let field = &bytes[at as usize..at as usize + 8];
            let field = u64::from_le_bytes(field.try_into().expect("eight"));
            assert!(field >> 63 == 1, "there is padding");
            cut(file, at + 8 + (field & 0xffff_ffff));
        }),
        ("the file ends in the length field", |file, at| {
            cut(file, at + 5);
        }),
    ];
    for (name, tear) in tears {
        let place = Place::new("torn");
        let mut wal = place.create();
        put(&mut wal, entry(1, 1, 10));
        put(&mut wal, entry(2, 1, 3000));
        drop(wal);
        let (file, offsets) = records(&place);
        let last = *offsets.last().expect("records");
        tear(&file, last);
        let torn = fs::read(&file).expect("read");

        let opened = place.open();
        assert!(
            matches!(opened, Err(Error::Torn { offset, .. }) if offset == last),
            "{name}: {:?}",
            opened.err()
        );
        let read = wal::read_only(&RealDisk, &place.wal(), &Snapshot::default()).expect("read");
        assert_eq!(read.entries, [entry(1, 1, 10)], "{name}: a reader stops there");
        let disk = Arc::new(RealDisk);
        let (mut wal, contents, repaired) =
            Wal::recover(disk, &place.wal(), &Snapshot::default(), options()).expect("recover");
        assert_eq!(contents.entries, [entry(1, 1, 10)], "{name}");
        let repaired = repaired.expect("a repair");
        assert_eq!((&repaired.file, repaired.offset), (&file, last));
        assert_eq!(fs::read(repaired.broken).expect("read"), torn, "{name}");
        put(&mut wal, entry(2, 2, 3000));
        drop(wal);
        assert_eq!(place.open().expect("open").1.entries.len(), 2, "{name}");
        assert_eq!(wal::repair(&RealDisk, &place.wal()).expect("nothing to do"), None);
    }
}

/// Makes a log whose second entry's length field is the last of a sector.
fn with_a_length_before_a_sector(place: &Place) -> (PathBuf, u64) {
    for size in 0..SECTOR_BYTES as usize {
        let _ = fs::remove_dir_all(place.wal());
        let mut wal = place.create();
        put(&mut wal, entry(1, 1, size));
        put(&mut wal, entry(2, 1, 3000));
        drop(wal);
        let (file, offsets) = records(place);
        let last = *offsets.last().expect("records");
        if (last + 8).is_multiple_of(SECTOR_BYTES) {
            return (file, last);
        }
    }
    panic!("no size of the first entry makes it so");
}

/// A length field that was lost with the sector before the record: what is behind it was never
/// acknowledged, and must not meet later records.
#[test]
fn remains_behind_the_end_are_cleared() {
    let place = Place::new("behind");
    let (file, last) = with_a_length_before_a_sector(&place);
    let first = place.open().expect("open").1.entries.swap_remove(0);
    overwrite(&file, &[0; 8], last);
    let (mut wal, contents) = place.open().expect("open");
    assert_eq!(contents.entries.len(), 1);
    let bytes = fs::read(&file).expect("read");
    assert!(bytes[last as usize..].iter().all(|byte| *byte == 0));
    assert_eq!(bytes.len() as u64, SEGMENT_BYTES);
    put(&mut wal, entry(2, 2, 1000));
    drop(wal);
    assert_eq!(place.open().expect("open").1.entries, [first, entry(2, 2, 1000)]);
}

/// A record that is there in full was written in full: a length field that says otherwise is
/// damaged, and cutting the log off there would lose all that follows.
#[test]
fn a_whole_record_with_a_wrong_length_is_no_torn_end() {
    let place = Place::new("length");
    let mut wal = place.create();
    for (index, size) in [(1, 10), (2, 3000), (3, 11)] {
        put(&mut wal, entry(index, 1, size));
    }
    drop(wal);
    let (file, offsets) = records(&place);
    let good = fs::read(&file).expect("read");
    for &offset in offsets.iter().filter(|offset| !(*offset + 8).is_multiple_of(SECTOR_BYTES)) {
        let at = offset as usize;
        let length = u64::from_le_bytes(good[at..at + 8].try_into().expect("eight"));
        let flipped = (0..64).map(|bit| length ^ (1 << bit));
        for wrong in flipped.chain([0, 1 << 55, u64::MAX]) {
            overwrite(&file, &wrong.to_le_bytes(), offset);
            let opened = place.open().map(drop);
            let refused = matches!(&opened, Err(Error::Corrupted { file: at_file, offset: at, .. })
                if (at_file, *at) == (&file, offset));
            assert!(refused, "{wrong:#x} at {offset}: {opened:?}");
            assert!(wal::repair(&RealDisk, &place.wal()).is_err(), "{wrong:#x} at {offset}");
            overwrite(&file, &length.to_le_bytes(), offset);
            assert!(fs::read(&file).expect("read") == good, "nothing was changed");
        }
    }
}

/// A log that has lost what is known to have been in it is left as it is, also where its end looks
/// like a write that was cut short.
#[test]
fn a_log_that_ends_too_early_is_left_as_it_is() {
    let place = Place::new("short");
    let (file, last) = with_a_length_before_a_sector(&place);
    let good = fs::read(&file).expect("read");
    for lost in [vec![0; 8], vec![0; 4096]] {
        fs::write(&file, &good).expect("write");
        overwrite(&file, &lost, last);
        let left = fs::read(&file).expect("read");
        let options = Options { needed: Index(2), ..options() };
        let opened = Wal::recover(Arc::new(RealDisk), &place.wal(), &Snapshot::default(), options);
        let Err(Error::Short { file: short, offset, last: Index(1), needed: Index(2) }) = opened
        else {
            panic!("entry 2 is lost: {:?}", opened.err());
        };
        assert_eq!((&short, offset), (&file, last));
        assert!(fs::read(&file).expect("read") == left, "nothing was changed");
        assert_eq!(place.open().expect("where it is not needed").1.entries.len(), 1);
    }
}

/// The type of a record is not covered by its CRC. Who took it as it stands would pass over an entry, or
/// take a state for one, or the member's id for the index of a snapshot.
#[test]
fn a_record_with_another_ones_type_is_damage_to_every_reader() {
    let place = Place::new("type");
    let mut wal = place.create();
    let change = Entry { entry_type: EntryType::ConfChange, ..entry(1, 1, 5) };
    let entries = [change, entry(2, 2, 0), entry(3, 2, 3), entry(4, 7, 9000), entry(5, 7, 9000)];
    for entry in &entries {
        let state = HardState { term: entry.term, vote: entry.index - 1, commit: entry.index };
        wal.append(Some(state), &[]).expect("append");
        put(&mut wal, entry.clone());
    }
    let mut records = wal::records(&RealDisk, &place.wal()).expect("open");
    let all: Vec<_> = std::iter::from_fn(|| records.next().expect("read")).collect();
    assert_eq!(place.names().len(), 3, "the last segment has nothing but its head");
    for (record, bit) in all.iter().flat_map(|record| (0..8).map(move |bit| (record, bit))) {
        let file = place.wal().join(&place.names()[record.position.sequence as usize]);
        let (kind, at) = (record.kind as u8, record.position.offset);
        overwrite(&file, &[kind ^ (1 << bit)], at + 9);
        let mut outcomes = vec![
            wal.check_jobs().into_iter().try_for_each(wal::CheckJob::run),
            wal::verify(&RealDisk, &place.wal(), &Snapshot::default()).map(drop),
        ];
        if record.kind == wal::Kind::Entry {
            outcomes.push(wal.read(Index(1), Index(6), u64::MAX).expect("there").run().map(drop));
            let damaged =
                wal::find_damaged(&RealDisk, &place.wal()).expect("look").expect("damage");
            let right = &entries[damaged.index().get() as usize - 1..][..1];
            assert!(damaged.mend(&RealDisk, right).expect("mend"));
        }
        for outcome in outcomes {
            let is_told = matches!(&outcome, Err(Error::Corrupted { file: of, offset, .. })
                if (of, *offset) == (&file, at));
            assert!(is_told, "{:?} at {:?}, bit {bit}: {outcome:?}", record.kind, record.position);
        }
        overwrite(&file, &[kind], at + 9);
    }
}

#[test]
fn a_head_without_its_metadata_is_written_anew() {
    let place = Place::new("head");
    put(&mut place.create(), entry(1, 1, 9000));
    let second = place.wal().join(&place.names()[1]);
    cut(&second, CRC_RECORD_BYTES);
    put(&mut place.open().expect("open").0, entry(2, 1, 10));
    assert_eq!(place.open().expect("open").1.entries.len(), 2);
}

#[test]
fn a_running_crc_behind_entries_is_not_taken_for_a_head() {
    let place = Place::new("late-head");
    put(&mut place.create(), entry(1, 1, 9000));
    let [first, second] = [0, 1].map(|number| place.wal().join(&place.names()[number]));
    let mut bytes = fs::read(&first).expect("read");
    let end = bytes.len() as u64;
    bytes.extend(&fs::read(&second).expect("read")[..CRC_RECORD_BYTES as usize]);
    fs::write(&first, &bytes).expect("write");
    fs::remove_file(second).expect("remove");
    assert!(matches!(place.open(), Err(Error::Corrupted { offset, .. }) if offset == end));
    assert!(fs::read(&first).expect("read") == bytes, "nothing was changed");
}

/// So it is where the file of a received snapshot is damaged. The entries before its record end too
/// early, or are those of a leader that was replaced.
#[test]
fn entries_that_a_received_snapshot_has_replaced_do_not_pass_for_committed() {
    for (last, term, is_replaced) in [(3, 2, true), (6, 2, true), (6, 1, false)] {
        let place = Place::new("replaced");
        let mut wal = place.create();
        (1..=last).for_each(|index| put(&mut wal, entry(index, 1, 10)));
        let snapshot = Snapshot { index: 5, term, conf_state: Some(ConfState::default()) };
        wal.save_snapshot(&snapshot).expect("save");
        drop(wal);
        let (file, offsets) = records(&place);
        let mut wal = place.open().expect("nothing of it is committed yet").0;
        wal.append(Some(HardState { term: 2, vote: 0, commit: 5 }), &[]).expect("append");
        wal.close().expect("close");
        match place.open().map(drop) {
            Err(Error::Bypassed { file: of, offset, index: Index(5) }) if is_replaced => {
                assert_eq!((of, Some(&offset)), (file, offsets.last()));
            }
            opened => assert!(opened.is_ok() && !is_replaced, "{last}, {term}: {opened:?}"),
        }
        Wal::open(Arc::new(RealDisk), &place.wal(), &snapshot, options()).expect("open");
    }
}

/// The member was killed behind the record. Then it was sent the entries instead, or it made a cluster
/// of its own, whose terms may be lower as well.
#[test]
fn a_snapshot_of_a_history_that_was_left_is_passed_over() {
    let snapshot = |index, term| Snapshot { index, term, conf_state: Some(ConfState::default()) };
    for (term, valid) in [(2, &[0, 2][..]), (3, &[0, 5, 2]), (4, &[0, 2])] {
        let place = Place::new("left");
        let mut wal = place.create();
        wal.save_snapshot(&snapshot(5, term)).expect("save");
        let entries: Vec<_> = (1..=6).map(|index| entry(index, 3, 10)).collect();
        wal.append(Some(HardState { term: 3, vote: 1, commit: 6 }), &entries).expect("append");
        wal.save_snapshot(&snapshot(2, 3)).expect("save");
        drop(wal);
        let listed = wal::valid_snapshot_entries(&RealDisk, &place.wal()).expect("list");
        assert_eq!(listed.iter().map(|record| record.index).collect::<Vec<_>>(), valid);
        assert_eq!(place.open().expect("open").1.entries, entries);
        let opened = Wal::open(Arc::new(RealDisk), &place.wal(), &snapshot(2, 3), options());
        assert_eq!(opened.expect("open").1.entries, entries[2..]);
    }
}

#[test]
fn a_snapshot_of_a_history_that_was_left_may_have_the_index_of_one_of_this() {
    let place = Place::new("same-index");
    let snapshot = |term| Snapshot { index: 2, term, conf_state: Some(ConfState::default()) };
    let mut wal = place.create();
    wal.save_snapshot(&snapshot(2)).expect("save");
    let entries: Vec<_> = (1..=3).map(|index| entry(index, 3, 10)).collect();
    wal.append(Some(HardState { term: 3, vote: 1, commit: 3 }), &entries).expect("append");
    wal.save_snapshot(&snapshot(3)).expect("save");
    drop(wal);
    let opened = Wal::open(Arc::new(RealDisk), &place.wal(), &snapshot(3), options());
    assert_eq!(opened.expect("open").1.entries, entries[2..]);
}

/// The member was killed behind the record, and another leader sent the entries instead.
#[test]
fn a_log_opens_at_a_snapshot_whose_record_is_segments_before_its_last_entry() {
    let place = Place::new("early-record");
    let snapshot = Snapshot { index: 3, term: 1, conf_state: Some(ConfState::default()) };
    let mut wal = place.create();
    wal.save_snapshot(&snapshot).expect("save");
    (1..=4).for_each(|index| put(&mut wal, entry(index, 1, 9000)));
    wal.append(Some(HardState { term: 1, vote: 1, commit: 4 }), &[]).expect("append");
    wal.close().expect("close");
    let behind = [entry(4, 1, 9000)];
    assert_eq!(wal::read_only(&RealDisk, &place.wal(), &snapshot).expect("read").entries, behind);
    for _ in 0..2 {
        let valid = wal::valid_snapshot_entries(&RealDisk, &place.wal()).expect("list");
        assert_eq!(valid.last(), Some(&snapshot));
        let opened = Wal::open(Arc::new(RealDisk), &place.wal(), &snapshot, options());
        let (_wal, contents) = opened.expect("open");
        assert_eq!(contents.entries, behind);
        wal::purge(&RealDisk, &place.wal(), 1).expect("purge");
        assert!(!place.names()[0].starts_with("0000000000000000-"));
    }
}

#[test]
fn damage_is_told_with_its_place_and_not_repaired() {
    let place = Place::new("damage");
    let mut wal = place.create();
    put(&mut wal, entry(1, 1, 100));
    put(&mut wal, entry(2, 1, 100));
    drop(wal);
    let (file, offsets) = records(&place);
    let good = fs::read(&file).expect("read");
    for offset in &offsets[1..] {
        // The last byte of the record's data, or of its padding.
        let mut bytes = good.clone();
        let frame = u64::from_le_bytes(bytes[*offset as usize..][..8].try_into().expect("eight"));
        bytes[*offset as usize + 7 + (frame & 0xffff) as usize] ^= 0x40;
        fs::write(&file, &bytes).expect("write");
        let opened = place.open();
        let Err(Error::Corrupted { file: at_file, offset: at, expected, found }) = opened else {
            panic!("damage at {offset}: {:?}", opened.err());
        };
        assert_eq!((&at_file, at), (&file, *offset));
        assert!(expected.starts_with("crc ") && found.starts_with("crc "), "{expected}, {found}");
        assert!(wal::repair(&RealDisk, &place.wal()).is_err());
        assert_eq!(fs::read(&file).expect("read"), bytes, "nothing was changed");
    }
}

#[test]
fn a_torn_record_in_an_earlier_segment_is_damage() {
    let place = Place::new("earlier");
    let mut wal = place.create();
    for index in 1..=3 {
        put(&mut wal, entry(index, 1, 9000));
    }
    drop(wal);
    let second = place.wal().join(&place.names()[1]);
    overwrite(&second, &[0; 1024], 4096);
    assert!(matches!(place.open(), Err(Error::Corrupted { .. })));
    let at = Snapshot::default();
    assert!(matches!(wal::verify(&RealDisk, &place.wal(), &at), Err(Error::Corrupted { .. })));

    fs::remove_file(second).expect("remove");
    let Err(Error::Corrupted { expected, .. }) = place.open() else {
        panic!("a segment is missing");
    };
    assert!(expected.contains("behind sequence number 0"), "{expected}");
}

/// Wherever a length of zero would let a segment end early: also with the record behind it gone.
#[test]
fn a_length_of_zero_is_noticed_while_the_log_is_written() {
    let place = Place::new("early-end");
    let mut wal = place.create();
    (1..=20).for_each(|index| put(&mut wal, entry(index, 1, 1200)));
    let look = |wal: &Wal| wal.check_jobs().into_iter().try_for_each(wal::CheckJob::run);
    look(&wal).expect("nothing is damaged");
    let mut records = wal::records(&RealDisk, &place.wal()).expect("open");
    let mut starts = Vec::new();
    while let Some(record) = records.next().expect("read") {
        starts.push(record.position);
    }
    assert!(starts.last().expect("records").sequence > 1, "some segments are finished");
    let all = Index(1)..Index(21);
    for start in starts {
        let file = place.wal().join(&place.names()[start.sequence as usize]);
        let whole = fs::read(&file).expect("read");
        for gone in [8, 512] {
            let len = gone.min(whole.len() - start.offset as usize);
            overwrite(&file, &vec![0; len], start.offset);
            let looked = look(&wal);
            assert!(matches!(looked, Err(Error::Corrupted { .. })), "{start:?}: {looked:?}");
            let read = wal.read(all.start, all.end, u64::MAX).expect("there").run();
            assert!(
                read.is_err() || start.offset < 100,
                "{start:?}: {:?}",
                read.map(|all| all.len())
            );
            overwrite(&file, &whole, 0);
        }
    }
    assert_eq!(
        wal.read(all.start, all.end, u64::MAX).expect("there").run().expect("read").len(),
        20
    );
}

/// Whoever opens the log reads it, too.
#[test]
fn damage_in_a_segment_that_nobody_needs_is_noticed_and_set_aside() {
    let place = Place::new("released");
    let mut wal = place.create();
    (1..=30).for_each(|index| put(&mut wal, entry(index, 1, 1200)));
    let names = place.names();
    assert!(names.len() > 4, "{names:?}");
    let third = wal::SegmentName::parse(&names[3]).expect("a segment").first;
    wal.release_to(third);
    overwrite(&place.wal().join(&names[1]), &[0; 512], 1024);
    let jobs = wal.check_jobs().into_iter();
    let looked = jobs.map(|job| (job.name(), job.run()));
    let damaged: Vec<_> =
        looked.filter(|(_, looked)| looked.is_err()).map(|(name, _)| name).collect();
    assert_eq!(damaged.iter().map(ToString::to_string).collect::<Vec<_>>(), names[1..2]);
    wal::valid_snapshot_entries(&RealDisk, &place.wal()).expect_err("it is damaged");
    let aside = wal.set_aside(damaged[0]).expect("rename").expect("nobody needs it");
    let broken = |name: &String| place.wal().join(format!("{name}.broken"));
    assert_eq!(aside, names[..2].iter().map(broken).collect::<Vec<_>>());
    wal::valid_snapshot_entries(&RealDisk, &place.wal()).expect("all is whole");
    let needed = wal::SegmentName::parse(&names[3]).expect("a segment");
    assert_eq!(wal.set_aside(needed).expect("nothing to do"), None);
    put(&mut wal, entry(31, 1, 10));
}

/// Records that are whole but make no sense: another type, other metadata.
#[test]
fn records_that_cannot_be_are_refused() {
    let place = Place::new("nonsense");
    let mut wal = place.create();
    put(&mut wal, entry(1, 1, 9000));
    put(&mut wal, entry(2, 1, 10));
    drop(wal);
    let (first, offsets) = records(&place);
    let good = fs::read(&first).expect("read");
    // The type is not covered by the CRC.
    let mut bytes = good.clone();
    bytes[offsets[3] as usize + 9] = 6;
    fs::write(&first, &bytes).expect("write");
    assert!(matches!(
        place.open(),
        Err(Error::Corrupted { found, .. }) if found == "type 6"
    ));
    fs::write(&first, good).expect("write");

    // The second segment of a log with other metadata, its chain put right.
    let other = Place::new("nonsense-other");
    let options = options();
    let mut wal = Wal::create(Arc::new(RealDisk), &other.wal(), b"atem", options).expect("create");
    put(&mut wal, entry(1, 1, 9000));
    drop(wal);
    let second = &place.names()[1];
    fs::copy(other.wal().join(second), place.wal().join(second)).expect("copy");
    assert!(matches!(place.open(), Err(Error::Corrupted { .. })));
}

/// What a sync has promised is no torn end, though it may look like one.
#[test]
fn an_end_that_was_durable_is_missed() {
    let place = Place::new("durable");
    let marked = || Options { marks: wal::Marking::On, ..options() };
    let open = || Wal::recover(Arc::new(RealDisk), &place.wal(), &Snapshot::default(), marked());
    let mut wal = Wal::create(Arc::new(RealDisk), &place.wal(), b"meta", marked()).expect("create");
    for index in 1..=20 {
        put(&mut wal, entry(index, 1, 100));
    }
    drop(wal);
    assert_eq!(open().expect("open").1.entries.len(), 20);
    let (file, offsets) = records(&place);
    let good = fs::read(&file).expect("read");
    let last = *offsets.last().expect("records");
    for at in [offsets[3], last] {
        overwrite(&file, &vec![0; good.len() - at as usize], at);
        let Err(Error::Corrupted { file: of, offset, .. }) = open().map(drop) else {
            panic!("what is behind {at} is lost");
        };
        assert_eq!((&of, offset), (&file, at));
        fs::write(&file, &good).expect("write");
    }

    // Another program may cut the log off and go on: what it says is believed.
    overwrite(&file, &vec![0; good.len() - offsets[9] as usize], offsets[9]);
    let mut wal = place.open().expect("open").0;
    for index in 6..=9 {
        put(&mut wal, entry(index, 2, 120));
    }
    drop(wal);
    assert!(records(&place).1.last() < Some(&last));
    assert_eq!(open().expect("open").1.entries.len(), 9);
    // From then on its end is guarded.
    let last = *records(&place).1.last().expect("records");
    overwrite(&file, &vec![0; 4096], last);
    assert!(matches!(open().map(drop), Err(Error::Corrupted { offset, .. }) if offset == last));
}

#[test]
fn a_damaged_entry_is_mended_with_the_same_one_only() {
    let place = Place::new("mend");
    let marked = || Options { marks: wal::Marking::On, ..options() };
    let mut wal = Wal::create(Arc::new(RealDisk), &place.wal(), b"meta", marked()).expect("create");
    let entries: Vec<_> = (1..=9).map(|index| entry(index, 1, 300)).collect();
    entries.iter().for_each(|entry| put(&mut wal, entry.clone()));
    drop(wal);
    assert!(wal::find_damaged(&RealDisk, &place.wal()).expect("look").is_none());
    let (file, offsets) = records(&place);
    let good = fs::read(&file).expect("read");
    // The entries are behind three records; the last has nothing behind it but its mark.
    for number in [0, 4, 8] {
        let at = offsets[offsets.len() - 9 + number];
        overwrite(&file, &[good[at as usize + 99] ^ 8], at + 99);
        let damaged = wal::find_damaged(&RealDisk, &place.wal()).expect("look").expect("damage");
        assert_eq!((damaged.index(), damaged.offset()), (Index(number as u64 + 1), at));
        let other = entry(number as u64 + 1, 2, 300);
        assert!(!damaged.mend(&RealDisk, &[other]).expect("mend"));
        assert!(damaged.mend(&RealDisk, &entries[number..=number]).expect("mend"));
        assert!(fs::read(&file).expect("read") == good);
    }
}

/// The segment seems to end where a length became zero, and it is the next one that does not fit.
#[test]
fn an_entry_whose_length_became_zero_is_mended_in_a_finished_segment() {
    let place = Place::new("mend-length");
    let mut wal = place.create();
    let entries: Vec<_> = (1..=20).map(|index| entry(index, 1, 1200)).collect();
    entries.iter().for_each(|entry| put(&mut wal, entry.clone()));
    drop(wal);
    let mut records = wal::records(&RealDisk, &place.wal()).expect("open");
    let mut starts = Vec::new();
    while let Some(record) = records.next().expect("read") {
        if record.kind == wal::Kind::Entry && record.position.sequence == 1 {
            starts.push(record.position.offset);
        }
    }
    let file = place.wal().join(&place.names()[1]);
    let good = fs::read(&file).expect("read");
    for at in [starts[0], starts[2], starts[starts.len() - 1]] {
        overwrite(&file, &[0; 8], at);
        let damaged = wal::find_damaged(&RealDisk, &place.wal()).expect("look").expect("damage");
        assert_eq!((damaged.file(), damaged.offset()), (file.clone(), at));
        let number = damaged.index().get() as usize;
        assert!(damaged.mend(&RealDisk, &entries[number - 1..number]).expect("mend"));
        assert!(fs::read(&file).expect("read") == good);
    }
}
