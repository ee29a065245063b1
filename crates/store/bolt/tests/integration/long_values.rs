//! Values of many pages, read in parts and by scattered cursors.

use std::path::Path;

use bolt::{Buffers, Checksums, Fill, Options, View};
use bytes::Bytes;
use env::{Disk, OpenMode, Rng, SeededRng};
use simenv::SimDisk;

const PATH: &str = "/data/db";
const SIZES: [usize; 9] = [10, 90_000, 0, 300_000, 70_000, 5000, 290_000, 10, 100_000];

fn key(number: usize) -> Bytes {
    format!("key-{number}").into()
}

fn database(fill: Fill, cache_bytes: usize) -> (SimDisk, View, [Bytes; 9]) {
    database_with(fill, &Options { cache_bytes, ..Options::default() })
}

fn database_with(fill: Fill, options: &Options) -> (SimDisk, View, [Bytes; 9]) {
    let disk = SimDisk::new();
    disk.put_dir(Path::new("/data"));
    let (mut writer, _) = bolt::open(&disk, Path::new(PATH), options).unwrap();
    writer.create_bucket(b"key").unwrap();
    writer.set_fill(b"key", fill);
    let mut rng = SeededRng::new(1);
    let values = SIZES.map(|len| {
        let mut value = vec![0; len];
        rng.fill(&mut value);
        Bytes::from(value)
    });
    for (number, value) in values.iter().enumerate() {
        writer.put(b"key", key(number), value.clone()).unwrap();
    }
    (disk, writer.commit().unwrap(), values)
}

#[test]
fn parts_and_owned_values_are_the_stored_bytes() {
    // With `HALF`, long values share leaves, as in Go's files.
    for fill in [Fill::SEQUENTIAL, Fill::HALF] {
        for cache_bytes in [0, 32 << 20] {
            let (_disk, view, values) = database(fill, cache_bytes);
            let mut cursor = view.cursor(b"key").unwrap().scattered();
            let mut owned = Vec::new();
            while cursor.next().unwrap().is_some() {
                owned.push(cursor.owned_value().unwrap());
            }
            assert!(owned == values);

            for (number, value) in values.iter().enumerate() {
                for range in [0..0, 3..9, 4000..4200, 60_000..80_000, 1..usize::MAX] {
                    let expected = &value[range.start.min(value.len())..range.end.min(value.len())];
                    let part = cursor
                        .value_part(&key(number), range, &mut Buffers::default())
                        .unwrap()
                        .unwrap();
                    assert!(part.bytes == expected, "{number}");
                    assert_eq!(part.value_len, value.len());
                }
            }
            assert!(cursor.value_part(&key(9), 0..1, &mut Buffers::default()).unwrap().is_none());
        }
    }
}

#[test]
fn part_of_a_value_that_leaves_its_run_is_corrupt() {
    let (disk, view, _) = database(Fill::SEQUENTIAL, 0);
    let mut cursor = view.cursor(b"key").unwrap();
    let (leaf, _) = cursor.seek(&key(3)).unwrap().unwrap().leaf();
    let value_len_at = leaf.0 * view.page_size() as u64 + 28;
    disk.damage(Path::new(PATH), value_len_at, &310_000_u32.to_le_bytes());

    let error = cursor.value_part(&key(3), 0..usize::MAX, &mut Buffers::default()).unwrap_err();
    assert!(error.to_string().contains("inside the page"), "{error}");
}

/// The offset in the file of the leaf with the longest value.
fn long_leaf_offset(view: &View) -> u64 {
    let mut cursor = view.cursor(b"key").unwrap();
    let (leaf, _) = cursor.seek(&key(3)).unwrap().unwrap().leaf();
    leaf.0 * view.page_size() as u64
}

#[test]
fn parts_and_scattered_reads_verify_the_first_page_and_the_overflow_pages() {
    type Read = fn(&View) -> bolt::Result<()>;
    let cases: [(&str, u64, Read); 3] = [
        ("first page", 1000, |view| {
            view.cursor(b"key")?.value_part(&key(3), 0..2000, &mut Buffers::default()).map(drop)
        }),
        ("overflow", 9000, |view| {
            view.cursor(b"key")?.value_part(&key(3), 8000..9500, &mut Buffers::default()).map(drop)
        }),
        ("scattered", 9000, |view| view.cursor(b"key")?.scattered().seek(&key(3)).map(drop)),
    ];
    let checksums = Checksums::At("/data/db.sums".into());
    let options = Options { cache_bytes: 0, checksums, ..Options::default() };

    let mut missed = Vec::new();
    for (name, offset, read) in cases {
        let (disk, view, _) = database_with(Fill::SEQUENTIAL, &options);
        read(&view).unwrap();
        disk.damage(Path::new(PATH), long_leaf_offset(&view) + offset, b"corrupt");
        if !read(&view).is_err_and(|error| error.to_string().contains("checksum")) {
            missed.push(name);
        }
    }
    assert!(missed.is_empty(), "{missed:?}");
}

#[test]
fn file_that_is_truncated_while_open_is_not_read_as_zeros() {
    let (disk, view, _) = database(Fill::SEQUENTIAL, 0);
    let file = disk.open(Path::new(PATH), OpenMode::Write).unwrap();
    file.set_len(long_leaf_offset(&view) + 9000).unwrap();

    let read = view.get(b"key", &key(3)).map(drop);
    assert!(matches!(read, Err(bolt::Error::Corrupted { .. })), "{read:?}");
}

#[test]
fn non_blocking_part_is_refused_if_the_file_system_hides_cache_misses() {
    let (disk, view, _) = database(Fill::SEQUENTIAL, 0);
    let cursor = view.cursor(b"key").unwrap().non_blocking();
    assert!(cursor.value_part(&key(3), 0..10, &mut Buffers::default()).unwrap().is_some());

    disk.hide_cache_misses();
    assert!(cursor.value_part(&key(3), 0..10, &mut Buffers::default()).unwrap_err().would_block());
}
