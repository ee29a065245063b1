//! The corruption cases: which bytes change, and which outcomes are allowed.

use super::pages::{HEADER, PAGE, Pages};
use super::segment::{self, Frame, SECTOR};
use super::template::{DATABASE, SEGMENT};
use std::fs::{File, OpenOptions};
use std::os::unix::fs::FileExt;
use std::path::Path;

/// The allowed outcome, given what the file format can detect.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Expect {
    /// No acknowledged data depends on the changed bytes.
    Intact,
    /// Data is lost beyond recovery, so the server must refuse to start.
    Refused,
    /// Intact or refused.
    Either,
}

/// One change to a data directory.
pub struct Corruption {
    /// The row in the summary table.
    pub class: String,
    /// Describes the change in failure messages.
    pub what: String,
    /// Applies the change to the data directory at the given path.
    pub change: Box<dyn Fn(&Path)>,
    /// The allowed outcome of the next start.
    pub expect: Expect,
}

impl Corruption {
    /// Describes a corruption without applying it.
    pub fn new(
        class: impl Into<String>,
        what: impl Into<String>,
        expect: Expect,
        change: impl Fn(&Path) + 'static,
    ) -> Self {
        Self { class: class.into(), what: what.into(), change: Box::new(change), expect }
    }
}

/// Overwrites bytes of a file.
pub fn overwrite(file: &Path, at: usize, bytes: &[u8]) {
    let file = OpenOptions::new().write(true).open(file).unwrap();
    file.write_all_at(bytes, at as u64).unwrap();
}

/// Flips `bits` in one byte of a file.
pub fn flip(file: &Path, at: usize, bits: u8) {
    let mut byte = [0];
    File::open(file).unwrap().read_exact_at(&mut byte, at as u64).unwrap();
    overwrite(file, at, &[byte[0] ^ bits]);
}

/// Truncates a file.
pub fn truncate(file: &Path, len: usize) {
    OpenOptions::new().write(true).open(file).unwrap().set_len(len as u64).unwrap();
}

fn flipped(
    class: &str,
    what: String,
    file: &str,
    at: usize,
    bits: u8,
    expect: Expect,
) -> Corruption {
    let file = file.to_owned();
    Corruption::new(class, what, expect, move |data| flip(&data.join(&file), at, bits))
}

fn overwritten(
    class: &str,
    what: String,
    file: &str,
    at: usize,
    bytes: &[u8],
    expect: Expect,
) -> Corruption {
    let (file, bytes) = (file.to_owned(), bytes.to_vec());
    Corruption::new(class, what, expect, move |data| overwrite(&data.join(&file), at, &bytes))
}

/// The first, middle and last element.
fn sample<T: Copy>(all: &[T]) -> Vec<T> {
    let mut picked: Vec<usize> = vec![0, all.len() / 2, all.len() - 1];
    picked.dedup();
    picked.into_iter().map(|number| all[number]).collect()
}

/// Corruptions of each class of byte in the WAL.
pub fn of_wal(data: &Path) -> Vec<Corruption> {
    let frames = segment::frames(&data.join(SEGMENT));
    let mut corruptions = Vec::new();
    for (kind, name) in [
        (segment::METADATA, "metadata"),
        (segment::ENTRY, "entry"),
        (segment::STATE, "state"),
        (segment::CRC, "segment's head"),
        (segment::SNAPSHOT, "snapshot record"),
    ] {
        let all: Vec<Frame> = frames.iter().copied().filter(|frame| frame.kind == kind).collect();
        assert!(!all.is_empty(), "the WAL has no {name}");
        for frame in sample(&all) {
            of_record(&mut corruptions, &frame, name);
        }
    }
    let last = frames.last().unwrap();
    let end = last.end();
    for (what, at, bytes) in
        [("a one", end, &[1][..]), ("a sector of ones", end + SECTOR, &[0x55; SECTOR])]
    {
        let what = format!("{what} at {at}");
        corruptions.push(overwritten(
            "after the end of the WAL",
            what,
            SEGMENT,
            at,
            bytes,
            Expect::Either,
        ));
    }
    let middle = frames[frames.len() / 2];
    // A commit index is not always synced, whereas an entry is recorded as durable.
    let expect_if_truncated =
        if last.kind == segment::STATE { Expect::Either } else { Expect::Refused };
    for (len, expect) in [
        (0, Expect::Refused),
        (7, Expect::Refused),
        (100, Expect::Refused),
        (middle.at / 2, Expect::Refused),
        (last.at + 12, expect_if_truncated),
        (end, Expect::Intact),
    ] {
        let change = move |data: &Path| truncate(&data.join(SEGMENT), len);
        corruptions.push(Corruption::new("a truncated WAL", format!("at {len}"), expect, change));
    }
    corruptions
}

fn of_record(corruptions: &mut Vec<Corruption>, frame: &Frame, name: &str) {
    let at = frame.at;
    // The contents of the WAL's first record are repeated by the second; those of an old entry or
    // hard state are also in the database.
    let mut add = |class: &str, what: &str, offset: usize, bits: u8, expect: Expect| {
        let what = format!("{name} at {at}: {what}");
        corruptions.push(flipped(
            &format!("WAL: {class}"),
            what,
            SEGMENT,
            at + offset,
            bits,
            expect,
        ));
    };
    add("length", "shorter or longer by one", 0, 1, Expect::Refused);
    add("length", "by 256", 1, 1, Expect::Refused);
    add("length", "by 64 KiB", 2, 1, Expect::Refused);
    add("length", "by 64 TiB", 5, 0x40, Expect::Refused);
    add("padding", "in the length", 7, 1, Expect::Refused);
    add("padding", "the mark in the length", 7, 0x80, Expect::Refused);
    add("type", "its key", 8, 0x10, Expect::Refused);
    add("type", "the next kind", 9, 1, Expect::Either);
    add("type", "none", 9, 8, Expect::Refused);
    // A wrong CRC in the WAL's first record is detected at the second record.
    add("crc", "its first byte", 11, 1, Expect::Refused);
    if frame.kind != segment::CRC {
        add("payload", "its last byte", 7 + frame.len, 1, Expect::Refused);
        add("payload", "its middle", 8 + frame.len - frame.len / 4, 0x20, Expect::Refused);
    }
    if frame.padding > 0 {
        add("padding", "its first byte", 8 + frame.len, 1, Expect::Intact);
    }
    if !(at + 8).is_multiple_of(SECTOR) {
        let what = format!("{name} at {at}: zero");
        corruptions.push(overwritten("WAL: length", what, SEGMENT, at, &[0; 8], Expect::Refused));
    }
}

/// Each way to make a snapshot file unusable. An older snapshot or the database has the same data.
pub fn of_snapshots(data: &Path) -> Vec<Corruption> {
    let mut names: Vec<String> = std::fs::read_dir(data.join("member/snap"))
        .unwrap()
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .filter(|name| name.ends_with(".snap"))
        .collect();
    names.sort();
    assert!(names.len() >= 3, "{names:?}");
    let all: Vec<String> = names.iter().map(|name| format!("member/snap/{name}")).collect();
    let newest = all.last().unwrap().clone();
    let len = std::fs::metadata(data.join(&newest)).unwrap().len() as usize;
    let mut corruptions = Vec::new();
    let mut add = |class: &str, what: String, change: Box<dyn Fn(&Path)>| {
        let class = format!("snapshot: {class}");
        corruptions.push(Corruption { class, what, change, expect: Expect::Intact });
    };
    for at in [0, 1, 3, 6, 7, 8, 20, len / 2, len - 1] {
        let file = newest.clone();
        let change = move |data: &Path| flip(&data.join(&file), at, 1);
        add("a changed byte", format!("{at} of {len}"), Box::new(change));
    }
    for short in [0, 1, 10, len / 2, len - 1] {
        let file = newest.clone();
        let change = move |data: &Path| truncate(&data.join(&file), short);
        add("cut off", format!("{short} of {len}"), Box::new(change));
    }
    for count in [1, all.len()] {
        let files = all.clone();
        let change = move |data: &Path| {
            files.iter().rev().take(count).for_each(|file| flip(&data.join(file), 20, 1));
        };
        add("corrupt files", format!("the newest {count}"), Box::new(change));
        let files = all.clone();
        let change = move |data: &Path| {
            let newest = files.iter().rev().take(count);
            newest.for_each(|file| std::fs::remove_file(data.join(file)).unwrap());
        };
        add("missing ones", format!("the newest {count}"), Box::new(change));
    }
    for name in
        ["0000000000000002-00000000000fffff.snap", "0000000000000009-0000000000000001.snap", "x"]
    {
        let file = newest.clone();
        let change = move |data: &Path| {
            std::fs::rename(data.join(&file), data.join("member/snap").join(name)).unwrap();
        };
        add("another name", name.to_owned(), Box::new(change));
    }
    for name in [
        "tmp.1.0",
        "db.tmp.9",
        "0000000000000099.snap.db",
        "00000000000000ff-00000000000000ff.snap",
        "0000000000000002-0000000000000002.snap.broken",
    ] {
        let change = move |data: &Path| {
            std::fs::write(data.join("member/snap").join(name), "left over").unwrap();
        };
        add("left over", name.to_owned(), Box::new(change));
    }
    corruptions
}

/// Corruptions of each class of byte in the database.
pub fn of_database(data: &Path) -> Vec<Corruption> {
    let pages = Pages::read(&data.join(DATABASE));
    let mut corruptions = Vec::new();
    of_metas(&mut corruptions, &pages);
    let keys = pages.bucket("key").expect("the keys have pages of their own");
    assert!(pages.is_branch(keys), "the keys have several pages");
    let leaves = pages.leaves(keys);
    let mut tree = vec![("buckets", pages.root()), ("a branch", keys)];
    tree.extend(sample(&leaves).into_iter().map(|leaf| ("a leaf", leaf)));
    for (name, page) in tree {
        of_page(&mut corruptions, &pages, name, page);
    }
    if let Some(list) = pages.freelist() {
        for byte in [0, 8, 10, 12, 16, 20] {
            let (what, at) = (format!("byte {byte} of page {list}"), list * PAGE + byte);
            corruptions.push(flipped("list of free pages", what, DATABASE, at, 1, Expect::Either));
        }
    }
    let end = pages.end();
    for len in [1, 100, PAGE, PAGE + 1, 2 * PAGE, 4 * PAGE, end / 2, end - 1] {
        let change = move |data: &Path| truncate(&data.join(DATABASE), len);
        let class = "a truncated database";
        corruptions.push(Corruption::new(class, format!("at {len}"), Expect::Refused, change));
    }
    for content in [&b""[..], b"no database\n", &[0xa5; 100_000]] {
        let change = move |data: &Path| std::fs::write(data.join(DATABASE), content).unwrap();
        let what = format!("{} other bytes", content.len());
        corruptions.push(Corruption::new("no database", what, Expect::Refused, change));
    }
    corruptions
}

fn of_metas(corruptions: &mut Vec<Corruption>, pages: &Pages) {
    let newest = pages.newest_meta();
    for (what, byte) in [
        ("id", 0),
        ("flags", 8),
        ("magic", 16),
        ("version", 20),
        ("page size", 24),
        ("root", 32),
        ("free pages", 48),
        ("high water", 56),
        ("transaction", 64),
        ("checksum", 72),
    ] {
        for (which, page) in [("newer", newest), ("older", 1 - newest)] {
            let what = format!("{which}: {what}");
            let at = page * PAGE + byte;
            // The server can recover from an older valid meta page, because the WAL has the rest.
            corruptions.push(flipped("one meta page", what, DATABASE, at, 1, Expect::Intact));
        }
        let change = move |data: &Path| {
            for page in 0..2 {
                flip(&data.join(DATABASE), page * PAGE + byte, 1);
            }
        };
        corruptions.push(Corruption::new("both meta pages", what, Expect::Refused, change));
    }
}

fn of_page(corruptions: &mut Vec<Corruption>, pages: &Pages, name: &str, page: usize) {
    let start = page * PAGE;
    let elements = HEADER + 16 * pages.count(page);
    let mut add = |what: &str, byte: usize, bits: u8, expect: Expect| {
        let what = format!("{what} of page {page}");
        corruptions.push(flipped(name, what, DATABASE, start + byte, bits, expect));
    };
    add("id", 0, 1, Expect::Refused);
    add("kind", 8, 1, Expect::Refused);
    add("kind", 9, 1, Expect::Refused);
    add("count", 10, 1, Expect::Refused);
    add("count", 11, 1, Expect::Refused);
    add("overflow", 15, 1, Expect::Refused);
    let position = if pages.is_branch(page) { HEADER } else { HEADER + 4 };
    add("position of a key", position, 1, Expect::Refused);
    add("position of a key", position + 2, 1, Expect::Refused);
    add("length of a key", position + 4, 1, Expect::Refused);
    add("length of a key", position + 7, 1, Expect::Refused);
    if pages.is_branch(page) {
        add("child", HEADER + 8, 1, Expect::Refused);
        add("child", HEADER + 12, 1, Expect::Refused);
    } else {
        add("flags of an element", HEADER, 1, Expect::Refused);
        add("flags of an element", HEADER + 2, 1, Expect::Refused);
        add("length of a value", HEADER + 12, 1, Expect::Refused);
        add("length of a value", HEADER + 15, 1, Expect::Refused);
    }
    add("first byte of a key", elements, 1, Expect::Either);
    let whole = format!("page {page} full of zeros");
    corruptions.push(overwritten(name, whole, DATABASE, start, &[0; PAGE], Expect::Refused));
    if name == "a leaf" {
        for byte in [elements + 40, PAGE / 2] {
            let (what, at) = (format!("byte {byte} of page {page}"), start + byte);
            corruptions.push(flipped("a row's bytes", what, DATABASE, at, 1, Expect::Refused));
        }
        let last_byte = start + PAGE - 1;
        if pages.last_value_end(page) < last_byte {
            let what = format!("after the rows of page {page}");
            corruptions.push(flipped("unused bytes", what, DATABASE, last_byte, 1, Expect::Either));
        }
    }
}
