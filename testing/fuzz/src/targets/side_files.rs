//! oxetcd's side files, the WAL's durable offset and the database's page checksums, under
//! corruption of either the side file or the file that it covers. Any data that is returned must be
//! data that was written.

use std::path::Path;
use std::sync::{Arc, LazyLock};

use bolt::Checksums;
use bytes::Bytes;
use proto::raftpb::{Entry, HardState};
use proto::walpb;
use simenv::{SimClock, SimDisk};
use wal::{Marking, Sync, Wal};

use super::files::ok_or_corrupt;
use crate::features::Features;
use crate::input::Input;
use crate::target::{Target, choices};

pub(super) const TARGETS: &[Target] = &[
    Target::new("log-end", log_end, log_end_seeds, 3000),
    Target::new("checksums", checksums, choices, 300),
];

const LOG: &str = "/wal";
const END: &str = "/wal/end.tmp";
const DATABASE: &str = "/db";
const SUMS: &str = "/db.sums";

/// Corrupts up to three places in `files`. Returns whether any byte changed.
pub(super) fn corrupt(disk: &SimDisk, files: &[&Path], input: &mut Input<'_>) -> bool {
    let mut is_changed = false;
    for _ in 0..=input.below(3) {
        let path = files[input.below(files.len())];
        let content = disk.content(path).expect("it exists");
        let place = usize::from(input.byte()) << 8 | usize::from(input.byte());
        let at = place % content.len();
        let bytes: Vec<u8> = match input.below(4) {
            0 => vec![content[at] ^ (1 << input.below(8))],
            1 => vec![0; input.below(256)],
            2 => input.bytes().to_vec(),
            // Bytes copied from elsewhere in the same file.
            _ => {
                content.iter().skip(input.below(256) * 8).take(input.below(200)).copied().collect()
            }
        };
        let end = content.len().min(at + bytes.len());
        let bytes = &bytes[..end - at];
        is_changed |= *bytes != content[at..end];
        disk.damage(path, at as u64, bytes);
    }
    is_changed
}

fn log_options() -> wal::Options {
    let options = wal::Options::new(Arc::new(SimClock::new()));
    wal::Options { segment_bytes: 1024, marking: Marking::On, ..options }
}

fn log_entries() -> Vec<Entry> {
    let data = |index: u64| Bytes::from(vec![index as u8; index as usize * 29 % 200]);
    (1..=12).map(|index| Entry { term: 1, index, data: data(index), ..Entry::default() }).collect()
}

/// A fully synced WAL of several segments.
static DURABLE_LOG: LazyLock<Vec<(std::path::PathBuf, Vec<u8>)>> = LazyLock::new(|| {
    let disk = SimDisk::new();
    let dir = Path::new(LOG);
    let created = Wal::create(Arc::new(disk.clone()), dir, b"meta", log_options());
    let mut wal = created.expect("a new log");
    for entry in log_entries() {
        let state = HardState { term: 1, vote: 1, commit: entry.index - 1 };
        wal.append(Some(state), &[entry]).expect("append");
        wal.flush(Sync::Required).expect("flush");
    }
    drop(wal);
    let content = |path: std::path::PathBuf| disk.content(&path).map(|content| (path, content));
    disk.files().into_iter().filter_map(content).collect()
});

/// Inputs that zero a part of a segment, with and without the durable offset. Mutation alone reaches
/// the cases that need both too rarely.
fn log_end_seeds() -> Vec<Vec<u8>> {
    // The choices of `log_end` and `corrupt` for 255 zeros at one place.
    let zeros = |file: u8, place: u16| {
        let [high, low] = place.to_be_bytes();
        [1, 0, file, high, low, 1, 255]
    };
    let mut seeds = choices();
    for segment in 0..3 {
        for place in (0..1024).step_by(32) {
            seeds.push(zeros(segment, place).to_vec());
            seeds.push([zeros(segment, place), zeros(0, 0)].concat());
        }
    }
    seeds
}

/// Corrupts the segments of a synced WAL, its durable offset file, or both. If either is intact, no
/// entry may be lost silently. A repair with the missing entries must yield only original entries.
fn log_end(input: &[u8]) -> u64 {
    let (mut input, mut features) = (Input::new(input), Features::default());
    let disk = SimDisk::new();
    DURABLE_LOG.iter().for_each(|(path, content)| disk.put_file(path, content));
    let segments: Vec<&Path> = DURABLE_LOG
        .iter()
        .map(|(path, _)| &**path)
        .filter(|path| *path != Path::new(END))
        .collect();
    let are_segments_corrupt = input.below(3) != 0 && corrupt(&disk, &segments, &mut input);
    let is_end_corrupt = input.one_in(3) && corrupt(&disk, &[Path::new(END)], &mut input);
    let dir = Path::new(LOG);
    let opens = |disk: &SimDisk| {
        let at = walpb::Snapshot::default();
        Wal::recover(Arc::new(disk.clone()), dir, &at, log_options())
            .map(|(_, contents, _)| contents.entries)
    };
    let entries = log_entries();
    let whole = disk.killed(disk.operations());
    let opened = opens(&disk);
    if let Ok(found) = &opened {
        assert!(entries.starts_with(found), "read entries that were never written");
        assert!(is_end_corrupt || found.len() == entries.len(), "a lost tail was not detected");
    }
    assert!(opened.is_ok() || are_segments_corrupt || is_end_corrupt, "an intact WAL was rejected");
    features.outcome(opened.map(|found| found.len()));
    if let Ok(Some(corrupt_record)) = wal::find_damaged(&whole, dir) {
        let missing = entries.iter().skip_while(|entry| entry.index < corrupt_record.index().get());
        let missing: Vec<Entry> = missing.take(1 + input.below(3)).cloned().collect();
        let is_repaired =
            corrupt_record.repair(&whole, &missing).expect("no disk faults are injected");
        features.note(u64::from(is_repaired));
        if is_repaired && let Ok(found) = opens(&whole) {
            assert!(entries.starts_with(&found), "repair added entries that were never written");
        }
    }
    features.number()
}

fn database_options() -> bolt::Options {
    let checksums = Checksums::At(SUMS.into());
    bolt::Options { page_size: 1024, cache_bytes: 100_000, checksums, ..bolt::Options::default() }
}

fn row(number: usize) -> (Bytes, Bytes) {
    let value = vec![number as u8; if number == 7 { 1500 } else { 40 }];
    (Bytes::from(format!("{number:020}")), Bytes::from(value))
}

const ROWS: usize = 60;

/// A database with overflow and free pages, and its checksum file. The last two commits have the
/// same checked rows, because the older one is used if the newest meta page is corrupt.
static DATABASE_AND_SUMS: LazyLock<[Vec<u8>; 2]> = LazyLock::new(|| {
    let disk = SimDisk::new();
    let opened = bolt::open(&disk, Path::new(DATABASE), &database_options());
    let (mut writer, _) = opened.expect("a new file");
    writer.create_bucket(b"key").expect("a bucket");
    for (key, value) in (0..ROWS).map(row) {
        writer.put(b"key", key, value).expect("a row");
    }
    for round in 0..3 {
        writer.put(b"key", "other".into(), vec![round; 2000].into()).expect("a row");
        writer.commit().expect("commit");
    }
    let used = writer.view().size_bytes() as usize;
    drop(writer);
    [DATABASE, SUMS].map(|path| {
        let mut content = disk.content(Path::new(path)).expect("it exists");
        content.truncate(used);
        content
    })
});

/// Counts the rows that fail to read because of corruption. All others must be unchanged.
fn unreadable_rows(writer: &bolt::Writer, features: &mut Features) -> usize {
    let view = writer.view();
    let is_refused = |(key, value): (Bytes, Bytes)| {
        let found = ok_or_corrupt(view.get(b"key", &key), features);
        found
            .inspect(|found| assert_eq!(*found, Some(value), "a row has the wrong value"))
            .is_none()
    };
    (0..ROWS).map(row).map(is_refused).filter(|is_refused| *is_refused).count()
}

/// Corrupts either the database or its checksum file.
fn checksums(input: &[u8]) -> u64 {
    let (mut input, mut features) = (Input::new(input), Features::default());
    let disk = SimDisk::new();
    disk.set_len_max(8 << 20);
    let [database, sums] = &*DATABASE_AND_SUMS;
    disk.put_file(Path::new(DATABASE), database);
    disk.put_file(Path::new(SUMS), sums);
    let corrupted = if input.one_in(3) { SUMS } else { DATABASE };
    corrupt(&disk, &[Path::new(corrupted)], &mut input);
    let opened = bolt::open(&disk, Path::new(DATABASE), &database_options());
    if let Some((mut writer, _)) = ok_or_corrupt(opened, &mut features) {
        let refused = unreadable_rows(&writer, &mut features);
        features.size(refused);
        if ok_or_corrupt(writer.find_free_pages(), &mut features).is_some() {
            let (key, value) = row(ROWS);
            let written = writer.put(b"key", key, value).and_then(|()| writer.commit());
            ok_or_corrupt(written, &mut features);
        }
    }
    features.number()
}
